//go:build integration

package queues

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"github.com/twmb/franz-go/pkg/kgo"
)

// latestRecipes use queues with the ordering latest as the manual does, through each kind of client.
var latestRecipes = map[string]func(*queue){
	"Work": latestForWork, "Kafka": latestFromKafka, "transactions": latestFromTransactions, "schedule": latestFromSchedule,
	"SQS": latestThroughSQS, "debounce": debounceRecipe, "throttle": throttleRecipe, "added partitions": latestAcrossGrowth,
}

func TestLatestRecipesOnOneBroker(t *testing.T) {
	runScenarios(t, 1, latestRecipes)
}

func TestLatestRecipesOnThreeBrokers(t *testing.T) {
	integration.Simulation(t)
	runScenarios(t, 3, latestRecipes)
}

// wantOnly runs one job, and checks that all others were replaced.
func (q *queue) wantOnly(value string, replaced int64) {
	q.Helper()
	q.settle("ack", q.takeOne(value, 1))
	q.wantNone()
	q.awaitCounts("acked=1")
	if got := q.status().Replaced; got != replaced {
		q.Errorf("%d jobs were replaced, want %d", got, replaced)
	}
}

// textOf returns a value of produce, which stores it as JSON.
func textOf(j *client.Job) string { return strings.Trim(string(j.Value), `"`) }

// recordRuns starts a worker whose jobs each take the given time. It returns the values that have started.
func (q *queue) recordRuns(takes time.Duration) (started func() []string) {
	var mu sync.Mutex
	var values []string
	q.work(q.client(q.api.Next()), client.WorkConfig{}, func(_ context.Context, j *client.Job) error {
		mu.Lock()
		values = append(values, textOf(j))
		mu.Unlock()
		time.Sleep(takes)
		return nil
	})
	return func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(values)
	}
}

// The jobs that arrive during a run cause one more run, although the worker has free slots.
func latestForWork(q *queue) {
	c := q.client(q.api.Next())
	must(q, c.DeclareQueue(q.Context(), q.name, q.name, client.QueueSettings{Ordering: "latest"}))
	started := make(chan string, 4)
	finish := make(chan struct{})
	q.work(c, client.WorkConfig{Concurrency: 4}, func(_ context.Context, j *client.Job) error {
		started <- textOf(j)
		<-finish
		return nil
	})
	q.produce("partition=0", "a1")
	first := <-started
	q.produce("partition=0", "a2", "a3", "a4", "b1")
	second := <-started
	close(finish)
	if got := []string{first, second, <-started}; !slices.Equal(got, []string{"a1", "b1", "a4"}) {
		q.Errorf("the worker ran %q", got)
	}
	q.awaitCounts("acked=3")

	status, err := c.DescribeQueue(q.Context(), q.name)
	must(q, err)
	job, err := c.GetJob(q.Context(), q.name, q.name+":0:1")
	must(q, err)
	if status.Replaced != 2 || job.State != client.StateReplaced {
		q.Errorf("%d jobs were replaced, and a2 is %s", status.Replaced, job.State)
	}
}

// A job of an aborted transaction replaces nothing.
func latestFromKafka(q *queue) {
	q.create(`"ordering":"latest"`)
	must(q, q.kafka().ProduceSync(q.Context(), kgo.KeyStringRecord("a", "a1"), kgo.KeyStringRecord("a", "a2")).FirstErr())
	c := q.kafka(kgo.TransactionalID(q.name))
	for i, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
		must(q, c.BeginTransaction())
		must(q, c.ProduceSync(q.Context(), kgo.KeyStringRecord("a", fmt.Sprint("a", 3+i))).FirstErr())
		must(q, c.EndTransaction(q.Context(), end))
	}
	time.Sleep(time.Second) // the markers follow the response
	q.wantOnly("a3", 2)
}

// A handler enqueues the next jobs of its own key with its ack.
func latestFromTransactions(q *queue) {
	q.create(`"ordering":"latest"`)
	c := q.client(q.api.Next())
	record := func(value string) client.Record {
		return client.Record{Topic: q.name, Key: []byte("a"), Value: []byte(value)}
	}
	_, err := c.Transact(q.Context(), record("a1"), record("a2"))
	must(q, err)
	var ran []string
	cfg := client.WorkConfig{Queue: q.name, Topic: q.name, MaxJobs: 2}
	must(q, c.Work(q.Context(), cfg, func(ctx context.Context, j *client.Job) error {
		ran = append(ran, string(j.Value))
		if len(ran) > 1 {
			return nil
		}
		return j.Ack(ctx, record("a3"), record("a4"))
	}))
	if !slices.Equal(ran, []string{"a2", "a4"}) {
		q.Errorf("the worker ran %q", ran)
	}
	q.awaitCounts("acked=2")
}

