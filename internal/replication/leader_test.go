package replication

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestP1MajorityAcknowledges(t *testing.T) {
	for name, stall := range map[string][]int{
		"all answer": {}, "one follower is stuck": {1}, "the other is stuck": {2}, "the disk of the leader is stuck": {0},
	} {
		t.Run(name, func(t *testing.T) {
			c := three(t)
			for _, o := range stall {
				c.brokers[o].stalled = true
			}
			o := c.append(0, 1, 0, 1)
			o.open(t)
			c.run()
			o.ok(t)
			if o.bases[0] != 0 {
				t.Errorf("base %d", o.bases[0])
			}
			c.append(0, 1, 0)
			c.run()
			if hw := c.brokers[0].log(testLog(0)).hw; hw != 2 {
				t.Errorf("high watermark %d", hw)
			}
		})
	}
}

func TestP1NoMajorityNoAcknowledgement(t *testing.T) {
	c := three(t)
	c.brokers[1].stalled, c.brokers[2].stalled = true, true
	o := c.append(0, 1, 0)
	c.run()
	o.open(t)
	if hw := c.brokers[0].log(testLog(0)).hw; hw != 0 {
		t.Errorf("high watermark %d", hw)
	}
	c.brokers[2].stalled = false
	c.run()
	o.ok(t)
}

func TestP1OneAndTwoReplicas(t *testing.T) {
	c := newCluster(t, 1)
	c.open(c.generation(1, 0))
	o := c.append(0, 1, 0)
	o.open(t) // not before it is durable
	c.run()
	o.ok(t)

	c = newCluster(t, 2)
	c.connectAll()
	c.open(c.generation(1, 0))
	c.brokers[1].stalled = true
	o = c.append(0, 1, 0)
	c.run()
	o.open(t) // a majority of two is both
	c.brokers[1].stalled = false
	c.run()
	o.ok(t)
}

// F4, P5: the offset of a failed local write is never reassigned, and the batch commits if the
// followers have it.
func TestP1F4AnOffsetIsGivenOnce(t *testing.T) {
	c := three(t)
	c.brokers[0].fails[testLog(0)] = errDisk
	o := c.append(0, 1, 0)
	c.brokers[0].busy() // fails before any acknowledgement
	o.open(t)
	if _, ok := note[CannotWrite](c.brokers[0]); !ok {
		t.Fatal("the leader goes on")
	}
	c.append(0, 1, 0).is(t, topology.ErrGenerationClosed)
	c.run()
	o.ok(t)
	if n := len(c.brokers[1].log(testLog(0)).batches); n != 1 {
		t.Errorf("follower has %d chunks", n)
	}
	// Both followers have it, and the leader's span ends before it.
	d := c.decide(1, 1, 1, 0, 1)
	if d.Ends[0].End != 1 {
		t.Errorf("decided end %d", d.Ends[0].End)
	}
}

// P1, F9: the leader never has more than one window above the high watermark.
func TestP1WindowBoundsWhatIsPending(t *testing.T) {
	c := three(t, func(cfg *CoreConfig) { cfg.Window = 3 * int64(len(testBatch("1;", 1))) })
	c.brokers[1].stalled, c.brokers[2].stalled = true, true
	for range 3 {
		c.append(0, 1, 0).open(t)
	}
	c.append(0, 1, 0).is(t, topology.ErrUnavailable)
	c.run()
	c.brokers[1].stalled = false
	c.run()
	o := c.append(0, 1, 0)
	c.run()
	o.ok(t)
}

func TestP1HighWatermarkReachesIdleFollowers(t *testing.T) {
	c := three(t)
	c.append(0, 1, 0)
	c.run()
	if hw := c.brokers[1].log(testLog(0)).hw; hw != 0 {
		t.Fatalf("high watermark %d before a heartbeat", hw)
	}
	c.tick(200 * time.Millisecond)
	for _, b := range c.brokers {
		if hw := b.log(testLog(0)).hw; hw != 1 {
			t.Errorf("broker %d: high watermark %d", b.ordinal, hw)
		}
	}
}
