//go:build integration

package queues

import (
	"fmt"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// A queue with the ordering "latest" runs only the latest job of each key (Q17).
func TestLatestJobs(t *testing.T) {
	scenarios := map[string]func(*queue){
		"states": replacedJobs, "backlog": replacedBacklog, "cancel": canceledSuccessor, "dead letters": staleLetters,
		"added partitions": retryAfterGrowth, "seek": seekInLatest, "cancel unread": cancelUnread, "purge unread": purgeUnread,
	}
	for name, run := range scenarios {
		scenarios[name] = func(q *queue) {
			q.create(`"ordering":"latest","lease":"1h"`)
			run(q)
		}
	}
	runScenarios(t, 1, scenarios)
}

func replacedJobs(q *queue) {
	first := q.enqueue("partitionKey=a", "first")
	running := q.takeOne("first", 1)
	second := q.enqueue("partitionKey=a&delay=1h", "second")
	third := q.enqueue("partitionKey=a", "third")
	q.wantState("replaced", "GET", second)
	q.wantState("blocked", "GET", third)
	q.wantNone()

	q.settle("nack?reason=timeout", running)
	q.settle("ack", q.takeOne("third", 1))
	q.wantList("state=replaced", first, second)
	q.wantList("state=acked", third)
	q.wantState("replaced", "POST", first+"/retry")
	q.wantReason(409, "job-finished", "POST /v1/queues/$Q/jobs/"+first+"/cancel")
	q.wantNone()
	q.wantState("ready", "POST", third+"/retry")
	q.settle("ack", q.takeOne("third", 1))

	q.enqueue("partitionKey=a", "fourth")
	q.wantReason(409, "job-finished", "POST /v1/queues/$Q/jobs/"+third+"/retry")
	q.wantState("acked", "GET", third)
	if replaced := q.status().Replaced; replaced != 2 {
		q.Errorf("%d jobs count as replaced, want 2", replaced)
	}

	q.want(409, "PATCH /v1/queues/$Q", `{"ordering":"key","force":true}`)
	q.want(400, "PATCH /v1/queues/$Q", `{"maxPerKey":1}`)
}

// The backlog has more pages than a receive reads to fill its response.
func replacedBacklog(q *queue) {
	const perKey = 10_000
	var values []string
	for i := range perKey {
		values = append(values, fmt.Sprint("a", i), fmt.Sprint("b", i))
	}
	q.produce("partition=0", values...)
	q.take("", values[len(values)-2:]...)
	status := nodetest.Decode[topology.QueueStatus](q, q.want(200, "GET /v1/queues/$Q", ""))
	if status.Replaced != 2*perKey-2 || status.Backlog != 2 || status.Lost != 0 {
		q.Errorf("the counts are %+v", status.QueueCounts)
	}
	if got := q.c.Broker(0).Metric(q.expand(`skein_queue_replaced_total{queue="$Q"}`)); got != float64(status.Replaced) {
		q.Errorf("the metric counts %v replaced jobs, want %d", got, status.Replaced)
	}
}

func canceledSuccessor(q *queue) {
	q.enqueue("partitionKey=a", "first")
	running := q.takeOne("first", 1)
	q.wantState("canceled", "POST", q.enqueue("partitionKey=a", "second")+"/cancel")
	q.settle("nack?delay=0s", running)
	q.takeOne("first", 2)
}

// No worker or lookup makes the queue read these jobs before the cancel.
func cancelUnread(q *queue) {
	first := q.enqueue("partitionKey=a&delay=1h", "first")
	second := q.enqueue("partitionKey=a&delay=1h", "second")
	q.wantState("canceled", "POST", second+"/cancel")
	q.wantState("replaced", "GET", first)
}

func purgeUnread(q *queue) {
	first := q.enqueue("partitionKey=a&delay=1h", "first")
	second := q.enqueue("partitionKey=a", "second")
	q.want(200, "POST /v1/queues/$Q/purge", "")
	q.wantState("replaced", "GET", first)
	q.wantState("canceled", "GET", second)
}

func staleLetters(q *queue) {
	q.produce("", "a1", "b1")
	q.kill("broken", "a1", "b1")
	q.produce("", "a2")
	q.settle("ack", q.takeOne("a2", 1))
	q.resolve("retry?all=true&dryRun=true", "retried=1 finished=1")
	q.resolve("retry?all=true", "retried=1 finished=1")
	q.takeOne("b1", 1)
	q.wantNone()
	q.wantOpen("")
}

func retryAfterGrowth(q *queue) {
	id := q.enqueue("partitionKey=a", "first")
	q.kill("broken", "first")
	q.want(200, "PATCH /v1/topics/$Q", `{"partitions":6}`)
	q.want(409, "POST /v1/queues/$Q/jobs/"+id+"/retry", "")
	q.resolve("retry?all=true", "skipped=1 maybe-stale")
	q.wantNone()
}

func seekInLatest(q *queue) {
	for _, value := range []string{"a1", "a2"} {
		q.produce("", value)
		q.settle("ack", q.takeOne(value, 1))
	}
	q.want(200, "POST /v1/groups/$Q/seek", `{"topic":"$Q","to":"time","time":"2020-01-01T00:00:00Z"}`)
	q.settle("ack", q.takeOne("a2", 1))
	q.wantNone()
}
