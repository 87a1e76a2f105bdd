package txnsim

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/consuming/kafkagroups/groupmachine"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transactions/txnmachine"
)

func TestTransactionSeeds(t *testing.T) {
	list := seeds.Range(1, 40)
	var trace func(string, ...any)
	if len(list) == 1 {
		trace = t.Logf
	}
	counts := map[string]int{}
	for _, seed := range list {
		w := &world{Rand: rand.New(rand.NewPCG(seed, 0)), now: time.UnixMilli(1e12), trace: trace, counts: counts}
		if err := simulate(w); err != nil {
			t.Fatalf("-seed %d: %v", seed, err)
		}
	}
	t.Logf("%d seeds from %d: %v", len(list), list[0], counts)
	for _, name := range []string{"committed", "aborted", "timed_out", "fenced", "new producer id", "stale marker", "inherited transaction", "failover during a write"} {
		if len(list) >= 40 && counts[name] == 0 {
			t.Errorf("no run had the event %q", name)
		}
	}
}

func simulate(w *world) error {
	c := newCluster(w)
	ids := []string{"a", "b"}
	for i, id := range ids {
		epoch := []int{0, math.MaxInt16 - 1 - w.IntN(12)}[w.IntN(2)]
		c.coordinator.stored = append(c.coordinator.stored,
			fmt.Appendf(nil, `{"id":%q,"producer":{"id":%d,"epoch":%d},"state":"Empty","updated":%d}`, id, i+1, epoch, w.now.UnixMilli()))
	}
	fault := func(most time.Duration, fn func()) {
		w.every(most<<w.IntN(3), func() {
			if w.faulty {
				fn()
			}
		})
	}
	w.faulty = true
	c.coordinator.failOver()
	c.groups.failOver()
	fault(400*ms, func() { w.note("coordinator failover"); c.coordinator.failOver() })
	fault(400*ms, func() { w.note("group failover"); c.groups.failOver() })
	for _, p := range c.partitions {
		p.failOver()
		fault(400*ms, func() { w.note("leader failover", p.id.Partition); p.failOver() })
		fault(200*ms, p.sweep) // only with the faults, so that it cannot hide a missing marker
		fault(100*ms, p.consume)
	}
	for _, id := range ids {
		c.startProducer(id)
		fault(2000*ms, func() { c.startProducer(id) })
		fault(4000*ms, func() {
			c.coordinator.with(func(m *txnmachine.Machine) { m.Abort(w.now, id, func(txnmachine.Description, error) {}) })
		})
	}
	w.runFor(5 * time.Second)
	w.faulty = false
	w.runFor(5 * time.Second)
	c.check()
	return c.failure
}

// check runs after the cluster has settled.
func (c *cluster) check() {
	if c.open != 0 {
		c.fail("the coordinator has %d unfinished transactions", c.open)
	}
	for _, p := range c.partitions {
		if p.consume(); p.read != topology.Offset(len(p.log)) {
			c.fail("the stable offset of partition %d stays at %d of %d", p.id.Partition, p.read, len(p.log))
		}
	}
	for _, t := range c.txns {
		parts, visible := len(t.partitions), 0
		for _, p := range t.partitions {
			if p.visible[t] {
				visible++
			}
		}
		if t.hasOffset {
			if parts++; c.isConsumed(t) {
				visible++
			}
		}
		switch {
		case visible > 0 && !t.askedCommit:
			c.fail("transaction %d was never committed, but %d of its %d writes took effect", t.id, visible, parts)
		case visible < parts && (visible > 0 || t.committed):
			c.fail("transaction %d is torn: %d of its %d writes took effect; acknowledged: %t", t.id, visible, parts, t.committed)
		}
	}
}

func (c *cluster) isConsumed(t *transaction) bool {
	fetched := groupmachine.Fetched{Unstable: true}
	query := core.KafkaOffsetQuery{Group: group, RequireStable: true}
	c.groups.machine.Fetch(query, []groupmachine.Partition{t.input()}, func(list []groupmachine.Fetched, _ error) { fetched = list[0] })
	if fetched.Unstable {
		c.fail("the offset of transaction %d stays pending", t.id)
	}
	return fetched.Offset == 1
}
