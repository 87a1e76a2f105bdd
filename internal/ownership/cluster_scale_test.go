package ownership

import (
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/core/topology"
)

// resize notifies each broker of a new N at a different time, and starts the new brokers.
func (w *world) resize(n int) {
	w.epoch++
	w.size = n
	w.log("N becomes %d", n)
	for len(w.nodes) < n {
		w.nodes = append(w.nodes, w.newNode(len(w.nodes)))
	}
	epoch := w.epoch
	for _, node := range w.nodes {
		if node.ordinal < n && w.rand.IntN(4) > 0 {
			w.after(w.delay()*4, func() { node.boot() })
		}
		w.after(w.delay()*10, func() {
			if node.epoch < epoch {
				node.size, node.epoch = n, epoch
				node.step(Size{n, epoch})
			}
		})
	}
}

// leave stops the brokers that no generation names, after their records are repaired elsewhere (P6).
func (w *world) leave() {
	for _, n := range w.nodes[w.size:] { // one after the other, and each says so
		for _, o := range w.nodes {
			if o != n {
				o.step(PeerLeaving{topology.Ordinal(n.ordinal), n.run})
			}
		}
		if n.m != nil && !w.runUntil(15*time.Second, n.m.Released) {
			w.fail("broker %d is to leave, and is still needed", n.ordinal)
		}
		n.crash()
	}
}

// R2, R4, O9, O10: the cluster grows and shrinks, gradually and at once, and reaches the placement of
// N each time.
func TestScale(t *testing.T) {
	integration.Simulation(t)
	for _, steps := range [][]int{
		{3, 4}, {3, 6, 12}, {3, 12}, {1, 2}, {1, 3}, {1, 5}, {2, 3}, {4, 3}, {6, 3}, {12, 3}, {3, 1}, {2, 1}, {5, 2, 7, 1, 4}, {3, 4, 5, 6, 5, 4, 3},
	} {
		w := newWorld(t, uint64(steps[0]*100+steps[1]), steps[0])
		w.returnDelay = 500 * time.Millisecond
		w.startAll()
		w.settle(3 * time.Second)
		for _, n := range steps[1:] {
			w.produce()
			w.run(50 * time.Millisecond)
			began := w.now
			w.resize(n)
			for _, node := range w.nodes[:n] {
				node.boot()
			}
			w.settle(20 * time.Second)
			took := w.now.Sub(began)
			t.Logf("%v: to %d in %v", steps, n, took)
			w.produce()
			w.run(5 * time.Second)
			w.settle(time.Second)
			w.repair()
			w.leave()
		}
		for _, g := range w.nodes[0].m.Routes() {
			if want := min(3, w.size); len(g.Generation.Replicas) != want {
				w.fail("%v has %d replicas, want %d", g.Generation.ID(), len(g.Generation.Replicas), want)
			}
		}
	}
}

// The same with faults, and with N changing again during scaling.
func TestScaleChaos(t *testing.T) {
	integration.Simulation(t)
	runs := 6
	if testing.Short() {
		runs = 1
	}
	for _, seed := range seeds.Range(0, runs) {
		scaleChaos(t, seed)
	}
}

func scaleChaos(t *testing.T, seed uint64) {
	w := newWorld(t, seed, 1+int(seed)%4)
	w.returnDelay = []time.Duration{0, 100 * time.Millisecond, 500 * time.Millisecond}[seed%3]
	w.startAll()
	w.settle(3 * time.Second)
	for range 4 {
		w.drop, w.dup, w.maxDelay, w.crashMid = 0.03, 0.03, 80*time.Millisecond, 0.0005
		for range 60 {
			w.fault()
			if w.rand.IntN(12) == 0 {
				w.resize(1 + w.rand.IntN(7))
			}
			w.produce()
			if w.rand.IntN(4) == 0 {
				w.catchUp()
			}
			w.run(time.Duration(1+w.rand.IntN(200)) * time.Millisecond)
		}
		w.heal()
		w.settle(60 * time.Second)
		w.produce()
		w.run(10 * time.Second)
		w.settle(10 * time.Second)
		w.repair()
		w.leave()
		if w.rand.IntN(2) == 0 && len(w.nodes) > w.size {
			w.nodes[len(w.nodes)-1].loseDisk()
		}
	}
	everywhere := func() bool { // O13
		return !slices.ContainsFunc(w.nodes[:w.size], func(n *node) bool { return len(n.m.Decisions()) != len(w.nodes[0].m.Decisions()) }) && w.natural()
	}
	if !w.runUntil(10*time.Second, everywhere) {
		w.fail("not all brokers know all decisions")
	}
	joint, split := 0, 0
	for _, d := range w.nodes[0].m.Decisions() {
		if len(d.Closes) > 1 {
			joint++
		} else if len(d.Next) > 1 && d.Closes[0].Version > 0 {
			split++
		}
	}
	t.Logf("seed %d: %d decisions, %d splits, %d joins, %d records acknowledged of %d", seed, len(w.nodes[0].m.Decisions()), split, joint, len(w.acked), w.nextRecord)
}
