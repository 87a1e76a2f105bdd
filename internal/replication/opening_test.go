package replication

import (
	"testing"
	"time"
)

func TestO8OpeningFollowerCountsAsAlive(t *testing.T) {
	c := newCluster(t, 3)
	c.connectAll()
	leader := c.brokers[0]
	leader.step(Opened{Gen: c.generation(1, 0)})
	c.idle(4 * time.Second)
	if _, lost := note[LostMajority](leader); lost {
		t.Fatal("the leader gave up while its followers were opening")
	}
	if leader.core.Look(c.now)[0].Lease {
		t.Fatal("a follower that is still opening granted a lease")
	}
	c.append(0, 1, 0).open(t)
	c.idle(3 * time.Second)
	if _, lost := note[LostMajority](leader); !lost {
		t.Fatal("the leader waits indefinitely for followers that never open")
	}
}

func TestO8OpeningLeaderCountsAsAlive(t *testing.T) {
	c := newCluster(t, 3)
	c.connectAll()
	leader, follower := c.brokers[0], c.brokers[1]
	leader.step(Opened{Gen: c.generation(1, 0)})
	leader.later = nil // its survey never finishes
	follower.step(Opened{Gen: c.generation(1, 0)})
	c.idle(4 * time.Second)
	if len(follower.silent) > 0 {
		t.Fatal("a leader that is still opening was reported as silent")
	}
	c.idle(3 * time.Second)
	if len(follower.silent) == 0 {
		t.Fatal("the follower waits indefinitely for a leader that never opens")
	}
}

func TestO8PausedFollowerDoesNotBlameItsLeader(t *testing.T) {
	c := newCluster(t, 3)
	follower := c.brokers[1]
	follower.step(Opened{Gen: c.generation(1, 0)})
	c.tick(100 * time.Millisecond)
	c.now = c.now.Add(1500 * time.Millisecond)
	if c.tick(900 * time.Millisecond); len(follower.silent) > 0 {
		t.Fatal("the pause counted as the leader's silence")
	}
	if c.tick(200 * time.Millisecond); len(follower.silent) == 0 {
		t.Fatal("a leader that stays silent is not reported")
	}
}
