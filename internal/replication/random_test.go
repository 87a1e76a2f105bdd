package replication

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
)

// TestP7RandomRuns mixes delayed and lost messages, slow and failing disks, and leader changes. An
// acknowledged record is never lost, moved or duplicated.
func TestP7RandomRuns(t *testing.T) {
	integration.Simulation(t)
	seeds, acked := 300, 0
	if testing.Short() {
		seeds = 50
	}
	for seed := range uint64(seeds) {
		acked += runRandom(t, seed)
	}
	if acked < 30*seeds {
		t.Errorf("only %d chunks were acknowledged: the runs test little", acked)
	}
}

func runRandom(t *testing.T, seed uint64) int {
	rnd := newRand(seed)
	n := 3
	if seed%5 == 4 {
		n = 2
	}
	c := newCluster(t, n, func(cfg *CoreConfig) {
		cfg.FlushOnSeal = seed%2 == 1
		if seed%3 == 0 {
			cfg.Window = 600
		}
	})
	c.seed = seed
	c.connectAll()
	version, leader, round := topology.Version(1), 0, uint64(0)
	c.open(c.generation(1, 0))
	var rounds []*outcome
	for range 400 {
		switch k := rnd.IntN(100); {
		case k < 25:
			ps := []int{0, 1, 2}[:1+rnd.IntN(3)]
			rounds = append(rounds, c.appendTagged(leader, version, "t", ps...))
		case k < 60:
			c.deliverAny(rnd.IntN(1 << 20))
		case k < 85:
			c.brokers[rnd.IntN(n)].busy()
		case k < 89:
			c.now = c.now.Add(time.Duration(rnd.IntN(100)) * time.Millisecond)
			c.brokers[rnd.IntN(n)].step(Tick{})
		case k < 92:
			a := rnd.IntN(n)
			b := (a + 1 + rnd.IntN(n-1)) % n
			c.disconnect(c.brokers[a], c.brokers[b])
			if rnd.IntN(2) == 0 {
				c.connect(c.brokers[a], c.brokers[b])
				c.connect(c.brokers[b], c.brokers[a])
			}
		case k < 94:
			b := c.brokers[rnd.IntN(n)]
			b.fails[testLog(rnd.IntN(3))] = fmt.Errorf("disk of %d", b.ordinal)
		case k < 96:
			a := rnd.IntN(n)
			c.brokers[a].stalled = rnd.IntN(2) == 0
		case k < 98:
			// Another broker takes over with the promises of itself and one more.
			next := rnd.IntN(n)
			other := (next + 1 + rnd.IntN(n-1)) % n
			c.brokers[next].stalled, c.brokers[other].stalled = false, false
			clearFails(c)
			for c.brokers[next].busy() || c.brokers[other].busy() { // they must have opened the generation to close it
			}
			round++
			d := c.decide(version, round, next, next, other)
			version, leader = version+1, next
			for _, b := range c.brokers {
				b.apply(d)
			}
			if rnd.IntN(2) == 0 {
				c.run()
				checkAcked(t, c, rounds)
			}
			for range 20 { // the next one has opened it
				c.brokers[next].busy()
			}
		}
	}
	for _, b := range c.brokers {
		b.stalled = false
	}
	clearFails(c)
	for i, a := range c.brokers {
		for _, b := range c.brokers[i+1:] {
			c.disconnect(a, b)
		}
	}
	c.connectAll()
	c.run()
	round++
	c.applyAll(c.decide(version, round, 0, 0, 1)) // should a write of the leader have failed
	version++
	c.tick(3 * time.Second)
	last := c.append(0, version, 0, 1, 2)
	c.tick(time.Second)
	last.ok(t)
	for _, r := range rounds {
		if r.done != 1 {
			t.Fatalf("seed %d: a round was resolved %d times", seed, r.done)
		}
	}
	acked := checkAcked(t, c, rounds)
	for _, a := range c.brokers {
		for _, b := range c.brokers {
			c.same(a, b)
		}
		for _, g := range a.core.gens.sorted {
			if g.lead.pendingBytes != 0 || g.storing != 0 || len(g.lead.pending) != 0 {
				t.Fatalf("seed %d: broker %d holds %d bytes, %d items, %d rounds", seed, a.ordinal, g.lead.pendingBytes, g.storing, len(g.lead.pending))
			}
		}
		for id, cn := range a.core.conns {
			if cn.inflightBytes != 0 {
				t.Fatalf("seed %d: broker %d: %d bytes in flight over connection %d", seed, a.ordinal, cn.inflightBytes, id)
			}
		}
	}
	return acked
}

func clearFails(c *cluster) {
	for _, b := range c.brokers {
		clear(b.fails)
	}
}

// deliverAny delivers the oldest message of some connection.
func (c *cluster) deliverAny(i int) {
	if len(c.queue) == 0 {
		return
	}
	i %= len(c.queue)
	for j := range i {
		if c.queue[j].to == c.queue[i].to && c.queue[j].conn == c.queue[i].conn {
			i = j
			break
		}
	}
	c.deliver(i)
}

// checkAcked fails unless each acknowledged batch is at its offset on a majority, and no batch is at
// two offsets.
func checkAcked(t *testing.T, c *cluster, rounds []*outcome) int {
	t.Helper()
	acked := 0
	for _, r := range rounds {
		for i, err := range r.errs {
			if err != nil {
				continue
			}
			acked++
			log, copies := testLog(i), 0
			for _, b := range c.brokers {
				for _, ch := range b.log(log).batches {
					same := bytes.Contains(ch.bytes, []byte(r.tags[i])) // too short to be compressed
					if same != (ch.base == r.bases[i]) && ch.next <= b.log(log).hw {
						t.Fatalf("seed %d: broker %d has %q at %d of %v; %q was acknowledged at %d\n%s",
							c.seed, b.ordinal, tagOf(t, ch.bytes), ch.base, log, r.tags[i], r.bases[i], c.history())
					}
					if same {
						copies++
					}
				}
			}
			if copies < topology.Majority(len(c.brokers)) {
				t.Fatalf("seed %d: %q, acknowledged at %d of %v, has %d copies\n%s", c.seed, r.tags[i], r.bases[i], log, copies, c.history())
			}
		}
	}
	return acked
}
