//go:build integration

package sqs_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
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

func TestFIFOBatchDeduplicatesEachEntry(t *testing.T) {
	b := startBroker(t)
	url := b.createQueue("jobs.fifo", fifo)
	first := b.sendBatch(url, "a0 a1 a2 a3 a4 a5 b0 b1 b2 b3").Successful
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

func TestResponseIsFilledGroupByGroup(t *testing.T) {
	integration.Test(t)
	inBothProtocols(t, testResponseIsFilledGroupByGroup)
}

func testResponseIsFilledGroupByGroup(t *testing.T, b *broker) {
	url := b.createQueue("jobs.fifo", fifo)
	b.sendBatch(url, "b1 a1 c1 b2 a2 b3")
	batch := b.wantBodies(url, request{"MaxNumberOfMessages": 4, "VisibilityTimeout": 600}, "b1 b2 b3 a1")
	b.delete(url, b.wantBodies(url, nil, "c1")...)

	b.delete(url, batch[1])
	b.setVisibility(url, 0, batch[2])
	b.wantBodies(url, nil, "")
	b.wantCounts(url, "2 2 0")
	b.setVisibility(url, 1, batch[0])
	b.wantBodies(url, nil, "b1 b3")
	b.fails(invalidValue, "DeleteMessage", request{"QueueUrl": url, "ReceiptHandle": batch[0].ReceiptHandle})
}

func TestFailingFIFOMessageReturnsAlone(t *testing.T) {
	b := startBroker(t)
	b.createQueue("dead.fifo", fifo)
	url := b.createQueue("jobs.fifo", fifo)
	b.set(url, "VisibilityTimeout", "600")
	b.set(url, "RedrivePolicy", redriveTo("dead.fifo", "3"))
	b.sendBatch(url, "a1 a2 a3 a4")
	batch := b.wantBodies(url, request{"MaxNumberOfMessages": 3}, "a1 a2 a3")
	b.delete(url, batch[0])
	b.setVisibility(url, 0, batch[1])
	for range 2 {
		b.setVisibility(url, 0, b.wantBodies(url, nil, "a2")...)
	}
	b.wantBodies("dead.fifo", nil, "a2")
	b.wantBodies(url, nil, "")
	b.delete(url, batch[2])
	b.wantBodies(url, nil, "a4")
}

func TestRepeatedReceive(t *testing.T) { inBothProtocols(t, testRepeatedReceive) }

func testRepeatedReceive(t *testing.T, b *broker) {
	url := b.createQueue("jobs.fifo", fifo)
	b.sendBatch(url, "a1 a2 b1")
	attempt := request{"ReceiveRequestAttemptId": "1", "MaxNumberOfMessages": 2, "VisibilityTimeout": 600}
	first := b.wantBodies(url, attempt, "a1 a2")
	again := b.wantBodies(url, attempt, "a1 a2")
	if again[1].ReceiptHandle != first[1].ReceiptHandle || again[1].Attributes["ApproximateReceiveCount"] != "1" {
		t.Errorf("received %+v, and then %+v", first, again)
	}
	b.wantBodies(url, request{"ReceiveRequestAttemptId": "2", "VisibilityTimeout": 600}, "b1")
	b.delete(url, again...)
	b.wantBodies(url, attempt, "")
}

func TestNativeWorkerGetsOneMessageOfAGroup(t *testing.T) {
	b := startBroker(t)
	url := b.createQueue("jobs.fifo", fifo)
	b.sendBatch(url, "a1 a2 a3")
	b.wantBodies(url, request{"VisibilityTimeout": 0}, "a1 a2 a3")
	var jobs []struct{ Value string }
	b.Do("POST /v1/queues/jobs.fifo/receive?topic=jobs.fifo&maxRecords=10", "", &jobs)
	if len(jobs) != 1 || jobs[0].Value != "a1" {
		t.Errorf("received %+v", jobs)
	}
}

func TestLegacyDelivery(t *testing.T) {
	b := startBroker(t)
	b.Create("jobs.fifo", 1)
	b.Do("PUT /v1/queues/jobs.fifo", `{"topics":["jobs.fifo"],"ordering":"key"}`, nil) // like an older queue, it lacks the attribute
	b.set("jobs.fifo", "ContentBasedDeduplication", "true")
	b.sendBatch("jobs.fifo", "a1 a2 a3 b1")
	b.delete("jobs.fifo", b.wantBodies("jobs.fifo", nil, "a1 b1")...)
	b.set("jobs.fifo", "SkeinLegacyDelivery", "false")
	b.wantBodies("jobs.fifo", nil, "a2 a3")

	b.createQueue("dead", nil)
	b.createQueue("jobs", attributes{"SkeinLegacyDelivery": "true", "RedrivePolicy": redriveTo("dead", "1")})
	b.send("jobs", "slow")
	b.receiveOne("jobs", request{"VisibilityTimeout": 1})
	b.wantBodies("dead", nil, "slow")
}
