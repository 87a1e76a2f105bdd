//go:build integration

package sqs_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// failMessages creates a queue and its dead-letter queue, and lets messages move from one to the other.
func (b *broker) failMessages(queue, dead, bodies string) {
	b.t.Helper()
	var a attributes
	if strings.HasSuffix(queue, ".fifo") {
		a = fifo
	}
	b.createQueue(dead, a)
	b.createQueue(queue, a)
	b.set(queue, "RedrivePolicy", redriveTo(dead, "1"))
	b.sendBatch(queue, bodies)
	b.setVisibility(queue, 0, b.wantBodies(queue, request{"VisibilityTimeout": 600}, bodies)...)
	b.awaitLetters(queue)
}

// awaitLetters waits until all messages have left a queue.
func (b *broker) awaitLetters(queue string) {
	b.t.Helper()
	nodetest.Await(b.t, "the dead letters", func() bool {
		p := b.status(queue).Partitions[0]
		return p.Start == p.End
	})
}

func (b *broker) status(queue string) (status topology.QueueStatus) {
	b.Do("GET /v1/queues/"+queue, "", &status)
	return status
}

func (b *broker) wantOpenLetters(queue string, want int64) {
	b.t.Helper()
	counts, err := b.Core.DeadLetters.CountDeadLetters(b.t.Context(), core.Caller{}, core.DeadLetterQuery{Queue: queue})
	if err != nil || counts.Total != want {
		b.t.Errorf("%s has %d open letters (%v), want %d", queue, counts.Total, err, want)
	}
}

func TestLettersAndTheirMessagesAgree(t *testing.T) {
	b := startBroker(t)
	for _, suffix := range []string{"", ".fifo"} {
		jobs, dead := "jobs"+suffix, "dead"+suffix
		b.failMessages(jobs, dead, "a1 a2 a3 a4 a5 a6")
		letters := b.receive(dead, request{"MaxNumberOfMessages": 3})
		b.delete(dead, letters[0], letters[2])
		b.receive(dead, request{"WaitTimeSeconds": 0}) // in a FIFO queue, the rest now waits behind its key
		b.wantOpenLetters(jobs, 4)
		b.Do("POST /v1/queues/"+jobs+"/dead-letters/retry", `{"all":true}`, nil)
		b.wantCounts(jobs, "4 0 0")
		b.wantCounts(dead, "0 0 0")

		b.failMessages("purged"+suffix, dead, "b1")
		b.wantOpenLetters("purged"+suffix, 1)
		b.call("PurgeQueue", request{"QueueUrl": dead})
		b.wantOpenLetters("purged"+suffix, 0)
	}
}

// Tools that move dead letters back to a FIFO queue send them with the deduplication id that they received.
func TestFIFODeadLetterCanBeSentBack(t *testing.T) {
	inBothProtocols(t, testFIFODeadLetterCanBeSentBack)
}

func testFIFODeadLetterCanBeSentBack(t *testing.T, b *broker) {
	dead := b.createQueue("dead.fifo", attributes{"FifoQueue": "true"})
	url := b.createQueue("jobs.fifo", attributes{"FifoQueue": "true", "RedrivePolicy": redriveTo("dead.fifo", "1")})
	message := request{"QueueUrl": url, "MessageBody": "poison", "MessageGroupId": "g", "MessageDeduplicationId": "d"}
	id := b.call("SendMessage", message).MessageID
	b.receiveOne(url, request{"VisibilityTimeout": 0})

	deduplicationID := b.receiveOne(dead, nil).Attributes["MessageDeduplicationId"]
	if deduplicationID != id {
		t.Fatalf("the dead letter has the deduplication id %q, want its message id %q", deduplicationID, id)
	}
	message["MessageDeduplicationId"] = deduplicationID
	b.call("SendMessage", message)
	if again := b.receiveOne(url, nil); again.MessageID == id {
		t.Errorf("received %+v, want a new message", again)
	}
}

func TestRedrivePolicyMayLeadBack(t *testing.T) { inBothProtocols(t, testRedrivePolicyMayLeadBack) }

func testRedrivePolicyMayLeadBack(t *testing.T, b *broker) {
	b.failMessages("jobs", "dead", "poison")
	b.set("jobs", "RedrivePolicy", "")
	b.set("dead", "RedrivePolicy", redriveTo("jobs", "1"))
	b.setVisibility("dead", 0, b.receiveOne("dead", nil))
	b.wantBodies("jobs", nil, "poison")
}

func TestRedriveAllowPolicy(t *testing.T) {
	integration.Test(t)
	inBothProtocols(t, testRedriveAllowPolicy)
}

func testRedriveAllowPolicy(t *testing.T, b *broker) {
	onlyJobs := `{"redrivePermission":"byQueue","sourceQueueArns":["` + arnPrefix + `jobs"]}`
	b.createQueue("dead", attributes{"RedriveAllowPolicy": onlyJobs})
	redrive := attributes{"RedrivePolicy": redriveTo("dead", "1")}
	b.fails(invalidValue, "CreateQueue", request{"QueueName": "other", "Attributes": redrive})
	b.createQueue("jobs", redrive)

	b.set("dead", "RedriveAllowPolicy", `{"redrivePermission":"denyAll"}`)
	b.send("jobs", "poison")
	b.setVisibility("jobs", 0, b.receiveOne("jobs", nil))
	nodetest.Await(t, "the denial", func() bool { return strings.Contains(b.status("jobs").DeadLetterError, "RedriveAllowPolicy") })
	b.wantCounts("dead", "0 0 0")
	b.set("dead", "RedriveAllowPolicy", "")
	b.wantBodies("dead", nil, "poison")
}

func TestDeadLetterPrecedesTheResponseThatCausesIt(t *testing.T) {
	b := startBroker(t)
	now := request{"WaitTimeSeconds": 0}
	for _, suffix := range []string{"", ".fifo"} {
		jobs, dead := "jobs"+suffix, "dead"+suffix
		b.failMessages(jobs, dead, "a0")
		b.delete(dead, b.receiveOne(dead, nil))
		wantLetter := func(cause string) {
			t.Helper()
			letters := b.receive(dead, now)
			if len(letters) != 1 {
				t.Fatalf("after %s, %s has %d messages", cause, dead, len(letters))
			}
			b.delete(dead, letters...)
		}
		for i := range 5 {
			b.sendBatch(jobs, fmt.Sprint("b", i))
			b.receiveOne(jobs, request{"VisibilityTimeout": 0})
			if again := b.receive(jobs, now); len(again) > 0 {
				t.Fatalf("%s delivered a message twice", jobs)
			}
			wantLetter("an empty receive")

			b.sendBatch(jobs, fmt.Sprint("c", i))
			b.setVisibility(jobs, 0, b.receiveOne(jobs, request{"VisibilityTimeout": 600}))
			wantLetter("ChangeMessageVisibility")
		}
	}
}
