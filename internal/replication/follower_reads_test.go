package replication

import (
	"testing"
	"time"
)

func TestP14CommitReachesAFollowerThatServesReads(t *testing.T) {
	c := three(t)
	c.tick(200 * time.Millisecond)
	leader, other, reader := c.brokers[0], c.brokers[1].log(testLog(0)), c.brokers[2].log(testLog(0))
	write := func() {
		o := c.append(0, 1, 0)
		c.run()
		o.ok(t)
	}
	leader.step(ServesReads{Peer: 2})
	if write(); reader.hw != reader.end() || other.hw == other.end() {
		t.Errorf("without a tick, the high watermarks are %d and %d; want only the first at %d", reader.hw, other.hw, reader.end())
	}
	c.tick(servesReadsFor)
	if write(); reader.hw == reader.end() {
		t.Error("commits are still announced after the reads have stopped")
	}
}

func TestP14FollowerLearnsOnlyCommittedOffsets(t *testing.T) {
	c := three(t)
	c.tick(200 * time.Millisecond)
	c.brokers[0].step(ServesReads{Peer: 2})
	c.brokers[0].stalled, c.brokers[1].stalled = true, true
	o := c.append(0, 1, 0)
	c.run()
	c.tick(200 * time.Millisecond)
	o.open(t)
	if l := c.brokers[2].log(testLog(0)); l.end() == 0 || l.hw != 0 {
		t.Errorf("the only copy ends at %d and is readable up to %d", l.end(), l.hw)
	}
}
