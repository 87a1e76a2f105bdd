package consuming

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Each response ends at the boundaries of two partitions that wait for each other. The records below
// a boundary wait for nothing, so a crash must still isolate them.
func TestPoisonRecordBelowABoundaryIsDeadLettered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		yard := &graveyard{}
		w := newTestBroker(t, withGraveyard(yard))
		defer w.run()()
		topic := w.topics.Create("t", 3)
		topic.Config.Partitioner = new(topology.PartitionerMurmur2)
		topic.Config.KeepKeyOrder = new(true)
		topic.KeyOrder = &topology.KeyOrder{Boundaries: []topology.Boundary{{From: 2, To: 3, Ends: []topology.Offset{2, 2}}}}
		w.topics.Update(topic)
		w.produce(topic, 0, "old", "poison")
		w.produce(topic, 1, "old", "old")
		w.produce(topic, 0, "new")
		w.produce(topic, 1, "new")
		w.configureGroup("g", `{"maxDeliveries":1,"countTimeouts":true}`)

		w.register("c", "g", earliest, "t")
		ack := "none"
		for range 50 {
			records, id := w.pollRecords("c", ack, "wait=1s")
			ack = "none"
			if strings.Contains(strings.Join(records, " "), "poison") {
				w.register("c", "g", earliest, "t") // after a crash
			} else if len(records) > 0 {
				ack = id
			}
		}
		first := w.committed("g", topic, 0)
		second := w.committed("g", topic, 1)
		if yard.count() != 1 || first != 3 || second != 3 {
			t.Errorf("got %d dead letters and the offsets %d and %d, want 1, 3 and 3", yard.count(), first, second)
		}
	})
}
