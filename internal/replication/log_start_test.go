package replication

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// P9: followers learn the log start, and one that is behind it continues from there.
func TestP9StartMoves(t *testing.T) {
	c := three(t)
	for range 10 {
		c.append(0, 1, 0)
		c.run()
	}
	c.disconnect(c.brokers[0], c.brokers[2])
	for range 10 {
		c.append(0, 1, 0)
		c.run()
	}
	l := c.brokers[0].log(testLog(0))
	l.start, l.batches = 15, l.batches[15:]
	c.brokers[0].step(StartMoved{Log: testLog(0), Start: 15})
	c.tick(200 * time.Millisecond)
	if s := c.brokers[1].log(testLog(0)).start; s != 15 {
		t.Errorf("start %d at a follower", s)
	}
	c.connect(c.brokers[0], c.brokers[2])
	c.tick(time.Second)
	f := c.brokers[2].log(testLog(0))
	if f.end() != 20 || f.start != 15 || f.batches[0].base != 15 {
		t.Errorf("[%d, %d), first chunk at %d", f.start, f.end(), f.batches[0].base)
	}
}

// P9: an outdated log start from a delayed heartbeat does not move the start back.
func TestP9StartOnlyGrows(t *testing.T) {
	c := three(t)
	for range 3 {
		c.append(0, 1, 0)
		c.run()
	}
	b := c.brokers[1]
	l := b.core.gens.sorted[0].logs[testLog(0)]
	for _, start := range []topology.Offset{2, 1} {
		b.core.step.begin(c.now)
		b.core.follower.applyMarks(l, 3, start)
		if l.start != 2 {
			t.Errorf("told %d, the start is %d", start, l.start)
		}
	}
}
