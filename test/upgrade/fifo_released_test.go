//go:build cluster

package upgrade

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"github.com/skeinmq/skein/test/harness"
)

const (
	releaseWithoutBatches = "6831ccea" // 0.5.0
	releaseWithBatches    = "63e0fc0c" // 0.6.0

	noBackoff = -1
)

// fifoOutcome is what has become of ten messages of one group, of which one always fails.
type fifoOutcome struct {
	tries, good, dead int
	stalls            int // retries that were due, but had to wait for the timeout of other messages
}

// One SQS program runs with 0.5.0, with 0.6.0, which dead-letters the good messages, and with today's broker.
func TestReleasedFIFOWorker(t *testing.T) {
	t.Parallel()
	for _, commit := range []string{releaseWithoutBatches, releaseWithBatches, "today"} {
		t.Run(commit, func(t *testing.T) {
			var options harness.Options
			if commit != "today" {
				options.Binary = harness.ReleasedBroker(t, commit)
			}
			b := harness.Start(t, options)
			for _, bad := range []int{0, 4} {
				for _, backoff := range []int{1, 0, noBackoff} {
					want := fifoOutcome{tries: 3, good: 9, dead: 1}
					if commit == releaseWithBatches {
						want = fifoOutcome{tries: 3, good: bad, dead: 10 - bad}
						if backoff != noBackoff {
							want.stalls = 2
						}
					}
					w := newFIFOWorker(t, b, bad, backoff)
					if got := w.finish(); got != want {
						t.Errorf("message %d fails with the backoff %d: got %+v, want %+v", bad, backoff, got, want)
					}
				}
			}
		})
	}
}

// The data directory changes hands between today's broker and 0.6.0 while a batch is in flight.
func TestReleasedFIFOBatchSurvivesARollback(t *testing.T) {
	t.Parallel()
	old := harness.Options{Binary: harness.ReleasedBroker(t, releaseWithBatches), Dir: t.TempDir(), Host: harness.FreeHost(t)}
	today := harness.Options{Dir: old.Dir, Host: old.Host}
	b := harness.Start(t, old)
	w := newFIFOWorker(t, b, 0, 0)
	restartAs := func(options harness.Options) {
		_, err := b.Stop(time.Minute)
		mustAll(t, err)
		b = harness.Start(t, options)
	}
	w.run(w.receive(20))

	restartAs(today)
	retry := w.receive(20)
	if len(retry) != 1 || retry[0].Body != "0" {
		t.Fatalf("after the upgrade, received %+v", retry)
	}

	restartAs(old) // the group now has messages in flight from two receives
	if others := w.receive(0); len(others) > 0 {
		t.Fatalf("after the rollback, received %+v", others)
	}
	w.call("DeleteMessage", sqstest.Request{"QueueUrl": w.queue, "ReceiptHandle": retry[0].ReceiptHandle})
	w.outcome.good++
	if got := w.finish(); got.good != 10 || got.dead != 0 {
		t.Errorf("got %+v", got)
	}
}

// fifoWorker receives up to ten messages. If one fails, it gives that a backoff, and leaves the later ones alone.
//
// The visibility timeout is an hour, and the worker ends it by a request once the queue delivers nothing. So the
// order of events does not depend on the speed of the machine.
type fifoWorker struct {
	t           *testing.T
	client      sqstest.Client
	queue, dead string
	bad         int
	backoff     int // seconds, or noBackoff

	leftAlone map[string]string // receipts by body
	nextGood  int
	outcome   fifoOutcome
}

// newFIFOWorker creates the queues, and sends the messages 0 to 9.
func newFIFOWorker(t *testing.T, b *harness.Broker, bad, backoff int) *fifoWorker {
	name := fmt.Sprintf("%d_%d.fifo", bad, backoff)
	w := &fifoWorker{
		t: t, client: sqstest.Client{Endpoint: b.URL(port, "")}, queue: "jobs" + name, dead: "dead" + name,
		bad: bad, backoff: backoff, leftAlone: map[string]string{},
	}
	w.call("CreateQueue", sqstest.Request{"QueueName": w.dead, "Attributes": map[string]string{"FifoQueue": "true"}})
	w.call("CreateQueue", sqstest.Request{"QueueName": w.queue, "Attributes": map[string]string{
		"FifoQueue": "true", "ContentBasedDeduplication": "true", "VisibilityTimeout": "3600",
		"RedrivePolicy": `{"deadLetterTargetArn":"arn:aws:sqs:r:0:` + w.dead + `","maxReceiveCount":3}`,
	}})
	for n := range 10 {
		w.call("SendMessage", sqstest.Request{"QueueUrl": w.queue, "MessageGroupId": "g", "MessageBody": strconv.Itoa(n)})
	}
	return w
}

