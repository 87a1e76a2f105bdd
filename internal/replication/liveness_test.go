package replication

import (
	"testing"
	"time"
)

// O8: a follower reports a silent leader, and reports when it is heard again.
func TestO8SilentLeader(t *testing.T) {
	c := three(t)
	c.tick(500 * time.Millisecond)
	c.disconnect(c.brokers[0], c.brokers[1])
	c.tick(1200 * time.Millisecond)
	if s := c.brokers[1].silent; len(s) != 1 || !s[0].Silent {
		t.Fatalf("%+v", s)
	}
	if len(c.brokers[2].silent) > 0 {
		t.Error("broker 2 hears it")
	}
	c.connect(c.brokers[0], c.brokers[1])
	c.run()
	if s := c.brokers[1].silent; len(s) != 2 || s[1].Silent {
		t.Errorf("%+v", s)
	}
}

func TestO8OpeningFollowerCountsAsAlive(t *testing.T) {
	c := newCluster(t, 3)
	c.connectAll()
	leader := c.brokers[0]
	leader.step(Opened{Gen: c.generation(1, 0)})
	c.idle(4 * time.Second)
	if _, lost := note[LostMajority](leader); lost {
		t.Fatal("the leader gave up while its followers were opening")
	}
	if leader.core.Generations(c.now)[0].Lease {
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
