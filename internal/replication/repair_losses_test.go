package replication

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// P4: records that no broker has are lost, and consumers skip them. Those that an unreachable broker
// may have are not.
func TestP4RecordsWithoutACopyAreLost(t *testing.T) {
	nodes := startNodes(t, 3)
	connectNodes(t, nodes)
	g2 := nodeGeneration(nodes, 2, 0)
	begins := []topology.LogEnd{{Log: testLog(0), Layout: testPartitions, End: 10}}
	for _, n := range nodes {
		n.Open(g2, begins, time.Time{})
	}
	eventually(t, "broker 0 leads", nodes[0].leads)
	nodes[0].mustWrite(t, 2, 0)
	eventually(t, "the first ten are lost", func() bool {
		nodes[0].repair.requestScan()
		to, lost := nodes[0].Lost(testLog(0), 3)
		return lost && to == 10
	})
	for _, at := range []topology.Offset{10, 11} {
		if _, lost := nodes[0].Lost(testLog(0), at); lost {
			t.Errorf("%d counts as lost", at)
		}
	}
}

// P4, O17: offsets beyond the end of all copies, as after a forced decision, are lost too. An
// unreachable broker may still have them, unless its disk is declared lost.
func TestP4RecordsOfLostDisks(t *testing.T) {
	nodes := startNodes(t, 3)
	for _, n := range nodes[:2] {
		a := &data.Append{Log: testLog(0), Version: 1, Batch: testBatch("x", 3), Placed: true}
		if n.store.Commit([]*data.Append{a}); a.Err != nil {
			t.Fatal(a.Err)
		}
	}
	nodes[2].away.Store(true)
	g2 := nodeGeneration(nodes, 2, 0)
	for _, n := range nodes {
		n.Open(g2, []topology.LogEnd{{Log: testLog(0), Layout: testPartitions, End: 10}}, time.Time{})
	}
	for range 2 * lostAfter {
		nodes[0].repair.repairAll(t.Context(), userLogs)
	}
	if _, lost := nodes[0].Lost(testLog(0), 3); lost {
		t.Fatal("lost while one that may hold it is away")
	}
	nodes[2].givenUp.Store(true)
	eventually(t, "what comes after the first three is lost", func() bool {
		nodes[0].repair.requestScan()
		to, lost := nodes[0].Lost(testLog(0), 3)
		return lost && to == 10
	})
	if _, lost := nodes[0].Lost(testLog(0), 2); lost {
		t.Error("what is there counts as lost")
	}
}

// P4, P6: records after a lost piece are missing rather than lost, even if both are one local gap.
func TestP6RecordsAfterALoss(t *testing.T) {
	nodes := startNodes(t, 3)
	log := testLog(0)
	gens := []topology.Generation{nodeGeneration(nodes, 2, 0), nodeGeneration(nodes, 3, 0)}
	ends := func(end topology.Offset) []topology.LogEnd {
		return []topology.LogEnd{{Log: log, Layout: testPartitions, End: end}}
	}
	nodes[0].Open(gens[0], ends(10), time.Time{})
	eventually(t, "the first ten are lost", func() bool {
		nodes[0].repair.requestScan()
		to, lost := nodes[0].Lost(log, 3)
		return lost && to == 10
	})
	a := &data.Append{Log: log, Version: 2, Batch: testBatch("x", 2), Placed: true, Base: 10}
	if nodes[1].store.Commit([]*data.Append{a}); a.Err != nil {
		t.Fatal(a.Err)
	}
	nodes[1].store.SetHighWatermark(log, 12)
	nodes[0].Apply(topology.Decision{Closes: []topology.GenerationID{gens[0].ID()}, Next: gens[1:], Tx: newTx(1), Ends: ends(12)})
	nodes[0].Open(gens[1], ends(12), time.Time{})
	eventually(t, "what another one holds is here too", func() bool {
		nodes[0].repair.requestScan()
		gaps := nodes[0].store.Gaps(log, 12)
		return len(gaps) == 1 && gaps[0] == data.OffsetRange{From: 0, To: 10}
	})
	if to, lost := nodes[0].Lost(log, 3); !lost || to != 10 {
		t.Errorf("lost up to %d, %v", to, lost)
	}
}

// P4, A18: a departed broker is not awaited for a recorded margin, but it is for the offsets after it.
func TestP4MarginDoesNotAwaitADepartedBroker(t *testing.T) {
	nodes := startNodes(t, 3)
	nodes[2].away.Store(true)
	nodes[2].departed.Store(true)
	n := nodes[0]
	n.margin.Store(6)
	n.Open(nodeGeneration(nodes, 2, 0), []topology.LogEnd{{Log: testLog(0), Layout: testPartitions, End: 10}}, time.Time{})
	eventually(t, "broker 0 leads", n.leads)
	for range 2 * lostAfter {
		n.repair.repairAll(t.Context(), userLogs)
	}
	if to, lost := n.Lost(testLog(0), 0); !lost || to != 6 {
		t.Errorf("Lost = %d, %v, want 6, true", to, lost)
	}
}
