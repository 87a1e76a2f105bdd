//go:build cluster

package upgrade

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"github.com/skeinmq/skein/test/harness"
)

// level7Load holds a batch of a FIFO queue across every restart. Each step also fails a job with a
// trace, and runs a schedule by hand, so that each release reads the other's history.
type level7Load struct {
	c     *harness.Cluster
	sqs   sqstest.Client
	steps int
	held  []sqstest.Message // the batch that the last step received
}

const (
	tracedQueue    = "/v1/queues/traced"
	manualSchedule = "/v1/schedules/manual"
	fifoQueue      = "steps.fifo"
)

func startLevel7Load(t *testing.T, c *harness.Cluster, security *harness.Security) *level7Load {
	b := c.Broker(0)
	b.CreateTopic(t, "imports", 1, "")
	b.CreateTopic(t, "reports", 1, "")
	b.Must(t, 201, "PUT", port, tracedQueue, `{"topics":["imports"]}`)
	b.Must(t, 201, "PUT", port, manualSchedule, `{"topic":"reports","value":1,"cron":"0 3 L * *","skipIfUnfinished":true,"paused":true}`)

	var key sqstest.Key
	mustAll(t, json.Unmarshal([]byte(b.Must(t, 201, "POST", port, "/v1/tokens", `{"sqs":true,"ttl":"1h"}`).Body), &key))
	httpClient := &http.Client{Transport: &http.Transport{TLSClientConfig: security.ClientTLS(t, "")}}
	t.Cleanup(httpClient.CloseIdleConnections)
	l := &level7Load{c: c, sqs: sqstest.Client{HTTP: httpClient, Key: &key}}
	l.call(t, b, "CreateQueue", sqstest.Request{
		"QueueName":  fifoQueue,
		"Attributes": map[string]string{"FifoQueue": "true", "ContentBasedDeduplication": "true", "VisibilityTimeout": "3600"},
	})
	l.step(t, b)
	return l
}

// call repeats an SQS request until it succeeds, so the request must be idempotent.
func (l *level7Load) call(t *testing.T, b *harness.Broker, operation string, request sqstest.Request) (response *sqstest.Response) {
	t.Helper()
	l.sqs.Endpoint = b.URL(port, "/")
	harness.Eventually(t, settle, operation+" succeeds", func() bool {
		var err error
		response, err = l.sqs.Call(t.Context(), operation, request)
		if err != nil {
			t.Logf("%s: %v", operation, err)
		}
		return err == nil
	})
	return response
}

func (l *level7Load) step(t *testing.T, b *harness.Broker) {
	t.Helper()
	l.deleteBatch(t, b)
	l.receiveBatch(t, b)

	post(t, b, "/v1/topic/imports/messages", `"import"`, "Idempotency-Key", fmt.Sprint(l.steps))
	job := leaseJob(t, b, tracedQueue, "imports")
	post(t, b, fmt.Sprintf("%s/nack?delay=24h&reason=x&location=a.py:%d&trace=frames&receipt=%s", tracedQueue, l.steps, job.Receipt), "")

	post(t, b, manualSchedule+"/run", "")
	l.steps++
	harness.Eventually(t, settle, "the schedule has run", func() bool {
		records, _, _ := b.ReadPartition(t, "reports", 0, 0)
		return len(records) >= l.steps
	})
}

// receiveBatch sends two messages of one group, which must arrive together.
func (l *level7Load) receiveBatch(t *testing.T, b *harness.Broker) {
	t.Helper()
	want := []string{fmt.Sprint(l.steps, "a"), fmt.Sprint(l.steps, "b")}
	for _, body := range want {
		l.call(t, b, "SendMessage", sqstest.Request{"QueueUrl": fifoQueue, "MessageGroupId": "g", "MessageBody": body})
	}
	l.held = l.call(t, b, "ReceiveMessage", sqstest.Request{
		"QueueUrl": fifoQueue, "MaxNumberOfMessages": 10, "WaitTimeSeconds": 20, "ReceiveRequestAttemptId": fmt.Sprint("step", l.steps),
	}).Messages
	var got []string
	for _, m := range l.held {
		got = append(got, m.Body)
	}
	if !slices.Equal(got, want) {
		t.Fatalf("the FIFO queue delivers %q, want %q", got, want)
	}
}

func (l *level7Load) deleteBatch(t *testing.T, b *harness.Broker) {
	t.Helper()
	for _, m := range l.held {
		l.call(t, b, "DeleteMessage", sqstest.Request{"QueueUrl": fifoQueue, "ReceiptHandle": m.ReceiptHandle})
	}
	l.held = nil
}

func (l *level7Load) finish(t *testing.T) {
	b := l.c.Broker(0)
	l.step(t, b)
	for step := range l.steps {
		awaitBody(t, b, fmt.Sprint(tracedQueue, "/jobs/imports:0:", step), fmt.Sprintf(`"location":"a.py:%d","trace":"frames"`, step))
	}
	awaitBody(t, b, manualSchedule+"?outcomes=true", `"manual":true`)
	awaitBody(t, b, manualSchedule, `"skipIfUnfinished":true`)
}