// The ticks that workers have missed cause one run, and are no problem of the schedule.
func latestFromSchedule(q *queue) {
	q.create(`"ordering":"latest"`)
	q.want(201, "PUT /v1/schedules/$Q", `{"topic":"$Q","key":"sync","value":"tick","every":"10s"}`)
	time.Sleep(35 * time.Second)
	q.wantOnly("tick", 2)

	schedule := nodetest.Decode[topology.Schedule](q, q.want(200, "GET /v1/schedules/$Q?outcomes=true", ""))
	var states []topology.QueueState
	for _, run := range schedule.Outcomes.Runs {
		states = append(states, run.State())
	}
	want := []topology.QueueState{topology.StateAcked, topology.StateReplaced, topology.StateReplaced}
	if problem := schedule.Outcomes.Problem(schedule.LastSkipped); problem != "" || !slices.Equal(states, want) {
		q.Errorf("the runs are %v, with the problem %q", states, problem)
	}
	q.want(204, "DELETE /v1/schedules/$Q", "")
}

// To SQS clients it is a standard queue, whose message groups are the keys.
func latestThroughSQS(q *queue) {
	q.create(`"ordering":"latest"`)
	found, err := q.api.SQS("GetQueueUrl", sqstest.Request{"QueueName": q.name})
	must(q, err)
	for _, body := range []string{"a1", "a2", "a3"} {
		_, err := q.api.SQS("SendMessage", sqstest.Request{"QueueUrl": found.QueueURL, "MessageGroupId": "a", "MessageBody": body})
		must(q, err)
	}
	got, err := q.api.SQS("ReceiveMessage", sqstest.Request{"QueueUrl": found.QueueURL, "MaxNumberOfMessages": 10, "WaitTimeSeconds": 20})
	must(q, err)
	if len(got.Messages) != 1 || got.Messages[0].Body != "a3" {
		q.Errorf("received %+v", got.Messages)
	}
}

func debounceRecipe(q *queue) {
	q.create(`"ordering":"latest"`)
	started := q.recordRuns(0)
	for i := range 5 {
		q.produce("delay=3s", fmt.Sprint("a", i))
		time.Sleep(2 * time.Second)
	}
	if early := started(); len(early) > 0 {
		q.Errorf("%q ran before the key was quiet", early)
	}
	q.awaitCounts("acked=1")
	if got := started(); !slices.Equal(got, []string{"a4"}) {
		q.Errorf("the worker ran %q", got)
	}
}

// A key that never rests runs once in each period. Its worker is busy with another key whenever a
// period ends, so the job that is due already has successors when its turn comes.
func throttleRecipe(q *queue) {
	const period, periods = 5 * time.Second, 4
	q.create(`"ordering":"latest"`)
	started := q.recordRuns(time.Second)
	end := time.Now().Truncate(period).Add(period)
	jobs := 0
	for range periods {
		q.produce(fmt.Sprint("deliverAt=", end.Add(-period/10).UnixMilli()), "other")
		for ; time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
			jobs++
			q.produce(fmt.Sprint("deliverAt=", end.UnixMilli()), fmt.Sprint("a", jobs))
		}
		end = end.Add(period)
	}
	time.Sleep(period)
	runs := slices.DeleteFunc(started(), func(value string) bool { return value == "other" })
	if len(runs) != periods || runs[periods-1] != fmt.Sprint("a", jobs) {
		q.Errorf("of %d jobs in %d periods, the worker ran %q", jobs, periods, runs)
	}
}

// A key that has moved to another partition still has one lease, and ends with its last job.
func latestAcrossGrowth(q *queue) {
	q.create(`"ordering":"latest"`)
	round := func(n int) (values []string) {
		for key := 'a'; key <= 'l'; key++ {
			values = append(values, fmt.Sprintf("%c%d", key, n))
		}
		return values
	}
	q.produce("", round(1)...)
	running := q.take("lease=1h", round(1)...)
	q.want(200, "PATCH /v1/topics/$Q", `{"partitions":7}`)
	q.produce("", round(2)...)
	q.produce("", round(3)...)
	if jobs := q.receive("wait=5s&maxRecords=100"); jobs != nil {
		q.Fatalf("received %+v while their keys were running", jobs)
	}
	q.settle("ack", running...)
	q.settle("ack", q.take("lease=1h", round(3)...)...)
	q.awaitCounts("acked=24")
}
