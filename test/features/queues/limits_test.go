//go:build integration

package queues

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kgo"
)

func (q *queue) wantLimit(limit string, runnable int64) {
	q.Helper()
	s := q.status()
	isLimited := slices.ContainsFunc(s.Partitions, func(p topology.QueuePartition) bool { return p.Limit == limit })
	if !isLimited || s.Runnable != runnable {
		q.Fatalf("want the limit %s and %d runnable: %+v", limit, runnable, s)
	}
}

func maxPerKey(q *queue) {
	q.create(`"maxPerKey":2,"lease":"1h"`)
	q.produce("partition=0", "a1", "b1", "a2", "a3", "a4", "1", "2", "3") // 1 to 3 have no key
	jobs := q.take("", "a1", "a2", "b1", "1", "2", "3")
	q.wantNone()
	q.wantLimit("maxPerKey", 6)

	// A retry takes no place while it waits. Neither it nor a delayed job runs without one.
	q.settle("nack?delay=1h", jobs[0])
	third := q.takeOne("a3", 1)
	q.produce("partition=0&delay=1ms", "a5")
	q.settle("nack?delay=0s", third)
	third = q.takeOne("a3", 2)
	q.wantNone()

	q.want(200, "PATCH /v1/queues/$Q", `{"maxPerKey":3}`)
	fourth := q.takeOne("a4", 1)
	q.want(200, "PATCH /v1/queues/$Q", `{"maxPerKey":1}`)
	q.settle("ack", third, fourth)
	q.wantNone()
	q.settle("ack", jobs[1])
	q.takeOne("a5", 1)
}

func maxPerKeyIsAdded(q *queue) {
	q.produce("partition=0", "a1")
	q.takeOne("a1", 1)
	q.want(200, "PATCH /v1/queues/$Q", `{"maxPerKey":1}`)
	q.produce("partition=0", "a2", "a3")
	second := q.takeOne("a2", 1) // a1 does not count
	q.wantNone()
	q.settle("ack", second)
	q.takeOne("a3", 1)
}

func maxPerKeyAndDeadLetters(q *queue) {
	q.want(201, "POST /v1/topics", `{"name":"dlq.$Q","partitions":1}`)
	q.create(`"maxPerKey":1,"lease":"1h"`)
	q.produce("partition=0", "a1", "a2", "a3")
	q.kill("failed", "a1")
	q.kill("failed", "a2")
	running := q.takeOne("a3", 1)
	nodetest.Await(q, "the dead jobs to be settled", func() bool { return q.status().Partitions[0].Start == 2 })
	q.want(204, "POST /v1/groups/$Q/redeliver", `{"topic":"$Q","partition":0,"offset":0}`, "Content-Type", "application/json")
	q.want(200, "POST /v1/queues/$Q/dead-letters/retry?all=true", "")
	for _, value := range []string{"a1", "a2"} {
		q.wantNone()
		q.settle("ack", running)
		running = q.takeOne(value, 1)
	}
}

func slowRate(q *queue) {
	q.create(`"maxRate":"1/1h"`)
	q.want(200, "PUT /v1/queues/$Q", `{"topics":["$Q"],"maxRate":"1 per hour"}`)
	q.produce("partition=0", "a1", "a2", "a3")
	q.takeOne("a1", 1)
	q.wantNone()
	q.wantLimit("maxRate", 2)

	var waiting sync.WaitGroup
	waiting.Go(func() {
		if jobs := q.receive("wait=30s&lease=1h"); len(jobs) != 1 {
			q.Errorf("a waiting worker got %+v after the rate was raised", jobs)
		}
	})
	q.want(200, "PATCH /v1/queues/$Q", `{"maxRate":"2/s"}`)
	waiting.Wait()
	q.want(200, "PATCH /v1/queues/$Q", `{"maxRate":"1/1d"}`)
	q.want(200, "PATCH /v1/queues/$Q", `{"maxRate":null}`)
	q.takeOne("a3", 1)
}

// A worker that lacks a token for an urgent job must not spend the next one on a bulk job.
func rateKeepsPriorities(q *queue) {
	bulk := q.another(3)
	q.want(201, "PUT /v1/queues/$Q", `{"topics":["$Q","`+bulk.name+`"],"maxRate":"2/s"}`)
	bulk.produce("", "x1", "y1", "z1")
	q.produce("partition=0", "a1", "a2", "a3", "a4", "a5", "a6")
	for _, want := range []string{"a1", "a2", "a3", "a4", "a5", "a6"} {
		jobs := q.receive("topic=" + bulk.name + "&wait=30s&lease=1h")
		if len(jobs) != 1 || jobs[0].Value != want {
			q.Fatalf("received %+v, want %s", jobs, want)
		}
	}
	if jobs := q.receive("topic=" + bulk.name + "&wait=30s&lease=1h"); len(jobs) != 1 {
		q.Fatalf("received %+v, want a bulk job", jobs)
	}
}

// HTTP workers on one topic and a Kafka share consumer on another have one rate, and every partition gets
// some of it.
func rateForAllReaders(q *queue) {
	const perSecond, partitions = 20, 3
	other := q.another(partitions)
	values := make([]string, 500)
	for p := range partitions {
		q.produce(fmt.Sprint("partition=", p), values...)
		other.produce(fmt.Sprint("partition=", p), values...)
	}
	began := time.Now()
	q.want(201, "PUT /v1/queues/$Q", fmt.Sprintf(`{"topics":["$Q",%q],"maxRate":"%d/s","lease":"1h"}`, other.name, perSecond))

	ctx, stop := context.WithTimeout(q.Context(), patience)
	defer stop()
	var mu sync.Mutex
	var total int
	served := map[string]bool{}
	count := func(topic string, partition int) {
		mu.Lock()
		defer mu.Unlock()
		total++
		if elapsed := time.Since(began); float64(total) > perSecond*(1+elapsed.Seconds()) {
			q.Errorf("%d jobs in %v", total, elapsed)
		}
		served[fmt.Sprint(topic, "/", partition)] = true
		if len(served) == 2*partitions && total >= 3*perSecond {
			stop()
		}
	}
	consumer := q.kafka(kgo.ShareGroup(q.name), kgo.ConsumeTopics(other.name), kgo.FetchMaxWait(200*time.Millisecond))
	var polling sync.WaitGroup
	polling.Go(func() {
		for ctx.Err() == nil {
			consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) { count(r.Topic, int(r.Partition)) })
		}
	})
	for ctx.Err() == nil {
		for _, j := range q.receive("wait=1s&maxRecords=10") {
			count(j.Topic, j.Partition)
		}
	}
	polling.Wait()
	if len(served) < 2*partitions {
		q.Errorf("%d jobs came only from %v", total, served)
	}
}
