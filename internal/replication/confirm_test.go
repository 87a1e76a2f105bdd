package replication

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// P12: a valid lease is no confirmation once the followers are sealed.
func TestP12OnlyLaterResponsesConfirm(t *testing.T) {
	c := three(t)
	c.tick(200 * time.Millisecond)
	leader := c.brokers[0]
	g := leader.core.order[0]
	confirmed := func() bool {
		c.now = c.now.Add(time.Millisecond)
		if g.lease.confirmedSince(c.now, leader.core.cfg.Lease) {
			t.Error("an earlier response confirmed the leader")
		}
		leader.step(Probe{Gen: g.id, Since: c.now})
		c.run()
		return g.lease.confirmedSince(c.now, leader.core.cfg.Lease)
	}
	if !confirmed() {
		t.Error("a healthy leader is not confirmed without a tick")
	}
	for _, b := range c.brokers[1:] {
		b.step(SealAsked{Gen: g.g, Ballot: topology.Ballot{Round: 1}})
	}
	if confirmed() || !g.lease.Valid(c.now) {
		t.Error("want a valid lease but no confirmation after the followers were sealed")
	}
}

// P12: a leader that loses and regains its range during Confirm may have missed writes.
func TestP12LaterGenerationDoesNotConfirm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Runner{cfg: Config{Now: time.Now}, core: NewCore(CoreConfig{Lease: time.Second})}
		lead := func(version topology.Version, contact time.Time) {
			v := view{id: topology.GenerationID{Start: token.Min, Version: version}, of: token.Range{Start: token.Min, End: token.Min}, lease: &Lease{}}
			v.lease.contact.Store(contact.Add(time.Second).UnixNano())
			r.views.Store(&[]view{v})
		}
		since := time.Now()
		lead(1, since.Add(-time.Millisecond))
		result := make(chan error)
		go func() { result <- r.Confirm(t.Context(), token.Min, since) }()
		synctest.Wait()
		lead(3, since)
		if err := <-result; !errors.Is(err, topology.ErrUnavailable) {
			t.Errorf("Confirm across generations = %v, want ErrUnavailable", err)
		}
		if err := r.Confirm(t.Context(), token.Min, since); err != nil {
			t.Errorf("Confirm in the new generation = %v", err)
		}
	})
}

// P13: a follower that always has messages in flight keeps up; one that stops acknowledging does not.
func TestP13FollowerLagIsMeasuredInTime(t *testing.T) {
	c := &Core{cfg: CoreConfig{FailureTimeout: time.Second}}
	f, now := &follower{synced: true}, time.Unix(1000, 0)
	run := func(acknowledge bool) {
		for range 200 {
			now = now.Add(50 * time.Millisecond)
			if f.flying.push().sent = now; acknowledge && f.flying.n > 3 {
				f.flying.pop()
			}
			f.heard = now
			f.trackLag(now)
		}
	}
	if run(true); !c.keepsUp(f, now) {
		t.Error("a follower under steady load does not keep up")
	}
	f.behind = []*glog{{}}
	if f.trackLag(now); !c.keepsUp(f, now.Add(time.Second)) {
		t.Error("a brief catch-up counts as lag")
	}
	f.behind = nil
	if run(false); c.keepsUp(f, now) {
		t.Error("a follower that acknowledges nothing keeps up")
	}
}

func TestP13NewSessionMustCatchUpFirst(t *testing.T) {
	c := three(t)
	leader := c.brokers[0]
	c.tick(200 * time.Millisecond)
	f := leader.core.order[0].followers[1]
	if !leader.core.keepsUp(f, c.now) {
		t.Error("an idle follower does not keep up")
	}
	c.disconnect(leader, c.brokers[2])
	if leader.core.keepsUp(f, c.now) || !f.delay.caughtUp.IsZero() {
		t.Error("a follower's state outlasts its session")
	}
}
