package deadletter

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// limitedWriter keeps the last letter, and rejects values above limit.
type limitedWriter struct {
	limit      int
	topic, key string
	record     recordbatch.Record
}

func (w *limitedWriter) Write(_ context.Context, _, topic, key string, record recordbatch.Record) error {
	if len(record.Value) > w.limit {
		return topology.ErrTooLarge
	}
	w.topic, w.key, w.record = topic, key, record
	return nil
}

// A new leader repeats the write of an older one, so the key must not change between releases.
func TestKeyAndHeaders(t *testing.T) {
	const id = "8e70f84b-284b-4a01-b5c7-506df5bd3995"
	const origin = "skein-dlq-group=a skein-dlq-topic=t skein-dlq-partition=2 skein-dlq-offset=7 skein-dlq-timestamp=11 " +
		"skein-dlq-deliveries=5 skein-dlq-reason=bad skein-dlq-topic-id=" + id + " skein-dlq-path=t,dead"
	record := recordbatch.Record{Timestamp: 11, Value: []byte("value"), Headers: []recordbatch.RecordHeader{header("own", 1), header(HeaderSentBack, 0)}}
	letter := Letter{
		Group: "a", Topic: &topology.Topic{Name: "t", ID: uuid.MustParse(id)}, Partition: 2, Offset: 7, Record: &record,
		Deliveries: 5, Reason: "bad", FailedAt: 99,
	}
	for limit, want := range map[int]string{5: "own=1 " + origin, 4: fmt.Sprint(origin, " skein-dlq-omitted=", record.Bytes())} {
		w := &limitedWriter{limit: limit}
		if topic, err := letter.Write(t.Context(), w, "dead"); err != nil || topic != "dead" || w.topic != topic {
			t.Fatalf("limit %d: reported %q, wrote to %q: %v", limit, topic, w.topic, err)
		}
		var headers []string
		for h := range w.record.VisibleHeaders() {
			headers = append(headers, h.Key+"="+string(h.Value))
		}
		if got := strings.Join(headers, " "); got != want || w.key != "dlq:"+id+":2:7:99:af63dc4c8601ec8c" {
			t.Errorf("limit %d: key %s, headers\n%s\nwant\n%s", limit, w.key, got, want)
		}
	}
}
