package ownership

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

func settledWorld(t *testing.T, n int) *world {
	w := newWorld(t, 1, n)
	w.startAll()
	w.settle(3 * time.Second)
	return w
}

func briefFault(o topology.Ordinal) FaultsChanged {
	return FaultsChanged{[]topology.FaultyFollower{{Ordinal: o}}}
}

func lastingFault(o topology.Ordinal) FaultsChanged {
	return FaultsChanged{[]topology.FaultyFollower{{Ordinal: o, Lasting: true}}}
}

func (w *world) awaitLeader(of, leader int, within time.Duration) {
	if !w.runUntil(within, func() bool { return w.leaders()[token.OfOrdinal(of)] == leader }) {
		w.fail("broker %d does not lead the range of broker %d: %v", leader, of, w.leaders())
	}
}

func TestO24FailbackWaitsUntilTheBrokerKeepsUp(t *testing.T) {
	w := settledWorld(t, 3)
	w.nodes[1].crash()
	w.awaitLeader(1, 2, 2*time.Second)
	w.step(0, briefFault(1))
	w.nodes[1].boot()
	if n := w.runProducing(15 * time.Second); n > 0 {
		w.fail("%d leader changes: %v", n, w.leaders())
	}
	w.step(0, FaultsChanged{})
	w.awaitLeader(1, 1, time.Second)
}

func TestO24ReportEndsWithItsSender(t *testing.T) {
	w := settledWorld(t, 3)
	w.nodes[1].crash()
	w.awaitLeader(1, 2, 2*time.Second)
	w.step(0, lastingFault(1))
	w.nodes[1].boot()
	w.run(time.Second)
	w.nodes[0].crash()
	w.awaitLeader(1, 1, 5*time.Second)
}

func TestO24SuccessorIsTheFollowerThatKeepsUp(t *testing.T) {
	for _, end := range []func(*world){
		func(w *world) { w.nodes[0].crash() },
		func(w *world) { w.step(0, Leave{}) },
	} {
		w := settledWorld(t, 3)
		w.step(0, briefFault(1))
		w.run(time.Second)
		end(w)
		w.awaitLeader(0, 2, time.Second)
	}
}

func TestO24FailoverTakesAnyQuorum(t *testing.T) {
	w := settledWorld(t, 3)
	w.step(0, FaultsChanged{[]topology.FaultyFollower{{Ordinal: 1, Lasting: true}, {Ordinal: 2, Lasting: true}}})
	w.run(time.Second)
	w.nodes[0].crash()
	w.awaitLeader(0, 1, time.Second)
}

func TestO24TwoLastingReportsReplaceALeader(t *testing.T) {
	w := settledWorld(t, 3)
	expectNoChange := func(when string) {
		if n := w.runProducing(5 * time.Second); n > 0 {
			w.fail("%d leader changes %s", n, when)
		}
	}
	w.step(0, lastingFault(1))
	w.step(2, briefFault(1))
	expectNoChange("after one lasting report")

	excused := Health{Excused: map[topology.Ordinal]topology.Impairment{1: {Cause: topology.CauseDiskSlow}}}
	w.step(0, excused)
	w.step(2, excused)
	w.step(2, lastingFault(1))
	expectNoChange("during an excused stall")

	w.step(0, Health{})
	w.step(2, Health{})
	w.awaitLeader(1, 2, time.Second)

	w.step(0, lastingFault(2))
	w.step(1, lastingFault(2))
	w.awaitLeader(2, 0, time.Second)
	if leader := w.leaders()[token.OfOrdinal(1)]; leader != 2 {
		w.fail("the range has followed the load to broker %d", leader)
	}
}

func TestO24DrainEndsWhileNoBrokerKeepsUp(t *testing.T) {
	w := settledWorld(t, 4)
	for o := range 3 {
		w.step(o, briefFault(topology.Ordinal((o+1)%3)))
	}
	w.resize(3)
	if !w.runUntil(20*time.Second, w.nodes[3].m.Released) {
		w.fail("the removed broker is still needed: %v", w.leaders())
	}
}

func TestO24AddedBrokerGetsARangeOnceItKeepsUp(t *testing.T) {
	w := settledWorld(t, 3)
	w.step(0, briefFault(3))
	w.step(1, briefFault(3))
	w.step(2, briefFault(3))
	w.resize(4)
	w.nodes[3].boot()
	w.runProducing(10 * time.Second)
	for _, leader := range w.leaders() {
		if leader == 3 {
			w.fail("it leads: %v", w.leaders())
		}
	}
	for o := range 3 {
		w.step(o, FaultsChanged{})
	}
	w.settle(5 * time.Second)
}
