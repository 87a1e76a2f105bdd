//go:build integration

package queues

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// callers are requests that wait for one job.
type callers struct {
	q         *queue
	count     int
	began     time.Time
	responses chan nodetest.Response
}

// waitFor starts a caller at each of the servers, or by default at each broker, and lets them park.
func (q *queue) waitFor(id string, servers ...string) *callers {
	q.Helper()
	if servers == nil {
		servers = q.c.URLs()
	}
	cs := &callers{q: q, count: len(servers), began: time.Now(), responses: make(chan nodetest.Response, len(servers))}
	for _, server := range servers {
		go func() {
			r, err := q.api.At(server).Try(q.expand("GET /v1/queues/$Q/jobs/"+id+"?wait=30s"), "")
			if err != nil {
				r.Body = err.Error()
			}
			cs.responses <- r
		}()
	}
	time.Sleep(time.Second)
	cs.wantWaiting()
	return cs
}

func (cs *callers) wantWaiting() {
	cs.q.Helper()
	if len(cs.responses) > 0 {
		cs.q.Fatalf("a caller did not wait: %+v", <-cs.responses)
	}
}

// want requires a response to each caller, well before the end of its wait.
func (cs *callers) want(status int, state topology.QueueState) {
	cs.q.Helper()
	for range cs.count {
		r := <-cs.responses
		hasJob := strings.Contains(r.Body, fmt.Sprintf(`"state":%q`, state)) && strings.Contains(r.Body, `"record":`)
		if r.Status != status || (status == 200 && !hasJob) {
			cs.q.Fatalf("a caller got %d %.300s, want %d %s", r.Status, r.Body, status, state)
		}
	}
	if waited := time.Since(cs.began); waited > 25*time.Second {
		cs.q.Fatalf("the callers were not woken for %d %s: they waited %s", status, state, waited)
	}
}

func waitForOutcome(q *queue) {
	q.create(`"maxDeliveries":2`)
	large := "k" + strings.Repeat("1", 100<<10)
	q.produce("partition=0", large)
	j := q.takeOne(large, 1)
	waiting := q.waitFor(j.ID)
	q.settle("nack?delay=0s", j)
	j = q.takeOne(large, 2)
	waiting.wantWaiting()
	q.settle("ack", j)
	waiting.want(200, "acked")

	waiting = q.waitFor(q.enqueue("partition=1", "transaction"))
	q.want(200, "POST /v1/transactions?queue=$Q&"+receipts(q.takeOne("transaction", 1)), "")
	waiting.want(200, "acked")

	waiting = q.waitFor(q.enqueue("partition=2", "rejected"))
	q.settle("nack?dead=true", q.takeOne("rejected", 1))
	waiting.want(200, "dead")

	waiting = q.waitFor(q.enqueue("partition=0", "expired"))
	for range 3 { // only a suspect dies of a crash, and a job is one after its second
		q.take("lease=1s", "expired")
	}
	waiting.want(200, "dead")
}

// No worker runs, so the queue has read none of these jobs.
func waitForRemoval(q *queue) {
	q.create(`"lease":"1h"`)
	id := q.enqueue("partition=0", "canceled")
	waiting := q.waitFor(id)
	q.wantState("canceled", "POST", id+"/cancel")
	waiting.want(200, "canceled")

	waiting = q.waitFor(q.enqueue("partition=1", "purged"))
	q.want(200, "POST /v1/queues/$Q/purge", "")
	waiting.want(200, "canceled")

	waiting = q.waitFor(q.enqueue("partition=2", "skipped"))
	q.want(200, "POST /v1/groups/$Q/seek", `{"topic":"$Q","to":"latest"}`, "Content-Type", "application/json")
	waiting.want(200, "settled")

	waiting = q.waitFor(q.enqueue("partition=0", "deleted"))
	q.want(204, "DELETE /v1/queues/$Q", "")
	waiting.want(404, "")

	other := q.another(1)
	other.create(`"lease":"1h"`)
	waiting = other.waitFor(other.enqueue("partition=0", "deleted with its topic"))
	other.want(204, "DELETE /v1/topics/$Q", "")
	waiting.want(404, "")
}

func waitForSuccessor(q *queue) {
	q.create(`"ordering":"latest"`)
	waiting := q.waitFor(q.enqueue("partitionKey=a", "first"))
	began := time.Now()
	q.enqueue("partitionKey=a", "second")
	waiting.want(200, "replaced")
	if waited := time.Since(began); waited > 2*time.Second { // the lag monitor's sample would scan too
		q.Errorf("the replacement was found after %s", waited)
	}
}

