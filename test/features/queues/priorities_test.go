//go:build integration

package queues

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// below returns the start of a receive that prefers the topic of high to that of q.
func below(high *queue) string {
	return "POST /v1/queues/$Q/receive?lease=1h&topic=" + high.name + "&topic=$Q&"
}

// wantJob checks that r has one job, with this value.
func (q *queue) wantJob(r nodetest.Response, value string) job {
	q.Helper()
	if r.Status != 200 {
		q.Fatalf("status %d, want the job %s: %s", r.Status, value, r.Body)
	}
	jobs := nodetest.Decode[[]job](q, r)
	if len(jobs) != 1 || jobs[0].Value != value {
		q.Fatalf("received %+v, want %s", jobs, value)
	}
	return jobs[0]
}

// The requests go to each broker in turn, and so does the leader of the high job.
func priorities(q *queue) {
	high := q.another(3)
	q.wantHeader(q.want(204, below(high), ""), "Skein-Created", "queue")
	for p := range 3 {
		q.produce(fmt.Sprint("partition=", p), "low", "low", "low")
	}
	for p := range 9 {
		high.produce(fmt.Sprint("partition=", p%3), "high")
		first := q.wantJob(q.do(below(high)+"maxRecords=10", ""), "high")
		second := q.wantJob(q.do(below(high), ""), "low")
		high.produce(fmt.Sprint("partition=", p%3), "high")
		body := fmt.Sprintf(`{"topics":[%q,"$Q"],"acks":[%q,%q]}`, high.name, first.Receipt, second.Receipt)
		q.settle("ack", q.wantJob(q.do("POST /v1/queues/$Q/receive?lease=1h", body), "high"))
	}
	q.want(204, below(high), "")
	q.awaitCounts("acked=27")
}

func prioritiesWhileWaiting(q *queue) {
	high := q.another(3)
	q.want(204, below(high), "")
	for _, topic := range []*queue{q, high} {
		done := make(chan nodetest.Response, 1)
		go func() { done <- q.do(below(high)+"wait=30s", "") }()
		topic.produce("partition=2", topic.name)
		q.wantJob(<-done, topic.name)
	}
}

// A worker sends create=false after its first receive, even if a topic was missing then.
func latePriority(q *queue) {
	late := q.named(q.name + "-late")
	q.wantHeader(q.want(404, "POST /v1/queues/$Q/receive?topic=$Q-late,$Q-never", ""), "Skein-Reason", "unknown-topic")
	q.want(404, "GET /v1/queues/$Q", "")
	q.produce("", "a1")
	r := q.do(below(late), "")
	q.wantJob(r, "a1")
	q.wantHeader(r, "Skein-Warning", "passed over")
	q.want(204, below(late)+"create=false", "")
	q.awaitCounts("backlog=1 leased=1")

	done := make(chan nodetest.Response, 1)
	go func() { done <- q.do(below(late)+"create=false&wait=30s", "") }()
	late.produce("", "b1")
	q.wantJob(<-done, "b1")
}

func removedPriority(q *queue) {
	high := q.another(3)
	q.want(204, below(high), "")
	nodetest.Await(q, "both topics", func() bool { return len(q.status().Topics) == 2 })
	q.want(200, "PATCH /v1/queues/$Q", `{"topics":["$Q"]}`)
	high.produce("", "high")
	q.produce("", "low")
	r := q.do(below(high)+"create=false", "")
	q.wantJob(r, "low")
	q.wantHeader(r, "Skein-Warning", high.name)

	done := make(chan nodetest.Response, 1)
	go func() { done <- q.do(below(high)+"create=false&wait=30s", "") }()
	q.want(204, "DELETE /v1/queues/$Q", "")
	q.wantHeader(<-done, "Skein-Reason", "unknown-queue")
}

func workWithPriorities(q *queue) {
	high := q.another(3)
	q.produce("", "a1", "b1", "c1")
	high.produce("", "a1", "b1", "c1")
	q.want(201, "PUT /v1/queues/$Q", `{"topics":["$Q","`+high.name+`"]}`)
	var topics []string
	cfg := client.WorkConfig{Queue: q.name, Topic: high.name + "," + q.name, MaxJobs: 6}
	must(q, q.client(q.api.Next()).Work(q.Context(), cfg, func(_ context.Context, j *client.Job) error {
		topics = append(topics, j.Topic)
		return nil
	}))
	if want := []string{high.name, high.name, high.name, q.name, q.name, q.name}; !slices.Equal(topics, want) {
		q.Errorf("the jobs came from %q, want %q", topics, want)
	}
}

// A receive that relies on watches still reports a pause, and its end.
func pausedWhileWaiting(q *queue) {
	q.create(`"paused":false`)
	for _, paused := range []bool{false, true, false} {
		q.want(200, "PATCH /v1/queues/$Q", fmt.Sprintf(`{"paused":%t}`, paused))
		for range q.c.URLs() {
			nodetest.Await(q, fmt.Sprint("a receive to report paused=", paused), func() bool {
				r := q.want(204, receivePath+"create=false&wait=20ms", "")
				return strings.Contains(r.Header.Get("Skein-Warning"), "paused") == paused
			})
		}
	}
}
