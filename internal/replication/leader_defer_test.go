package replication

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// deferring returns a cluster with three acknowledged records, two of them deferred for broker 2.
func deferring(t *testing.T) *cluster {
	c := three(t, func(cfg *CoreConfig) { cfg.FlushOnSeal = true })
	c.commit(3)
	c.wantEnd(1, 3)
	c.wantEnd(2, 1)
	return c
}

// commit appends n records, one after the other, without advancing the clock.
func (c *cluster) commit(n int) {
	c.t.Helper()
	for range n {
		o := c.append(0, 1, 0)
		c.run()
		o.ok(c.t)
	}
}

func (c *cluster) wantEnd(broker int, want topology.Offset) {
	c.t.Helper()
	if got := c.brokers[broker].log(testLog(0)).end(); got != want {
		c.t.Fatalf("the log of broker %d ends at %d, want %d", broker, got, want)
	}
}

func TestP11DeferredBatchesArrive(t *testing.T) {
	for name, tc := range map[string]struct {
		trigger func(c *cluster)
		end     topology.Offset
	}{
		"tick": {func(c *cluster) { c.brokers[0].step(Tick{}) }, 3},
		"seal": {func(c *cluster) {
			c.brokers[0].step(SealRequested{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: 1}})
		}, 3},
		"limit": {func(c *cluster) { c.commit(deferCommits - 2) }, deferCommits + 1},
		"write after a pause": {func(c *cluster) {
			c.now = c.now.Add(busyWithin + time.Millisecond)
			c.commit(1)
		}, 4},
		"first follower gone": {func(c *cluster) {
			c.disconnect(c.brokers[0], c.brokers[1])
			c.commit(1)
		}, 4},
		"reconnection": {func(c *cluster) {
			c.disconnect(c.brokers[0], c.brokers[2])
			c.connect(c.brokers[0], c.brokers[2])
		}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			c := deferring(t)
			tc.trigger(c)
			c.run()
			c.wantEnd(2, tc.end)
			if held := c.brokers[0].core.gens.sorted[0].lead.pendingBytes; held != 0 {
				t.Errorf("the leader still holds %d bytes", held)
			}
		})
	}
}

func TestP11StalledReplicaDelaysOneWrite(t *testing.T) {
	for stalled := range 2 {
		c := deferring(t)
		c.brokers[stalled].stalled = true
		o := c.append(0, 1, 0)
		c.run()
		o.open(t)
		c.now = c.now.Add(overdueAfter + time.Millisecond)
		c.brokers[0].step(Overdue{Gen: c.brokers[0].core.gens.sorted[0].id})
		if len(c.queue) != 1 {
			t.Errorf("the deferred batches took %d frames, want 1", len(c.queue))
		}
		c.run()
		o.ok(t)
		c.commit(2)
	}
}

func TestP11FlushAlwaysDefersNothing(t *testing.T) {
	c := three(t)
	c.commit(3)
	c.wantEnd(2, 3)
}
