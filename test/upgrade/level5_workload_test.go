//go:build cluster

package upgrade

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// queueLoad holds the lease of one job in each partition across every restart, so that each release
// continues the other's ledgers.
type queueLoad struct {
	c        *harness.Cluster
	steps    int
	receipts []string // of the jobs that the last step leased
}

const (
	queuePath       = "/v1/queues/runners"
	queuePartitions = 3
)

func startQueueLoad(t *testing.T, c *harness.Cluster) *queueLoad {
	b := c.Broker(0)
	b.CreateTopic(t, "tasks", queuePartitions, "")
	b.Must(t, 201, "PUT", port, queuePath, `{"topics":["tasks"]}`)
	post(t, b, "/v1/topic/tasks/messages?delay=24h", `"delayed"`, "Idempotency-Key", "delayed")
	l := &queueLoad{c: c}
	l.step(t, b)
	return l
}

func (l *queueLoad) step(t *testing.T, b *harness.Broker) {
	t.Helper()
	l.acknowledge(t, b)
	l.steps++
	for p := range queuePartitions {
		value := fmt.Sprintf("%d-%d", l.steps, p)
		post(t, b, fmt.Sprint("/v1/topic/tasks/messages?partition=", p), `"`+value+`"`, "Idempotency-Key", value)
		job := leaseJob(t, b, queuePath, "tasks")
		if job.Value != value {
			t.Fatalf("received the job %+v, want %s", job, value)
		}
		l.receipts = append(l.receipts, job.Receipt)
	}
}

func (l *queueLoad) acknowledge(t *testing.T, b *harness.Broker) {
	t.Helper()
	for _, receipt := range l.receipts {
		post(t, b, queuePath+"/ack?receipt="+receipt, "")
	}
	l.receipts = nil
}

// leaseJob leases the next job for an hour. The first lease is short, because a receive that fails
// may still have taken the job.
func leaseJob(t *testing.T, b *harness.Broker, queue, topic string) receivedJob {
	t.Helper()
	var jobs []receivedJob
	harness.Eventually(t, settle, "a job is leased", func() bool {
		r, err := b.Do("POST", port, queue+"/receive?topic="+topic+"&maxRecords=1&wait=2s&lease=30s", nil)
		if err != nil || r.Status != 200 {
			return false
		}
		mustAll(t, json.Unmarshal([]byte(r.Body), &jobs))
		return len(jobs) > 0
	})
	post(t, b, queue+"/extend?lease=1h&receipt="+jobs[0].Receipt, "")
	return jobs[0]
}

func (l *queueLoad) finish(t *testing.T) {
	b := l.c.Broker(0)
	l.acknowledge(t, b)
	harness.Eventually(t, settle, "only the delayed job is left", func() bool {
		r, err := b.Do("GET", port, queuePath, nil)
		if err != nil || r.Status != 200 {
			return false
		}
		var status struct{ Backlog, Delayed int }
		mustAll(t, json.Unmarshal([]byte(r.Body), &status))
		return status.Backlog == 0 && status.Delayed == 1
	})
}
