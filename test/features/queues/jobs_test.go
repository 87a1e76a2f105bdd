//go:build integration

package queues

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// enqueue produces one value, and returns the id in its receipt.
func (q *queue) enqueue(query, value string) string {
	q.Helper()
	r := q.want(200, "POST /v1/topic/$Q/messages?"+query, `"`+value+`"`, "Accept", "application/json", "Content-Type", "application/json",
		"Idempotency-Key", value)
	return nodetest.Decode[[]struct{ ID string }](q, r)[0].ID
}

func (q *queue) job(id string) topology.Job {
	q.Helper()
	return nodetest.Decode[topology.Job](q, q.want(200, "GET /v1/queues/$Q/jobs/"+id, ""))
}

// wantState checks the state in the response to a request for a job, such as "GET ID" or "POST ID/cancel".
func (q *queue) wantState(state topology.QueueState, method, path string) {
	q.Helper()
	if job := nodetest.Decode[topology.Job](q, q.want(200, method+" /v1/queues/$Q/jobs/"+path, "")); job.State != state {
		q.Fatalf("%s %s: the job is %+v, want it %s", method, path, job, state)
	}
}

func (q *queue) wantReason(status int, reason, request string) {
	q.Helper()
	if r := q.want(status, request, ""); r.Header.Get("Skein-Reason") != reason {
		q.Fatalf("%s: reason %q, want %q: %s", request, r.Header.Get("Skein-Reason"), reason, r.Body)
	}
}

// wantList follows the cursors of a list with pages of two jobs.
func (q *queue) wantList(query string, want ...string) {
	q.Helper()
	var ids []string
	for after := ""; ; {
		page := nodetest.Decode[topology.JobPage](q, q.want(200, "GET /v1/queues/$Q/jobs?limit=2&"+query+after, ""))
		for _, job := range page.Jobs {
			ids = append(ids, job.ID)
		}
		if page.Next == "" {
			break
		}
		after = "&after=" + page.Next
	}
	if !slices.Equal(ids, want) {
		q.Fatalf("the list of %q has %q, want %q", query, ids, want)
	}
}

func jobStates(q *queue) {
	q.create(`"retryDelay":"1h"`)
	acked, dead := q.enqueue("partition=0", "acked"), q.enqueue("partition=0", "dead")
	failed, running := q.enqueue("partition=0", "failed"), q.enqueue("partition=0", "running")
	if again := q.enqueue("partition=0", "acked"); again != acked {
		q.Fatalf("a repeated produce has the id %s, want %s", again, acked)
	}
	r := q.want(200, "POST /v1/queues/$Q/receive?topic=$Q&maxRecords=4&lease=1h&wait=30s", "", "Skein-Worker", "b%C3%A4cker:7")
	jobs := nodetest.Decode[[]job](q, r)
	if len(jobs) != 4 || jobs[0].ID != acked {
		q.Fatalf("received %+v, want four jobs from %s on", jobs, acked)
	}
	q.settle("ack", jobs[0])
	q.settle("nack?dead=true", jobs[1])
	q.settle("nack?reason=timeout", jobs[2])
	ready, scheduled := q.enqueue("partition=1", "ready"), q.enqueue("partition=2&delay=1h", "scheduled")

	q.wantList("", failed, running, ready, scheduled)
	q.wantList("state=delayed", failed, scheduled)
	for state, id := range map[string]string{"acked": acked, "dead": dead, "retrying": failed, "running": running, "ready": ready} {
		q.wantList("state="+state, id)
	}
	q.wantList("after="+ready, scheduled)
	if job := q.job(failed); job.Reason != "timeout" || job.Deliveries != 1 || !strings.Contains(string(job.Record), `"value":"failed"`) {
		q.Errorf("the failed job is %+v with the record %s", job, job.Record)
	}
	if job := q.job(running[:strings.LastIndex(running, ":")]); job.ID != running || job.Worker != "bäcker:7" {
		q.Errorf("the running job is %+v", job)
	}
	if r := q.want(200, "GET /v1/queues/$Q/jobs?state=ready&records=true&raw=true", ""); !strings.Contains(r.Body, `"value":"\"ready\""`) {
		q.Errorf("the list is %s", r.Body)
	}
	workers := nodetest.Decode[struct{ Workers []topology.Worker }](q, q.want(200, "GET /v1/queues/$Q/workers", "")).Workers
	if len(workers) != 1 || workers[0].Name != "bäcker:7" || workers[0].Leased != 1 || workers[0].LastReceive.IsZero() {
		q.Errorf("the workers are %+v", workers)
	}
}

