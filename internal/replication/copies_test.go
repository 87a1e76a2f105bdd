package replication

import (
	"testing"
	"time"
)

// P15: a committed record counts as a third copy only once the third replica has acknowledged it.
func TestP15CopiesCountOnlyAcknowledgements(t *testing.T) {
	c := three(t)
	c.tick(200 * time.Millisecond)
	leader, third := c.brokers[0], c.brokers[2]
	g := leader.core.gens.sorted[0]
	expect := func(when string, responsive, copies int) {
		t.Helper()
		if r, n := leader.core.leader.responsive(g, c.now), g.copies(testLog(0), 2); r != responsive || n != copies {
			t.Errorf("%s: %d responsive replicas and %d copies, want %d and %d", when, r, n, responsive, copies)
		}
	}
	c.append(0, 1, 0)
	c.run()
	expect("before the write", 3, 0)
	c.disconnect(leader, third)
	written := c.append(0, 1, 0)
	c.run()
	written.ok(t)
	expect("without the third replica", 2, 2)
	c.connect(leader, third)
	c.tick(time.Second)
	expect("after its return", 3, 3)
}
