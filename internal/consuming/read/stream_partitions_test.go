package read

import (
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/transport/codec"
)

func TestDeletedTopicSkipsNothing(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("activity", 1)
	reportsSkip := func() bool {
		b, _ := w.s.readLocal(t.Context(), &topic, codec.Events, []core.PartitionPosition{{Next: 5}}, StreamBatch, 0)
		if b != nil {
			b.Release()
		}
		return b != nil
	}
	if !reportsSkip() {
		t.Error("an offset beyond the end of a log was not reported")
	}
	w.topics.Delete(topic.ID)
	if reportsSkip() {
		t.Error("the deletion of the topic was reported as skipped records")
	}
}