func cancelAndRetry(q *queue) {
	q.create(`"ordering":"key"`)
	first, second, third := q.enqueue("partitionKey=a", "first"), q.enqueue("partitionKey=a", "second"), q.enqueue("partitionKey=a", "third")
	leased := q.takeOne("first", 1)
	q.wantState("blocked", "GET", second)
	q.wantState("canceled", "POST", second+"/cancel")
	q.wantState("canceled", "POST", second+"/cancel")
	q.wantReason(409, "job-running", "POST /v1/queues/$Q/jobs/"+first+"/cancel")
	q.wantReason(409, "job-running", "POST /v1/queues/$Q/jobs/"+first+"/retry")
	q.wantState("canceled", "POST", first+"/cancel?force=true")
	q.wantState("blocked", "GET", third) // until the worker reports
	q.wantNone()
	q.wantLost(leased)
	q.settle("ack", q.takeOne("third", 1))
	q.wantReason(409, "job-finished", "POST /v1/queues/$Q/jobs/"+third+"/cancel")
	q.awaitCounts("acked=1")
	q.wantList("state=canceled", first, second)

	q.wantState("waiting", "POST", second+"/retry?deliverAt="+time.Now().Add(time.Hour).UTC().Format(time.RFC3339))
	q.wantNone()
	q.wantState("ready", "POST", second+"/retry")
	q.takeOne("second", 1)
	reminder := q.enqueue("delay=1h", "reminder")
	q.wantState("ready", "POST", reminder+"/retry")
	q.takeOne("reminder", 1)
}

func unknownJobs(q *queue) {
	q.wantReason(404, "unknown-queue", "GET /v1/queues/$Q/jobs/$Q:0:0")
	q.create(`"filter":["type=mail"]`)
	filtered := q.enqueue("partition=0", "filtered")
	q.want(200, "POST /v1/topic/$Q/messages?partition=0", `{"value":1,"headers":[["type","mail"]]}`, "Content-Type", "application/vnd.skein.records+json")
	q.wantState("ready", "GET", "$Q:0:1")
	for _, id := range []string{filtered, "$Q:0:1:5", "$Q:0:2", "$Q:3:0", "other:0:0"} {
		q.wantReason(404, "unknown-job", "GET /v1/queues/$Q/jobs/"+id)
		q.wantReason(404, "unknown-job", "POST /v1/queues/$Q/jobs/"+id+"/cancel")
	}
	for _, request := range []string{
		"GET jobs/17", "GET jobs/$Q:0:-1", "GET jobs/$Q:0:1:x", "GET jobs?state=done", "GET jobs?limit=0", "GET jobs?after=x", "GET jobs?topic=other",
		"POST jobs/$Q:0:1/cancel?forse=true", "POST jobs/$Q:0:1/retry?delay=3651d", "POST jobs/$Q:0:1/retry?delay=-1s",
		"POST jobs/$Q:0:1/retry?deliverAt=1798268895", "POST purge?dry=true", "POST purge?topic=", "POST purge?topic=other",
		"POST purge?snapshot=x",
	} {
		q.want(400, strings.Replace(request, " ", " /v1/queues/$Q/", 1), "")
	}
	q.awaitCounts("backlog=1")
}

func purge(q *queue) {
	q.create(`"retryDelay":"1h"`)
	q.produce("partition=0", "running", "failed")
	jobs := q.take("lease=1h", "running", "failed")
	q.settle("nack", jobs[1])
	var backlog []string
	for i := range 1500 {
		backlog = append(backlog, fmt.Sprint("a", i))
	}
	q.produce("partition=0", backlog...)
	q.produce("partition=0&delay=1h", "reminder")
	q.produce("partition=2", "b1")

	var snapshot string
	wantCounts := func(query string, want topology.Purge) {
		q.Helper()
		got := nodetest.Decode[topology.Purge](q, q.want(200, "POST /v1/queues/$Q/purge?"+query, ""))
		snapshot, got.Snapshot = got.Snapshot, ""
		if got != want {
			q.Fatalf("purge?%s counted %+v, want %+v", query, got, want)
		}
	}
	wantCounts("dryRun=true", topology.Purge{Purged: 1501, Scheduled: 1, Retrying: 1, Running: 1})
	q.produce("partition=2", "b2")
	wantCounts("snapshot="+snapshot, topology.Purge{Purged: 1501, Scheduled: 1, Retrying: 1, Running: 1})
	q.settle("ack", q.takeOne("b2", 1))
	q.wantNone()
	wantCounts("retrying=true", topology.Purge{Purged: 1, Scheduled: 1, Running: 1})
	q.awaitCounts("backlog=1 leased=1 delayed=1 acked=1")
	wantCounts("scheduled=true", topology.Purge{Purged: 1, Running: 1})
	q.settle("ack", jobs[0])
	q.produce("", "later")
	q.takeOne("later", 1)
	nodetest.Await(q, "the total", func() bool { return q.status().Canceled == 1503 })
}