// call repeats a request after a 503, as an SDK does.
func (w *fifoWorker) call(operation string, request sqstest.Request) (response *sqstest.Response) {
	w.t.Helper()
	var err error
	harness.Eventually(w.t, time.Minute, operation, func() bool {
		response, err = w.client.Call(w.t.Context(), operation, request)
		return sqstest.CodeOf(err) != "ServiceUnavailable"
	})
	mustAll(w.t, err)
	return response
}

func (w *fifoWorker) receive(waitSeconds int) []sqstest.Message {
	return w.call("ReceiveMessage", sqstest.Request{"QueueUrl": w.queue, "MaxNumberOfMessages": 10, "WaitTimeSeconds": waitSeconds}).Messages
}

func (w *fifoWorker) count(queue, attribute string) int {
	response := w.call("GetQueueAttributes", sqstest.Request{"QueueUrl": queue, "AttributeNames": []string{attribute}})
	n, err := strconv.Atoi(response.Attributes[attribute])
	mustAll(w.t, err)
	return n
}

// finish works until each message was deleted or is a dead letter.
func (w *fifoWorker) finish() fifoOutcome {
	harness.Eventually(w.t, 2*time.Minute, "the last message", func() bool {
		harness.Eventually(w.t, time.Minute, "the end of the backoff", func() bool {
			return w.count(w.queue, "ApproximateNumberOfMessagesNotVisible") == len(w.leftAlone)
		})
		if messages := w.receive(0); len(messages) > 0 {
			w.run(messages)
		} else {
			w.timeOut()
		}
		w.outcome.dead = w.count(w.dead, "ApproximateNumberOfMessages")
		return w.outcome.good+w.outcome.dead == 10
	})
	return w.outcome
}

func (w *fifoWorker) run(messages []sqstest.Message) {
	for _, m := range messages {
		w.leftAlone[m.Body] = m.ReceiptHandle
	}
	for _, m := range messages {
		n, err := strconv.Atoi(m.Body)
		mustAll(w.t, err)
		if n == w.bad {
			w.fail(m)
			return
		}
		if n < w.nextGood {
			w.t.Errorf("message %d ran after message %d", n, w.nextGood-1)
		}
		w.nextGood = n + 1
		w.outcome.good++
		w.call("DeleteMessage", sqstest.Request{"QueueUrl": w.queue, "ReceiptHandle": m.ReceiptHandle})
		delete(w.leftAlone, m.Body)
	}
}

func (w *fifoWorker) fail(m sqstest.Message) {
	w.outcome.tries++
	if w.backoff != noBackoff {
		w.call("ChangeMessageVisibility", sqstest.Request{"QueueUrl": w.queue, "ReceiptHandle": m.ReceiptHandle, "VisibilityTimeout": w.backoff})
		delete(w.leftAlone, m.Body)
	}
}

// timeOut ends the visibility timeout of all messages that were left alone, at once.
func (w *fifoWorker) timeOut() {
	if len(w.leftAlone) == 0 {
		return
	}
	isRetryDue := w.backoff != noBackoff && w.outcome.tries < 3
	if isRetryDue {
		w.outcome.stalls++
	}
	var entries []sqstest.Request
	for body, receipt := range w.leftAlone {
		entries = append(entries, sqstest.Request{"Id": body, "ReceiptHandle": receipt, "VisibilityTimeout": 0})
	}
	w.call("ChangeMessageVisibilityBatch", sqstest.Request{"QueueUrl": w.queue, "Entries": entries})
	clear(w.leftAlone)
}
