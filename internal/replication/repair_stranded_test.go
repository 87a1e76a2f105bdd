package replication

import (
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// P6: a removed broker is needed only for records that every running broker is known to lack.
func TestP6NamesTheBrokerThatIsStillNeeded(t *testing.T) {
	nodes := startNodes(t, 3)
	n, peer, removed := nodes[0], nodes[1], nodes[2]
	expect := func(when string, want ...topology.Ordinal) {
		t.Helper()
		if got := n.repair.findNeeded(t.Context()); !slices.Equal(got, want) {
			t.Errorf("%s: needs the brokers %v, want %v", when, got, want)
		}
	}
	removed.away.Store(true)
	n.Open(nodeGeneration(nodes, 2, 0), []topology.LogEnd{{Log: testLog(0), Layout: testPartitions, End: 10}}, time.Time{})
	eventually(t, "broker 0 lacks the records", func() bool { return len(n.repair.scan()) > 0 })
	expect("while it is only down")

	removed.departed.Store(true)
	expect("after its removal", 2)

	peer.away.Store(true)
	expect("while another source is down")
	peer.away.Store(false)

	// Without a high watermark, the peer stores the records but does not serve them yet.
	stored := &data.Append{Log: testLog(0), Version: 1, Batch: testBatch("x", 10), Placed: true}
	peer.store.Commit([]*data.Append{stored})
	if stored.Err != nil {
		t.Fatal(stored.Err)
	}
	expect("once a running broker has the records")
}