func waitForUnfinishedJob(q *queue) {
	q.create(`"lease":"1h"`)
	id := q.enqueue("partition=0", "slow")
	taken := make(chan job, 1)
	time.AfterFunc(time.Second, func() { taken <- q.takeOne("slow", 1) })
	began := time.Now()
	q.wantState("leased", "GET", id+"?wait=5s")
	if waited := time.Since(began); waited < 5*time.Second {
		q.Errorf("the response came after %s", waited)
	}

	q.settle("ack", <-taken)
	began = time.Now()
	q.wantState("acked", "GET", id+"?wait=30s")
	q.wantReason(404, "unknown-job", "GET /v1/queues/$Q/jobs/$Q:0:99?wait=30s")
	q.want(400, "GET /v1/queues/$Q/jobs/"+id+"?wait=soon", "")
	if waited := time.Since(began); waited > 25*time.Second {
		q.Errorf("requests that had nothing to wait for took %s", waited)
	}
}

// Each broker has enough callers to batch their reads.
func manyCallersWait(q *queue) {
	q.create(`"lease":"1h"`)
	first := q.enqueue("partition=0", "first")
	second := q.enqueue("partition=1", "second")
	many := q.waitFor(first, slices.Repeat(q.c.URLs(), 300)...)
	q.wantState("ready", "GET", second+"?wait=1s")
	q.wantReason(404, "unknown-job", "GET /v1/queues/$Q/jobs/$Q:0:99?wait=1s")
	q.wantReason(404, "unknown-queue", "GET /v1/queues/typo/jobs/"+second+"?wait=1s")

	late := q.waitFor(second)
	q.wantState("canceled", "POST", second+"/cancel")
	late.want(200, "canceled")
	many.wantWaiting()
	q.wantState("canceled", "POST", first+"/cancel")
	many.want(200, "canceled")
}

// The extensions share a batch. Each worker must learn only of its own canceled job.
func workersExtendTogether(q *queue) {
	const workers = 4
	q.create(`"lease":"1h"`)
	var extending sync.WaitGroup
	var jobs [workers][]job
	for i := range workers {
		q.produce(fmt.Sprint("partition=", i%3), "a", "b", "c", "d")
		jobs[i] = q.take("", "a", "b", "c", "d")
		q.wantState("canceled", "POST", jobs[i][i].ID+"/cancel?force=true")
	}
	for i, own := range jobs {
		extending.Go(func() {
			r := q.api.At(q.c.URL(0)).Do(q.expand("POST /v1/queues/$Q/extend?lease=2h&"+receipts(own...)), "")
			if want := fmt.Sprintf(`{"lost":[%q]}`, own[i].Receipt); strings.TrimSpace(r.Body) != want {
				q.Errorf("worker %d got %d %s, want %s", i, r.Status, r.Body, want)
			}
		})
	}
	extending.Wait()
	if due := q.job(jobs[3][0].ID).Due; time.Until(due) < 90*time.Minute {
		q.Errorf("an extended lease ends at %s", due)
	}
}

func TestWaitThroughFailover(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		q := newQueue(t, c, 1)
		q.create(`"lease":"1h"`)
		id := q.enqueue("partition=0", "job")
		j := q.takeOne("job", 1)
		topic := nodetest.Decode[struct{ Logs []struct{ Leader int } }](t, q.want(200, "GET /v1/topics/$Q", ""))
		leader := topic.Logs[0].Leader
		waiting := q.waitFor(id, c.URL((leader+1)%3), c.URL((leader+2)%3))
		c.Kill(leader)
		c.AwaitReady()
		waiting.wantWaiting()
		q.settle("ack", j)
		waiting.want(200, "acked")
	})
}

func TestWaitingCallersAreBounded(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		const limit = 10 // more than the responses that a principal builds at once
		c := nodetest.StartCluster(t, 1, fmt.Sprint("--max-connections=", 2*limit))
		q := newQueue(t, c, 1)
		q.create(`"lease":"1h"`)
		id := q.enqueue("partition=0", "job")
		var servers []string
		for range limit {
			servers = append(servers, c.URL(0))
		}
		waiting := q.waitFor(id, servers...)

		q.wantState("ready", "GET", id+"?wait=30s")
		q.wantList("", id)
		for series, want := range map[string]float64{
			`skein_pool_used{pool="queue_job_waits"}`:             limit,
			`skein_pool_used{pool="queue_job_watches"}`:           limit,
			`skein_pool_rejections_total{pool="queue_job_waits"}`: 1,
			`skein_pool_used{pool="http_response_bytes"}`:         0,
		} {
			if got := c.Broker(0).Metric(series); got != want {
				t.Errorf("%s is %v, want %v", series, got, want)
			}
		}
		waiting.wantWaiting()
		c.Stop(0)
		waiting.want(200, "ready")
	})
}
