package replication

import (
	"testing"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// The log has version 1 at offsets 0 to 2, version 3 at 3 to 5, and version 4 at 6 and 7.
func TestO20SpanEnd(t *testing.T) {
	n := startNodes(t, 3)[0]
	begin := topology.LogEnd{Log: testLog(0), Layout: testPartitions, End: 8}
	versions := []topology.Version{1, 1, 1, 3, 3, 3, 4, 4}
	fill := func(offsets ...topology.Offset) {
		for _, o := range offsets {
			batch := testBatch("v", 1)
			recordbatch.SetPosition(batch, o, versions[o])
			if err := n.store.FillFrom(begin.Log, [][]byte{batch}, data.FromLeader(), false); err != nil {
				t.Fatal(err)
			}
		}
	}
	const unknown = -1
	check := func(when string, want ...topology.Offset) { // for the closed versions 1, 2 and so on
		t.Helper()
		for i, want := range want {
			got, ok := n.SpanEnd(begin, topology.Version(i+1))
			if !ok {
				got = unknown
			}
			if got != want {
				t.Errorf("%s: version %d ends at %d, want %d", when, i+1, got, want)
			}
		}
	}
	check("empty", unknown, unknown, unknown, unknown)
	fill(0, 1, 5, 6)
	check("with gaps", unknown, unknown, 6, unknown)
	fill(3, 4, 7)
	check("with a gap at the boundary", unknown, unknown, 6, 8)
	fill(2)
	check("complete", 3, 3, 6, 8)
	if err := n.store.SetStart(begin.Log, 4); err != nil {
		t.Fatal(err)
	}
	check("after retention", 0, 0, 6, 8)
}
