//go:build integration

package sqs_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestFailingMessageStopsNoOther(t *testing.T) { inBothProtocols(t, testFailingMessageStopsNoOther) }

func testFailingMessageStopsNoOther(t *testing.T, b *broker) {
	url := b.createQueue("jobs", nil)
	const messages = 30
	for i := range messages {
		b.send(url, fmt.Sprint(i))
	}
	seen := map[string]bool{}
	for range 20 * messages {
		seen[b.receiveOne(url, request{"MaxNumberOfMessages": 1, "VisibilityTimeout": 0}).MessageID] = true
		if len(seen) == messages {
			return
		}
	}
	t.Errorf("saw %d of %d messages", len(seen), messages)
}

func TestFailingGroupsTakeOnlyTheirTurns(t *testing.T) {
	b := startBroker(t)
	url := b.createQueue("jobs.fifo", fifo)
	for n := range 12 {
		b.sendBatch(url, fmt.Sprintf("a%d b%d c%d", n, n, n))
	}
	const good = 40
	for group := range good {
		b.call("SendMessage", request{"QueueUrl": url, "MessageGroupId": fmt.Sprint(group), "MessageBody": fmt.Sprint("good", group)})
	}
	failed := 0
	for deleted := 0; deleted < good; {
		var entries []request
		for i, m := range b.receive(url, request{"VisibilityTimeout": 600}) {
			if strings.HasPrefix(m.Body, "good") {
				b.delete(url, m)
				deleted++
			} else {
				entries = append(entries, request{"Id": fmt.Sprint(i), "ReceiptHandle": m.ReceiptHandle, "VisibilityTimeout": 0})
			}
		}
		if len(entries) > 0 {
			b.call("ChangeMessageVisibilityBatch", request{"QueueUrl": url, "Entries": entries})
		}
		failed += len(entries)
		if failed > 2*good {
			t.Fatalf("%d deliveries failed, and %d of %d good messages ran", failed, deleted, good)
		}
	}
	t.Logf("%d deliveries failed", failed)
}

func TestTimeoutsKeepBatchesFull(t *testing.T) {
	integration.Test(t)
	inBothProtocols(t, testTimeoutsKeepBatchesFull)
}

func testTimeoutsKeepBatchesFull(t *testing.T, b *broker) {
	b.createQueue("dead", nil)
	url := b.createQueue("jobs", attributes{"RedrivePolicy": redriveTo("dead", "3")})
	for i := range 10 {
		b.send(url, fmt.Sprint(i))
	}
	for _, timeout := range []int{1, 600} {
		nodetest.Await(t, "visible messages", func() bool { return b.attributes(url)["ApproximateNumberOfMessages"] == "10" })
		batch := b.receive(url, request{"MaxNumberOfMessages": 10, "VisibilityTimeout": timeout})
		if len(batch) != 10 {
			t.Fatalf("received %d messages, want 10", len(batch))
		}
	}
}
