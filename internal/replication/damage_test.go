package replication

import (
	"fmt"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// damageFirstBatch corrupts offset 0 of partition 0, and reads it so that the store knows.
func (n *node) damageFirstBatch(t *testing.T) {
	t.Helper()
	if err := n.store.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	if err := n.fs.Flip(fmt.Sprintf("/data/logs/%s/0/%020d.log", testTopic, 0), 30, 1); err != nil {
		t.Fatal(err)
	}
	if res, _, err := n.store.ReadTo(testLog(0), 0, 1, 1, nil); err != nil || len(res.Damaged) == 0 {
		t.Fatalf("ReadTo = %+v, %v, want damage", res, err)
	}
}

// commit stores n batches of one record in version 1, all below the high watermark.
func (n *node) commit(t *testing.T, batches topology.Offset) {
	t.Helper()
	for base := range batches {
		a := &data.Append{Log: testLog(0), Version: 1, Batch: testBatch("x", 1), Placed: true, Base: base}
		if n.store.Commit([]*data.Append{a}); a.Err != nil {
			t.Fatal(a.Err)
		}
	}
	n.store.SetHighWatermark(testLog(0), batches)
}

// P4: damage becomes a loss once no broker can be expected to supply the records.
func TestP4DamageWithoutACopyIsLost(t *testing.T) {
	for _, tc := range []struct {
		name     string
		brokers  int
		damaged  int // the broker that stored the records, or -1
		departed bool
		fullDisk bool
		lost     bool
	}{
		{name: "single broker", brokers: 1, lost: true},
		{name: "single broker with a full disk", brokers: 1, fullDisk: true, lost: true},
		{name: "a member is down", brokers: 3},
		{name: "a broker has departed", brokers: 3, departed: true, lost: true},
		{name: "a broker has departed, and a peer has the damage", brokers: 3, damaged: 1, departed: true, lost: true},
		{name: "a broker has departed without handing over", brokers: 3, damaged: -1, departed: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			nodes := startNodes(t, tc.brokers)
			if tc.damaged >= 0 {
				nodes[tc.damaged].commit(t, 3)
				nodes[tc.damaged].damageFirstBatch(t)
			}
			if tc.brokers == 3 {
				nodes[2].away.Store(true)
				nodes[2].departed.Store(tc.departed)
			}
			n := nodes[0]
			if tc.fullDisk {
				n.fs.SetForeign(1 << 40)
				eventually(t, "the disk is full", func() bool { return n.store.Admit(1<<40) != nil && n.store.Admit(readBytes) != nil })
			}
			n.Open(nodeGeneration(nodes, 2, 0), []topology.LogEnd{{Log: testLog(0), Layout: testPartitions, End: 3}}, time.Time{})
			eventually(t, "broker 0 leads", n.leads)
			for range 2 * lostAfter {
				n.repair.repairAll(t.Context(), userLogs)
			}
			if to, lost := n.Lost(testLog(0), 0); lost != tc.lost || lost && to != 1 {
				t.Errorf("Lost = %d, %v, want %v", to, lost, tc.lost)
			}
			if missing := n.Status()[0].Missing; (missing == 0) != tc.lost || n.Complete(testLog(0), data.OffsetRange{To: 3}) != tc.lost {
				t.Errorf("%d records count as missing; Complete = %v", missing, n.Complete(testLog(0), data.OffsetRange{To: 3}))
			}
		})
	}
}

// P3: a follower must not wait forever for records that its leader cannot read.
func TestP3DamageDoesNotStallCatchUp(t *testing.T) {
	nodes := startNodes(t, 3)
	g := nodeGeneration(nodes, 1, 0)
	t.Cleanup(dial(nodes[0], nodes[1]))
	for _, n := range nodes {
		n.hung.Store(true)
		n.Open(g, nil, time.Time{})
	}
	eventually(t, "broker 0 leads", nodes[0].leads)
	for range 3 {
		nodes[0].mustWrite(t, 1, 0)
	}
	for _, n := range nodes[:2] {
		eventually(t, "the records are stored", func() bool { return n.store.Info(testLog(0)).End == 3 })
		n.damageFirstBatch(t)
	}
	t.Cleanup(dial(nodes[0], nodes[2]))
	eventually(t, "the leader asks for a new generation", nodes[0].gaveUp.Load)
}

// P6: damage below the high watermark does not shorten a replica that restarts. Otherwise no decision
// could close a generation in which every replica has some.
func TestP6CommittedDamageKeepsTheLogEnd(t *testing.T) {
	nodes := startNodes(t, 3)
	n, g := nodes[1], nodeGeneration(nodes, 1, 0)
	n.commit(t, 3)
	n.damageFirstBatch(t)
	n.Open(g, nil, time.Time{})
	n.Seal(g, topology.Ballot{Round: 1})
	if s := <-n.sealed; s.Err != nil || len(s.States) != 1 || s.States[0].End != 3 {
		t.Errorf("promise = %+v, want end 3", s)
	}
}
