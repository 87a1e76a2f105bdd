//go:build integration

package queues

import (
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

func tenantsTakeTurns(q *queue) {
	q.create(`"maxPerKey":4,"maxRate":"10/s","lease":"1h"`)
	q.produce("partition=0", slices.Repeat([]string{"a1"}, 2000)...)
	q.produce("partition=0", "b1", "c1")
	for _, want := range []string{"a1", "b1", "c1", "a1"} {
		q.settle("ack", q.wantJob(q.do("POST /v1/queues/$Q/receive?topic=$Q&wait=30s", ""), want))
	}
}

func maxPerKeyIsRemoved(q *queue) {
	const jobs = 800
	q.create(`"maxPerKey":1,"lease":"1h","delays":false`)
	q.produce("partition=0", slices.Repeat([]string{"a1"}, jobs)...)
	q.takeOne("a1", 1)
	q.wantNone()
	q.want(200, "PATCH /v1/queues/$Q", `{"maxPerKey":null}`)
	q.awaitCounts("backlog=800 leased=1")
	for running := 1; running < jobs; {
		batch := q.receive("wait=30s&maxRecords=500")
		if len(batch) == 0 {
			q.Fatalf("only %d jobs run", running)
		}
		running += len(batch)
	}
	q.awaitCounts("backlog=800 leased=800")
}

// A response that has space for one job holds the one whose turn it is.
func turnsInSmallResponses(q *queue) {
	padding := strings.Repeat("0", 2000)
	q.produce("partition=0", "a"+padding, "b"+padding)
	for _, want := range []string{"a", "a", "b"} {
		r := q.do("POST /v1/queues/$Q/receive?topic=$Q&wait=30s&maxRecords=10&maxBytes=3000", "")
		q.settle("nack?delay=0s", q.wantJob(r, want+padding))
	}
}

// A resume reaches the topics in the order of their names.
func prioritiesAfterResume(q *queue) {
	q.want(201, "POST /v1/topics", `{"name":"$Q-urgent","partitions":1}`)
	high := q.named(q.name + "-urgent")
	q.want(201, "PUT /v1/queues/$Q", `{"topics":["$Q","$Q-urgent"],"paused":true}`)
	done := make(chan nodetest.Response, 1)
	go func() { done <- q.do(below(high)+"wait=30s", "") }()
	q.produce("partition=0", "bulk")
	high.produce("", "urgent")
	time.Sleep(time.Second) // of virtual time, after which the worker is waiting
	q.want(200, "PATCH /v1/queues/$Q", `{"paused":false}`)
	q.wantJob(<-done, "urgent")
}
