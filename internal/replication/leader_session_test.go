package replication

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/replication/wire"
)

// P13: a follower that always has messages in flight keeps up; one that stops acknowledging does not.
func TestP13FollowerLagIsMeasuredInTime(t *testing.T) {
	c := NewCore(CoreConfig{FailureTimeout: time.Second})
	f, now := &followerSession{synced: true}, time.Unix(1000, 0)
	run := func(acknowledge bool) {
		for range 200 {
			now = now.Add(50 * time.Millisecond)
			if f.inflight.push().sent = now; acknowledge && f.inflight.n > 3 {
				f.inflight.pop()
			}
			f.heard = now
			f.trackLag(now)
		}
	}
	if run(true); !c.leader.keepsUp(f, now) {
		t.Error("a follower under steady load does not keep up")
	}
	f.behind = []*span{{}}
	if f.trackLag(now); !c.leader.keepsUp(f, now.Add(time.Second)) {
		t.Error("a brief catch-up counts as lag")
	}
	f.behind = nil
	if run(false); c.leader.keepsUp(f, now) {
		t.Error("a follower that acknowledges nothing keeps up")
	}
}

func TestP13NewSessionMustCatchUpFirst(t *testing.T) {
	c := three(t)
	leader := c.brokers[0]
	c.tick(200 * time.Millisecond)
	f := leader.core.gens.sorted[0].lead.followers[1]
	if !leader.core.leader.keepsUp(f, c.now) {
		t.Error("an idle follower does not keep up")
	}
	c.disconnect(leader, c.brokers[2])
	if leader.core.leader.keepsUp(f, c.now) || !f.lag.caughtUp.IsZero() {
		t.Error("a follower's state outlasts its session")
	}
}

// P13: a follower that has all records keeps up with a write in flight, even before the first tick
// of its session. Otherwise a topic that requires all replicas rejects writes for no reason (P15).
func TestP13NewSessionKeepsUpBeforeATick(t *testing.T) {
	for _, missed := range []int{0, 1} {
		c := three(t)
		leader, third := c.brokers[0], c.brokers[2]
		c.disconnect(leader, third)
		for range missed {
			c.append(0, 1, 0)
			c.run()
		}
		c.connect(leader, third)
		c.run()

		c.append(0, 1, 0)
		f := leader.core.gens.sorted[0].lead.followers[1]
		if f.inflight.n == 0 {
			t.Fatalf("after %d missed writes: the next write is not in flight", missed)
		}
		if !leader.core.leader.keepsUp(f, c.now) {
			t.Errorf("after %d missed writes: a follower that has caught up does not keep up", missed)
		}
	}
}

// P2: the leader repeats Begin with each heartbeat, and a busy link takes longer than that to respond.
func TestP2SessionStartsOverASlowLink(t *testing.T) {
	c := newCluster(t, 3)
	c.connectAll()
	g := c.generation(1, 0)
	for _, b := range c.brokers[1:] {
		b.step(Opened{Gen: g})
	}
	c.run() // the leader drops their unasked Ends, because it has not opened the generation
	leader := c.brokers[0]
	leader.step(Opened{Gen: g})
	for leader.busy() {
	}

	o := c.append(0, 1, 0)
	for range 6 { // each message takes one heartbeat interval
		due := len(c.queue)
		c.now = c.now.Add(leader.core.cfg.Heartbeat)
		leader.step(Tick{})
		for range due {
			c.deliver(0)
		}
		for _, b := range c.brokers {
			b.busy()
		}
	}
	o.ok(t)
}

// P2: a second response to Begin is older than the acknowledgements that may have followed the first.
func TestP2RepeatedEndsRestartNoSession(t *testing.T) {
	c := three(t)
	o := c.append(0, 1, 0)
	c.run()
	o.ok(t)

	leader := c.brokers[0]
	g := leader.core.gens.sorted[0]
	f := g.lead.followers[0]
	leader.step(&Received{Conn: f.conn.id, Msg: &wire.Ends{Gen: g.id, Disk: f.disk}})
	if !f.inSync() {
		t.Error("the follower is taken to be lagging")
	}
}
