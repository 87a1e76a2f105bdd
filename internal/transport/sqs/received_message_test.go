package sqs

import (
	"strconv"
	"testing"

	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/recordbatch"
)

func TestRecordWithThousandsOfHeaders(t *testing.T) {
	record := recordbatch.Record{Value: []byte("x")}
	for i := range 20_000 {
		record.Headers = append(record.Headers,
			recordbatch.RecordHeader{Key: deadletter.HeaderTopic, Value: []byte("source")},
			recordbatch.RecordHeader{Key: "h" + strconv.Itoa(i), Value: []byte("v")})
	}
	got := deliver(t, record).MessageAttributes
	if _, hasLast := got["h19999"]; !hasLast || len(got) != maxReceivedAttributes {
		t.Errorf("the message has %d attributes; the last header is among them: %t", len(got), hasLast)
	}
}
