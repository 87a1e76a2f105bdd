package replication

import (
	"testing"
	"time"
)

func TestP3CatchUpFromDiskAndMemory(t *testing.T) {
	c := three(t)
	c.disconnect(c.brokers[0], c.brokers[2])
	for range 50 {
		c.append(0, 1, 0, 1)
		c.run()
	}
	c.connect(c.brokers[0], c.brokers[2])
	c.append(0, 1, 0) // not on the leader's disk yet when the follower asks
	c.run()
	if n := c.brokers[2].log(testLog(0)).end(); n != 51 {
		t.Errorf("partition 0 ends at %d", n)
	}
	if n := c.brokers[2].log(testLog(1)).end(); n != 50 {
		t.Errorf("partition 1 ends at %d", n)
	}
	if c.brokers[0].reads == 0 {
		t.Error("nothing was read from disk")
	}
	reads := c.brokers[0].reads
	c.brokers[1].stalled = true
	o := c.append(0, 1, 0, 1)
	c.run()
	o.ok(t) // it counts, and is in sync
	if c.brokers[0].reads != reads {
		t.Error("it is still served from disk")
	}
}

// A follower with a full window costs no more memory, and catches up later.
func TestP3WindowOfAFollower(t *testing.T) {
	size := int64(len(testBatch("1;", 1)))
	c := three(t, func(cfg *CoreConfig) { cfg.Window = 4 * size })
	c.brokers[2].stalled = true
	for range 40 {
		o := c.append(0, 1, 0)
		c.run()
		o.ok(t)
	}
	f := c.brokers[0].core.gens.sorted[0].lead.followers[1]
	if f.ordinal != 2 || f.conn.inflightBytes > 4*size {
		t.Errorf("%d bytes are in flight to it", f.conn.inflightBytes)
	}
	if n := c.brokers[0].core.gens.sorted[0].lead.pendingBytes; n != 0 {
		t.Errorf("%d bytes are held for it", n)
	}
	c.brokers[2].stalled = false
	c.tick(time.Second)
	if n := c.brokers[2].log(testLog(0)).end(); n != 40 {
		t.Errorf("it ends at %d", n)
	}
}

// P3: only contiguous batches count as acknowledged.
func TestP3OnlyContiguousCounts(t *testing.T) {
	c := three(t)
	c.brokers[1].fails[testLog(0)] = errDisk
	c.brokers[2].stalled = true
	a := c.append(0, 1, 0)
	c.run()
	b := c.append(0, 1, 0)
	c.run()
	a.open(t)
	b.open(t)
	if n := len(c.brokers[1].log(testLog(0)).batches); n != 0 {
		t.Fatalf("%d chunks behind a gap", n)
	}
	c.tick(2 * time.Second)
	a.ok(t)
	b.ok(t)
}

// P3: the leader backs off from a follower that cannot store a log, and resumes soon after it can.
func TestP3FollowerThatCannotStore(t *testing.T) {
	c := three(t)
	c.append(0, 1, 0)
	c.run()
	b, f := c.brokers[2], c.brokers[0].core.gens.sorted[0].lead.followers[1]
	l := b.core.gens.sorted[0].logs[testLog(0)]
	l.stale = true // it rejects batches, as with a failing disk
	c.append(0, 1, 0)
	before := f.seq
	c.tick(20 * time.Second)
	if n := f.seq - before; n < 4 || n > 10 {
		t.Errorf("it was sent %d times in 20 s", n)
	}
	l.stale = false
	c.tick(5 * time.Second)
	if n := len(b.log(testLog(0)).batches); n != 2 {
		t.Errorf("it has %d chunks", n)
	}
}
