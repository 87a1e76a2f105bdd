package replication

import (
	"testing"
	"time"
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
