package sqs_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

var fifo = attributes{"FifoQueue": "true", "ContentBasedDeduplication": "true"}

// sendBatch sends bodies, given as in "a1 b1". The first letter of each is its group.
func (b *broker) sendBatch(queue, bodies string) *sqstest.Response {
	b.t.Helper()
	var entries []request
	for i, body := range strings.Fields(bodies) {
		entries = append(entries, request{"Id": fmt.Sprint(i), "MessageGroupId": body[:1], "MessageBody": body})
	}
	return b.call("SendMessageBatch", request{"QueueUrl": queue, "Entries": entries})
}

func TestFIFOBatchIsOneCommit(t *testing.T) {
	b := startBroker(t)
	url := b.createQueue("jobs.fifo", fifo)
	const batches = "skein_produce_chunks_total"
	before := b.Metric(batches)
	first := b.sendBatch(url, "a0 a1 a2 a3 a4 a5 b0 b1 b2 b3").Successful
	if written := b.Metric(batches) - before; written != 1 {
		t.Errorf("a send wrote %v record batches", written)
	}
	second := b.sendBatch(url, "a6 a1 a6 a7").Successful
	if second[1].MessageID != first[1].MessageID || second[2].MessageID != second[0].MessageID {
		t.Errorf("repeats got other ids: %+v, and then %+v", first, second)
	}
	b.wantCounts(url, "12 0 0")
}

func TestFIFOMessageThatTheTopicRejectsStopsOnlyItsGroup(t *testing.T) {
	b := startBroker(t)
	url := b.createQueue("jobs.fifo", fifo)
	b.Do("PATCH /v1/topics/jobs.fifo", `{"config":{"maxRecordBytes":2048}}`, nil)
	got := outcomes(b.sendBatch(url, "a0 "+strings.Repeat("a", 4096)+" a2 b0"))
	if want := "0 3 1:InvalidParameterValue 2:InvalidParameterValue"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	b.wantCounts(url, "2 0 0")
}

func TestDeduplicationSpansThePartitionsOfAnOlderTopic(t *testing.T) {
	b := startBroker(t)
	b.Create("jobs.fifo", 12)
	url := b.createQueue("jobs.fifo", fifo)
	var entries []request
	for group := range 10 {
		b.call("SendMessage", request{"QueueUrl": url, "MessageBody": "single", "MessageGroupId": fmt.Sprint(group)})
		entries = append(entries, request{"Id": fmt.Sprint(group), "MessageBody": "batched", "MessageGroupId": fmt.Sprint(group)})
	}
	b.call("SendMessageBatch", request{"QueueUrl": url, "Entries": entries})
	b.wantCounts(url, "2 0 0")
}
