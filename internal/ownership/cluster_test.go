package ownership

import (
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/core/token"
)

// O11: after genesis at any size, every range has its natural leader.
func TestGenesis(t *testing.T) {
	for _, n := range []int{1, 2, 3, 4, 6} {
		w := newWorld(t, uint64(n), n)
		w.startAll()
		if !w.runUntil(time.Second, w.natural) {
			w.fail("no genesis of %d brokers within a second", n)
		}
	}
}

// O8: the first follower soon replaces a failed leader. O15: the leader restarts and fails back.
func TestFailoverAndReturn(t *testing.T) {
	w := newWorld(t, 1, 3)
	w.startAll()
	w.settle(2 * time.Second)
	start := token.OfOrdinal(1)
	w.produce()
	w.run(100 * time.Millisecond)
	crashed := w.now
	w.nodes[1].crash()
	if !w.runUntil(time.Second, func() bool { return w.leaders()[start] == 2 && len(w.leaders()) == 3 }) {
		w.fail("leaders %v", w.leaders())
	}
	if took := w.now.Sub(crashed); took > 250*time.Millisecond {
		t.Errorf("failover took %v", took)
	}
	w.produce()
	w.run(time.Second)
	w.nodes[1].boot()
	w.settle(10 * time.Second)
	if v := w.nodes[0].versionAt(start); v != 3 {
		w.fail("version %d after failover and return", v)
	}
}

// Seeded faults: crashes, even within a step, partitions, and lost, late or repeated messages. One
// decision closes each generation, none truncates acknowledged records, and every range ends up with a
// leader.
func TestChaos(t *testing.T) {
	integration.Simulation(t)
	runs := 30
	if testing.Short() { // each run is one goroutine, so the race detector sees little in it
		runs = 6
	}
	for _, seed := range seeds.Range(0, runs) {
		chaos(t, seed, int(2+seed%5))
	}
}

func chaos(t *testing.T, seed uint64, n int) *world {
	w := newWorld(t, seed, n)
	if seed%3 != 0 {
		w.returnDelay = 100 * time.Millisecond // many more duels
	}
	w.startAll()
	w.settle(3 * time.Second)
	lost := 0
	for range 3 {
		w.drop, w.dup, w.maxDelay, w.crashMid = 0.03, 0.03, 80*time.Millisecond, 0.0005
		for range 100 {
			w.fault()
			w.produce()
			if w.rand.IntN(4) == 0 {
				w.catchUp()
			}
			w.run(time.Duration(1+w.rand.IntN(200)) * time.Millisecond)
		}
		w.heal()
		w.settle(40 * time.Second)
		w.produce()
		w.run(time.Second)
		w.settle(10 * time.Second)
		w.repair()
		if w.rand.IntN(2) == 0 { // P7: one disk, after repair
			lost++
			n := w.nodes[w.rand.IntN(n)]
			n.loseDisk()
			w.log("broker %d lost its disk", n.ordinal)
			w.run(time.Duration(w.rand.IntN(3000)) * time.Millisecond)
			n.boot()
			w.run(time.Duration(w.rand.IntN(500)) * time.Millisecond)
		}
	}
	w.settle(40 * time.Second)
	if len(w.acked) == 0 {
		w.fail("nothing was acknowledged")
	}
	everywhere := func() bool { // O13
		return !slices.ContainsFunc(w.nodes, func(n *node) bool { return len(n.m.Decisions()) != len(w.decided) }) && w.natural()
	}
	if !w.runUntil(10*time.Second, everywhere) {
		w.fail("not all brokers know all %d decisions", len(w.decided))
	}
	t.Logf("seed %d, %d brokers: %d decisions, %d records acknowledged of %d, %d copies, %d disks lost", seed, n, len(w.decided), len(w.acked), w.nextRecord, w.copies, lost)
	return w
}

// heal ends all faults, and starts every broker. Decommissioning ones hold records and votes too.
func (w *world) heal() {
	clear(w.cut)
	w.drop, w.dup, w.maxDelay, w.crashMid = 0, 0, 5*time.Millisecond, 0
	for _, n := range w.nodes {
		if n.m != nil && n.m.members.stopping {
			n.crash()
		}
		n.boot()
		// Replication reports that heartbeats have resumed. Until then, a broker does not fail back.
		for _, id := range sortedIDs(n.m.detector.silentSince) {
			n.step(LeaderSilent{Gen: id, Silent: false})
		}
	}
}

func (w *world) fault() {
	n := len(w.nodes)
	switch w.rand.IntN(30) {
	case 0:
		w.nodes[w.rand.IntN(n)].crash()
	case 1, 2, 3:
		w.nodes[w.rand.IntN(n)].boot()
	case 4:
		w.cut[[2]int{w.rand.IntN(n), w.rand.IntN(n)}] = true
	case 5, 6:
		clear(w.cut)
	case 7:
		w.maxDelay = time.Duration(1+w.rand.IntN(400)) * time.Millisecond
	case 8:
		w.step(w.rand.IntN(n), Leave{})
	case 9, 10:
		i := w.rand.IntN(n)
		if m := w.nodes[i].m; m != nil && len(m.history.OpenIDs()) > 0 {
			id := m.history.OpenIDs()[w.rand.IntN(len(m.history.OpenIDs()))]
			w.step(i, []Event{LostMajority{id}, CannotWrite{id, "disk"}, LeaderSilent{id, true}, LeaderSilent{id, false}}[w.rand.IntN(4)])
		}
	}
}

func (w *world) step(i int, ev Event) { w.nodes[i].step(ev) }

// O6: the same events produce the same effects, whatever the map order.
func TestSameSeedSameRun(t *testing.T) {
	integration.Simulation(t)
	one, two := chaos(t, 4, 6), chaos(t, 4, 6)
	if len(one.trace) != len(two.trace) {
		t.Fatalf("%d lines of trace and %d", len(one.trace), len(two.trace))
	}
	for i := range one.trace {
		if one.trace[i] != two.trace[i] {
			t.Fatalf("line %d is %s\nand then %s", i, one.trace[i], two.trace[i])
		}
	}
}
