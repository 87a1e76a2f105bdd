package replication

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Kafka Streams empties its repartition topics all the time, also while a follower is down.
func TestP9DeletedRecordsAreNotLag(t *testing.T) {
	c := three(t)
	leader, follower := c.brokers[0], c.brokers[2]
	c.disconnect(leader, follower)
	for range 10 {
		c.append(0, 1, 0)
		c.run()
	}
	status := func() FollowerStatus { return leader.core.gens.sorted[0].status(c.now).Followers[1] }
	for _, start := range []topology.Offset{4, 10} {
		l := leader.log(testLog(0))
		l.start, l.batches = start, l.batches[start-l.start:]
		leader.step(StartMoved{Log: testLog(0), Start: start})
		if got, want := status().Lag, int64(10-start); got != want {
			t.Errorf("start %d: lag is %d, want %d", start, got, want)
		}
	}
	c.connect(leader, follower)
	c.tick(time.Second)
	if s := status(); !s.InSync || s.Lag != 0 {
		t.Errorf("after reconnecting: %+v, want in sync without lag", s)
	}
	c.append(0, 1, 0)
	c.tick(time.Second)
	if l := follower.log(testLog(0)); l.start != 10 || l.end() != 11 {
		t.Errorf("the follower has [%d, %d), want [10, 11)", l.start, l.end())
	}
}
