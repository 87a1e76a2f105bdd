package deadletter

import (
	"testing"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// This letter has neither a topic id nor the hidden header __skein.dlq.
func TestStoredLetterWithoutTopicIDParses(t *testing.T) {
	letter := &recordbatch.Record{Value: []byte("v"), Headers: []recordbatch.RecordHeader{
		{Key: "skein-dlq-topic", Value: []byte("orders")},
		{Key: "skein-dlq-partition", Value: []byte("2")},
		{Key: "skein-dlq-offset", Value: []byte("7")},
		{Key: "skein-dlq-group", Value: []byte("billing")},
		{Key: "skein-dlq-deliveries", Value: []byte("5")},
		{Key: "skein-dlq-reason", Value: []byte("bad")},
	}}
	want := Origin{Job: topology.JobID{Topic: "orders", Partition: 2, Offset: 7}, Deliveries: 5, Reason: "bad"}
	got, ok := Parse(letter)
	if !ok || got != want || !BelongsTo(letter, "billing") {
		t.Errorf("got %+v, %t, want %+v of group billing", got, ok, want)
	}
}
