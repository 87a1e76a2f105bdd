//go:build integration

package queues

import (
	"encoding/base64"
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

var scenarios = map[string]func(*queue){
	"job states": jobStates, "cancel and retry": cancelAndRetry, "unknown jobs": unknownJobs, "purge": purge,
	"tenants take turns": tenantsTakeTurns, "maxPerKey is removed": maxPerKeyIsRemoved,
	"turns in small responses": turnsInSmallResponses, "priorities after a resume": prioritiesAfterResume,
	"suspect": suspect, "large job": largeJob, "acks in a receive": acksInReceive, "postpone": postpone, "removal": removal,
	"forward seek": forwardSeek, "receipts in the body": receiptsInBody, "slips": slips,
	"ack": ack, "record encoding": recordEncoding, "expiry": expiry, "extend": extend, "backoff": backoff,
	"dead letters": deadLetters, "expired deliveries": expiredDeliveries, "partly lost": partlyLost, "long poll": longPoll,
	"maxLeased": maxLeased, "key order": keyOrder, "key order and failures": keyOrderAndFailures, "delays": delays,
	"delayed key": delayedKey, "filter": filter, "definitions": definitions, "topics": topics, "transaction": transaction,
	"competing transactions": competingTransactions, "invalid input": invalidInput, "invalid delays": invalidDelays,
	"no stall": noStall, "due times": dueTimes, "Work": work, "Work loses a lease": workLosesLease, "Work stops": workStops,
	"Work extends": workExtends, "Work waits for its topic": workWaitsForTopic, "exact bytes": exactBytes,
	"Kafka transactions": kafkaTransactions, "Kafka delay": kafkaDelay, "deleted records": deletedRecords,
	"maxPerKey": maxPerKey, "maxPerKey is added": maxPerKeyIsAdded, "maxPerKey and dead letters": maxPerKeyAndDeadLetters,
	"slow rate": slowRate, "rate keeps priorities": rateKeepsPriorities, "rate for all readers": rateForAllReaders,
	"priorities": priorities, "priorities while waiting": prioritiesWhileWaiting, "late priority": latePriority,
	"removed priority": removedPriority, "Work with priorities": workWithPriorities, "paused while waiting": pausedWhileWaiting,
	"delay headers": delayHeaders, "counts without a worker": countsWithoutAWorker, "redelivery markers": redeliveryMarkers,
	"wait for an outcome": waitForOutcome, "wait for a removal": waitForRemoval, "wait for a successor": waitForSuccessor,
	"wait for an unfinished job": waitForUnfinishedJob, "many callers wait": manyCallersWait, "workers extend together": workersExtendTogether,
}

func TestQueuesOnOneBroker(t *testing.T) {
	runScenarios(t, 1, scenarios)
}

func TestQueuesOnThreeBrokers(t *testing.T) {
	integration.Simulation(t)
	runScenarios(t, 3, scenarios)
}

func ack(q *queue) {
	q.produce("partition=1", "a1", "a2", "a3")
	first := q.receive("wait=30s&lease=1h")
	if len(first) != 1 {
		q.Fatalf("received %+v, want one record by default", first)
	}
	if j := first[0]; j.Topic != q.name || j.Partition != 1 || j.Offset != 0 || j.Deliveries != 1 || j.Key != "a" || j.Value != "a1" || j.Timestamp == 0 {
		q.Fatalf("received %+v", j)
	}
	rest := q.take("lease=1h", "a2", "a3")
	q.wantNone()
	q.awaitCounts("backlog=3 leased=3")
	q.want(204, "POST /v1/queues/$Q/ack?"+receipts(rest...), "")
	q.awaitCounts("backlog=1 leased=1 acked=2")
	for _, body := range []string{`{"receipts":["%s"]}`, `{"receipt":"%s"}`, "receipt=%s"} { // repeating is harmless
		q.want(204, "POST /v1/queues/$Q/ack", fmt.Sprintf(body, first[0].Receipt))
	}
	q.awaitCounts("acked=3")
	q.wantNone()
	q.want(400, "POST /v1/queues/$Q-other/receive?topic=$Q", "")
	q.want(201, "PUT /v1/queues/$Q-other", `{"from":"earliest"}`)
	if r := q.want(200, "POST /v1/queues/$Q-other/receive", `{"topic":"$Q","wait":"30s","maxRecords":1,"lease":null}`); !strings.Contains(r.Body, `"a1"`) {
		q.Errorf("another queue received %s", r.Body)
	}
}

func recordEncoding(q *queue) {
	const record = `"key":{"$base64":"/w=="},"headers":[["h",null]],"value":"plain text","text":true}`
	const records = "application/vnd.skein.records+json"
	q.want(200, "POST /v1/topic/$Q/messages", "{"+record, "Content-Type", records)
	for range 2 { // the response can be produced again
		r := q.want(200, "POST /v1/queues/$Q/receive?topic=$Q&wait=30s&lease=1h&decode=true", "")
		if !strings.HasPrefix(r.Body, `[{"receipt":"`) || !strings.HasSuffix(r.Body, record+"]\n") || r.Header.Get("Content-Type") != "application/json" {
			q.Fatalf("received %s %v", r.Body, r.Header)
		}
		q.want(200, "POST /v1/topic/$Q/messages", r.Body, "Content-Type", records)
	}
}

// A receipt works until its record is leased again, even after the deadline (Q2).
func expiry(q *queue) {
	q.produce("partition=0", "a1", "a2")
	began := time.Now()
	old := q.take("lease=1s", "a1", "a2")
	nodetest.Await(q, "both leases to end", func() bool { return q.status().Leased == 0 })
	if took := time.Since(began); took < time.Second-time.Millisecond {
		q.Errorf("the leases ended after %v", took)
	}
	q.settle("ack", old[1])
	again := q.takeOne("a1", 2)
	q.wantLost(old[0])
	q.settle("ack", again)
	q.awaitCounts("acked=2")
}

func extend(q *queue) {
	q.produce("", "a1")
	j := q.takeOne("a1", 1)
	q.settle("extend?lease=12h", j)
	if e := q.entries("state=leased"); len(e) != 1 || time.Until(e[0].Due) < 11*time.Hour || e[0].Deliveries != 1 {
		q.Fatalf("entries are %+v", e)
	}
	q.settle("extend?lease=1s", j) // it counts from now, so it can also shorten the lease
	q.takeOne("a1", 2)
}

func backoff(q *queue) {
	q.create(`"retryDelay":"1h","retryDelayMax":"3h","maxDeliveries":0`)
	for i, want := range []time.Duration{time.Hour, 2 * time.Hour, 3 * time.Hour} {
		value := fmt.Sprint("a", i)
		q.produce("", value)
		for n := range i {
			q.settle("nack?delay=0s", q.takeOne(value, n+1))
		}
		j := q.takeOne(value, i+1)
		q.settle("nack?reason=disk+full", j)
		q.settle("nack?reason=disk+full", j)
		list := q.entries("state=waiting")
		e := list[slices.IndexFunc(list, func(e topology.QueueEntry) bool { return int64(e.Offset) == j.Offset })]
		if wait := time.Until(e.Due); wait > want+time.Second || wait < want-10*time.Minute || e.Reason != "disk full" || e.Deliveries != i+1 {
			q.Errorf("after %d deliveries the entry is %+v, want a wait of %v", i+1, e, want)
		}
	}
	q.awaitCounts("delayed=3")
	q.wantNone()
	if list := q.entries("limit=2"); len(list) != 2 || list[0].Offset != 0 {
		q.Errorf("the oldest two entries are %+v", list)
	}
}

func deadLetters(q *queue) {
	q.create(`"maxDeliveries":2,"retryDelay":"1ms"`)
	q.produce("", "a1")
	q.settle("nack?reason=first", q.takeOne("a1", 1))
	q.settle("nack?reason=second", q.takeOne("a1", 2))
	q.produce("", "b1")
	q.want(204, "POST /v1/queues/$Q/nack", `{"receipts":["`+q.takeOne("b1", 1).Receipt+`"],"dead":true,"reason":"corrupt"}`)
	for i, j := range q.letters().take("", "a1", "b1") {
		if want := []string{"second", "corrupt"}[i]; j.header("skein-dlq-reason") != want || j.header("skein-dlq-group") != q.name || j.Key != j.Value[:1] {
			q.Errorf("letter %+v, want the reason %q", j, want)
		}
	}
	q.awaitCounts("dead=2")
	q.wantNone()

	q.want(200, "PATCH /v1/queues/$Q", `{"deadLetterTopic":""}`)
	q.produce("", "c1")
	q.settle("nack?dead=true", q.takeOne("c1", 1))
	q.awaitCounts("dead=3")
	q.letters().wantNone()
}

// After three crashes a record is alone in its response, and only then does a crash kill it (Q5).
func expiredDeliveries(q *queue) {
	q.create(`"maxDeliveries":2`)
	q.produce("partition=0", "a1", "a2")
	for range 3 {
		q.take("lease=1s", "a1", "a2")
		nodetest.Await(q, "both leases to end", func() bool { return q.status().Leased == 0 })
	}
	poison := q.receive("wait=30s&maxRecords=10&lease=1s")
	if len(poison) != 1 || poison[0].Value != "a1" {
		q.Fatalf("received %+v, want only a1", poison)
	}
	q.settle("ack", q.takeOne("a2", 2))
	q.letters().take("", "a1")
	q.awaitCounts("acked=1 dead=1")
}

func partlyLost(q *queue) {
	for p := range 3 {
		q.produce(fmt.Sprint("partition=", p), fmt.Sprint("a", p))
	}
	jobs := q.take("lease=1h", "a0", "a1", "a2")
	q.settle("nack?delay=0s", jobs[1])
	q.takeOne("a1", 2)
	r := q.want(200, "POST /v1/queues/$Q/ack?"+receipts(jobs...), "")
	if lost := nodetest.Decode[struct{ Lost []string }](q, r).Lost; !slices.Equal(lost, []string{jobs[1].Receipt}) {
		q.Errorf("lost %q, want %q", lost, jobs[1].Receipt)
	}
	q.awaitCounts("backlog=1 leased=1 acked=2")
}

// More workers than partitions each get one job.
func longPoll(q *queue) {
	q.create(`"lease":"1h"`)
	values := []string{"a1", "a2", "a3", "a4", "a5", "a6", "a7", "a8"}
	got := make([]string, len(values))
	var workers sync.WaitGroup
	for i := range values {
		workers.Go(func() {
			for _, j := range q.receive("wait=30s") {
				got[i] += j.Value
			}
		})
	}
	nodetest.Await(q, "a worker to ask", func() bool { return !q.status().Partitions[0].LastReceive.IsZero() })
	q.produce("partition=0", values...)
	workers.Wait()
	if slices.Sort(got); !slices.Equal(got, values) {
		q.Errorf("the workers received %q", got)
	}
}

func maxLeased(q *queue) {
	q.create(`"maxLeased":2,"lease":"1h","paused":true`)
	q.produce("partition=0", "a1", "a2", "a3")
	q.wantNone()
	q.want(200, "PATCH /v1/queues/$Q", `{"paused":false}`)
	jobs := q.take("", "a1", "a2")
	q.wantNone()
	if limit := q.status().Partitions[0].Limit; limit != "maxLeased" {
		q.Errorf("the limit is %q", limit)
	}
	q.settle("ack", jobs[1])
	q.takeOne("a3", 1)
}

func keyOrder(q *queue) {
	q.create(`"ordering":"key","lease":"1h"`)
	q.produce("partition=0", "a1", "a2", "b1", "1", "2", "a3", "b2") // 1 and 2 have no key
	jobs := q.take("", "a1", "b1", "1", "2")
	q.wantNone()
	q.settle("ack", jobs[1])
	q.takeOne("b2", 1)
	q.wantNone()
	q.settle("ack", jobs[0])
	a2 := q.takeOne("a2", 1)
	q.settle("ack", jobs[0]) // a repeated ack must not settle the successor
	q.wantNone()
	q.settle("ack", a2)
	q.takeOne("a3", 1)
	q.awaitCounts("backlog=4 leased=4 acked=3")
}

func keyOrderAndFailures(q *queue) {
	q.create(`"ordering":"key"`)
	q.produce("", "a1", "a2", "a3")
	q.settle("nack?delay=50ms", q.takeOne("a1", 1))
	q.settle("nack?dead=true", q.takeOne("a1", 2))
	q.settle("nack?delay=1h", q.takeOne("a2", 1))
	q.wantNone()
	q.letters().take("", "a1")
}

func delays(q *queue) {
	due := time.Now().Add(300 * time.Millisecond)
	q.produce("partition=0&delay=1h", "far1")
	q.produce("partition=0&delay=300ms", "a1")
	q.produce(fmt.Sprint("partition=0&deliverAt=", due.Add(time.Millisecond).UnixMilli()), "a2")
	q.produce("partition=0&deliverAt="+due.In(time.FixedZone("", 3600)).Format(time.RFC3339Nano), "a3")
	q.want(200, "POST /v1/transactions", `{"topic":"$Q","value":"a4","headers":{"skein-delay":"300ms"}}`)
	for range 4 {
		jobs := q.receive("wait=30s&lease=1h")
		if len(jobs) != 1 || time.Until(due) > time.Millisecond {
			q.Fatalf("received %+v, %v before it was due", jobs, time.Until(due))
		}
		if j := jobs[0]; j.Value == "a1" && j.header("skein-delay") != "300ms" || j.Value == "a3" && len(j.header("skein-deliver-at")) != 13 {
			q.Errorf("received %+v", j)
		}
	}
	q.want(400, "POST /v1/topic/$Q/messages", `"b0"`, "Skein-Header", "skein-delay=soon")
	q.want(200, "POST /v1/topic/$Q/messages", `"b1"`, "Skein-Header", "skein-delay=-1s")
	q.produce("deliverAt=2020-01-01", "b2")
	q.take("lease=1h", "b1", "b2")
	q.awaitCounts("backlog=6 leased=6 delayed=1")

	q.want(201, "PUT /v1/queues/$Q-now", `{"from":"earliest","topics":["$Q"],"delays":false}`)
	nodetest.Await(q, "a queue without delays to get the record", func() bool {
		return strings.Contains(q.do("POST /v1/queues/$Q-now/receive?topic=$Q&wait=1s&maxRecords=10", "").Body, "far1")
	})

	// The parameter also delays a record that is sent on with an earlier delay.
	q.want(200, "POST /v1/topic/$Q/messages?delay=1h", `{"value":"c1","headers":{"skein-delay":"1ms","skein-deliver-at":"1700000000000"}}`,
		"Content-Type", "application/vnd.skein.records+json")
	q.awaitCounts("backlog=6 leased=6 delayed=2")
}

func delayedKey(q *queue) {
	q.create(`"ordering":"key"`)
	q.produce("partition=0&delay=1h", "a1")
	q.produce("partition=0", "a2", "b1")
	b1 := q.takeOne("b1", 1)
	due := time.Now().Add(200 * time.Millisecond)
	q.produce("partition=0&delay=200ms", "b2")
	q.wantNone()
	q.settle("ack", b1)
	if q.takeOne("b2", 1); time.Until(due) > time.Millisecond {
		q.Errorf("a successor came %v early", time.Until(due))
	}
}

func filter(q *queue) {
	q.create(`"filter":["type=image","urgent"]`)
	for i, headers := range []string{`{}`, `{"type":"image"}`, `{"type":"video","urgent":""}`, `{"type":"image","urgent":"1"}`, `{"urgent":"1"}`} {
		q.want(200, "POST /v1/transactions", fmt.Sprintf(`{"topic":"$Q","partition":0,"value":"a%d","headers":%s}`, i, headers))
	}
	q.settle("ack", q.takeOne("a3", 1))
	q.wantNone()
	nodetest.Await(q, "an empty backlog", func() bool { return q.status().Backlog == 0 })
}

func definitions(q *queue) {
	for _, request := range []string{"GET /v1/queues/$Q", "GET /v1/queues/$Q/records", "PATCH /v1/queues/$Q", "DELETE /v1/queues/$Q"} {
		if r := q.want(404, request, "{}"); !strings.Contains(r.Body, "unknown queue") || r.Header.Get("Skein-Reason") != "unknown-queue" {
			q.Errorf("%s: %s", request, r.Body)
		}
	}
	q.produce("", "old1")
	q.create(`"from":"latest","maxDeliveries":7`)
	q.want(200, "PUT /v1/queues/$Q", `{"topics":["$Q"],"from":"latest","maxDeliveries":7}`)
	q.want(409, "PUT /v1/queues/$Q", `{"topics":["$Q"],"from":"latest","maxDeliveries":8}`)
	for _, fixed := range []string{`{"delays":false}`, `{"filter":["a"]}`} {
		q.want(409, "PATCH /v1/queues/$Q", fixed)
	}
	changed := nodetest.Decode[topology.Queue](q, q.want(200, "PATCH /v1/queues/$Q", `{"maxDeliveries":null,"lease":"2m"}`))
	if changed.MaxDeliveries != 30 || changed.Lease.String() != "2m" || changed.From != "latest" || changed.DeadLetterTopic != "dlq."+q.name {
		q.Errorf("the queue is %+v", changed)
	}
	q.produce("", "new1")
	old := q.takeOne("new1", 1)
	q.wantNone()
	list := nodetest.Decode[struct{ Queues []topology.QueueStatus }](q, q.want(200, "GET /v1/queues", "")).Queues
	if !slices.ContainsFunc(list, func(s topology.QueueStatus) bool { return s.Name == q.name && s.Leased == 1 }) {
		q.Errorf("the list is %+v", list)
	}
	q.want(409, "PUT /v1/consumer/register?consumerId=$Q&group=$Q&topic=$Q", "")

	q.want(204, "DELETE /v1/queues/$Q", "")
	q.want(404, "GET /v1/queues/$Q", "")
	q.want(400, receivePath+"lease=1h", "") // the deleted queue has finished a job
	q.want(201, "PUT /v1/queues/$Q", `{"topics":["$Q"],"from":"earliest"}`)
	q.take("lease=1h", "old1", "new1")
	q.wantLost(old)
	if s := q.status(); s.ID == changed.ID || s.Lease.String() != "30s" {
		q.Errorf("the new queue is %+v", s.Queue)
	}
}

func topics(q *queue) {
	q.want(404, "POST /v1/queues/$Q/receive?topic=$Q-missing", "")
	q.want(404, "PUT /v1/queues/$Q", `{"topics":["$Q-missing"]}`)
	q.want(404, "GET /v1/queues/$Q", "")
	q.create(`"from":"latest"`)
	q.want(200, "PATCH /v1/topics/$Q", `{"partitions":6}`)
	q.produce("partition=5", "a1") // an added partition starts at its beginning (Q8)
	q.takeOne("a1", 1)

	other := q.another(1)
	q.want(204, "POST /v1/queues/$Q/receive?topic="+other.name, "")
	other.produce("", "b1")
	q.wantNone()
	q.awaitCounts("backlog=2 leased=1")
	q.want(200, "PATCH /v1/queues/$Q", `{"topics":["`+other.name+`"]}`)
	q.awaitCounts("backlog=1")
	other.want(204, "DELETE /v1/topics/$Q", "")
	q.awaitCounts("")
}

func transaction(q *queue) {
	q.create(`"ordering":"key"`)
	out := q.another(1)
	result := func(value string) string { return fmt.Sprintf(`{"topic":%q,"value":%q}`, out.name, value) }
	q.produce("partition=0", "a1", "a2")
	q.produce("partition=1", "b1")
	jobs := q.take("lease=1h", "a1", "b1")
	q.settle("nack?delay=0s", jobs[1])
	b1 := q.takeOne("b1", 2)

	q.want(409, "POST /v1/transactions?queue=$Q&"+receipts(jobs...), result("never"))
	q.settle("nack?delay=0s", b1)
	if r := q.do("POST /v1/queues/$Q/nack?delay=0s", receipts(jobs[0])); r.Status != 204 && r.Status != 409 { // a released hold voids it (Q9)
		q.Fatalf("nack: %+v", r)
	}
	commit := "POST /v1/transactions?queue=$Q&" + receipts(q.take("lease=1h", "a1", "b1")...)
	q.want(200, commit, result("done"))
	if r := q.want(200, commit, result("done")); r.Header.Get("Skein-Duplicate") != "true" {
		q.Errorf("the repetition got %+v", r)
	}
	q.want(422, commit, result("other"))
	q.want(200, "POST /v1/transactions?queue=$Q&"+receipts(q.takeOne("a2", 1)), "")
	q.awaitCounts("acked=3")
	out.take("", "done")
	out.wantNone()
}

// A job that was acknowledged, in a transaction or not, gets no second output.
func competingTransactions(q *queue) {
	out := q.another(1)
	q.produce("", "a1", "a2")
	jobs := q.take("lease=1h", "a1", "a2")
	q.settle("ack", jobs[0])
	body := fmt.Sprintf(`{"topic":%q,"value":"done"}`, out.name)
	q.want(409, "POST /v1/transactions?queue=$Q&"+receipts(jobs[0]), body)
	statuses := make([]int, 4)
	var racing sync.WaitGroup
	for i := range statuses {
		racing.Go(func() {
			statuses[i] = q.do("POST /v1/transactions?queue=$Q&"+receipts(jobs[1]), body, "Idempotency-Key", fmt.Sprint(q.name, "-", i)).Status
		})
	}
	racing.Wait()
	if slices.Sort(statuses); !slices.Equal(statuses, []int{200, 409, 409, 409}) {
		q.Errorf("statuses are %v", statuses)
	}
	out.take("", "done")
	out.wantNone()
}

// rejects checks that each request, body and part of the detail gets 400.
func (q *queue) rejects(cases [][3]string) {
	q.Helper()
	for _, tc := range cases {
		if r := q.do(tc[0], tc[1]); r.Status != 400 || !strings.Contains(r.Body, tc[2]) {
			q.Errorf("%.120s %.120s: status %d, want 400 about %s: %s", tc[0], tc[1], r.Status, tc[2], r.Body)
		}
	}
}

func invalidInput(q *queue) {
	const receive, put = "POST /v1/queues/$Q/receive?topic=$Q&", "PUT /v1/queues/$Q"
	q.rejects([][3]string{
		{"POST /v1/queues/$Q/receive", "", "topic"},
		{"POST /v1/queues/$Q/receive?topic=a/b", "", "topic"},
		{"POST /v1/queues/$Q/receive?topic=__topics", "", "topic"},
		{"POST /v1/queues/a%00b/receive?topic=$Q", "", "queue"},
		{receive + "topic=other&topic=$Q", "", "twice"},
		{receive + "topic=2&topic=3&topic=4&topic=5&topic=6&topic=7&topic=8&topic=9", "", "1 to 8"},
		{receive + "topic=a/b", "", "topic"},
		{receive, `{"topics":"other"}`, "array"},
		{receive + "wait=1s&wait=2s", "", "takes one"},
		{receive + "lease=0", "", "lease"},
		{receive + "lease=", "", "lease"},
		{receive + "lease=30ms", "", "lease"},
		{receive + "lease=30000", "", "no unit"},
		{receive + "lease=13h", "", "lease"},
		{receive + "wait=-1s", "", "wait"},
		{receive + "maxRecords=0", "", "maxRecords"},
		{receive + "maxRecords=1001", "", "maxRecords"},
		{receive + "decode=maybe", "", "decode"},
		{receive + "ordering=key", "", "ordering"},
		{receive + "from=latest", "", "from"},
		{receive + "x=%zz", "", "query"},
		{receive, `{"visibilityTimeout":30}`, "visibilityTimeout"},
		{put + "?ordering=key", "", "takes none"},
		{put, "ordering=key", "JSON"},
		{put, `[]`, "JSON object"},
		{put, `{"topic":"$Q"}`, "topics"},
		{put, `{"topics":"$Q"}`, "topics"},
		{put, `{"topics":[""]}`, "topic"},
		{put, `{"ordering":"fifo"}`, "ordering"},
		{put, `{"maxDeliveries":-1}`, "maxDeliveries"},
		{put, `{"maxLeased":0}`, "maxLeased"},
		{put, `{"maxPerKey":257}`, "maxPerKey"},
		{put, `{"maxPerKey":2,"ordering":"key"}`, "maxPerKey"},
		{put, `{"maxRate":100}`, "maxRate"},
		{put, `{"maxRate":"100/week"}`, "maxRate"},
		{put, `{"lease":true}`, "lease"},
		{put, `{"from":"yesterday"}`, "from"},
		{put, `{"filter":[""]}`, "filter"},
		{put, `{"filter":["type!=image"]}`, "filter"},
		{put, `{"filter":["type=image","type=video"]}`, "filter"},
		{put, `{"deadLetterTopic":"a/b"}`, "a/b"},
	})
	q.want(404, "GET /v1/queues/$Q", "")
	if r := q.want(204, receive+"wait=20", ""); !strings.Contains(r.Header.Get("Skein-Warning"), "write 20s") {
		q.Errorf("a wait without a unit got %+v", r)
	}

	q.produce("", "a1")
	j := q.takeOne("a1", 1)
	at := func(verb string) string { return "POST /v1/queues/$Q/" + verb + "?" + receipts(j) + "&" }
	transact := "POST /v1/transactions?"
	q.rejects([][3]string{
		{"POST /v1/queues/$Q/ack", "", "receipt"},
		{"POST /v1/queues/$Q/ack", `{"receipts":[]}`, "receipt"},
		{"POST /v1/queues/$Q/ack", `{"receipts":[1]}`, "receipts"},
		{"POST /v1/queues/$Q/ack", j.Receipt, "body"},
		{at("ack") + "receipt=", "", "receipt"},
		{at("ack") + "receipt=null", "", "receipt"},
		{at("ack") + "receipt=" + j.Receipt[:len(j.Receipt)-2], "", "receipt"},
		{at("ack") + "receipt=" + base64.RawURLEncoding.EncodeToString(make([]byte, 200)), "", "receipt"},
		{at("ack"), strings.Repeat(receipts(j)+"&", 1000), "receipts"},
		{at("ack") + "dead=true", "", "dead"},
		{at("ack"), `{"delay":"1m"}`, "delay"},
		{at("ack"), `{"receipts":`, "JSON"},
		{at("nack") + "delay=soon", "", "delay"},
		{at("nack") + "delay=-1s", "", "delay"},
		{at("nack") + "delay=9999d", "", "delay"},
		{at("nack") + "delay=1s", `{"delay":"2s"}`, "delay"},
		{at("nack") + "dead=maybe", "", "dead"},
		{at("nack") + "dead=true&delay=1s", "", "delay"},
		{at("nack") + "reason=%ff", "", "reason"},
		{at("nack") + "reason=" + strings.Repeat("x", 1025), "", "reason"},
		{at("extend") + "lease=0s", "", "lease"},
		{at("extend") + "delay=1m", "", "delay"},
		{"GET /v1/queues/$Q/records?state=busy", "", "state"},
		{"GET /v1/queues/$Q/records?limit=0", "", "limit"},
		{"PATCH /v1/queues/$Q", "", "empty"},
		{"PATCH /v1/queues/$Q", `{"lease":"1m","maxLeased":-1}`, "maxLeased"},
		{"DELETE /v1/queues/$Q?topic=$Q", "", "takes none"},
		{"POST /v1/queues/$Q-other/ack", receipts(j), "receipt"},
		{transact + "queue=$Q-other&" + receipts(j), "", "receipt"},
		{transact + "queue=$Q", "", "receipt"},
		{transact + receipts(j), "", "queue"},
		{transact + "queue=&" + receipts(j), "", "queue"},
		{transact + "queue=$Q&receipt=", "", "receipt"},
		{transact + "queue=$Q&receipt=null", `{"topic":"$Q","value":1}`, "receipt"},
		{transact + "queue=$Q&consumerId=c&ack=1&" + receipts(j), "", "without consumerId"},
		{transact + "queue=$Q" + strings.Repeat("&"+receipts(j), 501), "", "500"},
		{transact + "queue=$Q&" + receipts(j), `{"topic":"$Q"}`, "value"},
	})
	q.awaitCounts("backlog=1 leased=1")
	if s := q.status(); s.Lease.String() != "30s" {
		q.Errorf("the queue is %+v", s.Queue)
	}
	q.settle("ack", j)
}

func invalidDelays(q *queue) {
	q.want(200, "PATCH /v1/topics/$Q", `{"config":{"retentionMs":3600000}}`)
	const produce = "POST /v1/topic/$Q/messages?"
	q.rejects([][3]string{
		{produce + "delay=", "1", "delay"},
		{produce + "delay=soon", "1", "delay"},
		{produce + "delay=-1s", "1", "delay"},
		{produce + "delay=1s&delay=2s", "1", "takes one"},
		{produce + "delay=1s&deliverAt=2030-01-01", "1", "once"},
		{produce + "deliverAt=", "1", "deliverAt"},
		{produce + "deliverAt=1h", "1", "deliverAt"},
		{produce + fmt.Sprint("deliverAt=", time.Now().Unix()+60), "1", "seconds"},
		{produce + "deliverAt=9999-01-01", "1", "retentionMs"},
		{"POST /v1/topic/$Q-new/messages?delay=9999d", "1", "retentionMs"},
		{"POST /v1/transactions?delay=1s", `{"topic":"$Q","value":1}`, "unknown query parameter"},
		{produce + "delay=30", "1", "no unit"},
	})
	q.want(404, "GET /v1/topics/$Q-new", "")
	nodetest.Await(q, "a delay beyond the new retention to be rejected", func() bool { return q.do(produce+"delay=2h", "1").Status == 400 })
	q.wantNone() // it creates the queue, for which retention waits
	q.want(200, produce+"delay=59m", "1", "Idempotency-Key", "once")
	if r := q.want(200, produce+"delay=59m", "1", "Idempotency-Key", "once"); r.Header.Get("Skein-Duplicate") != "true" {
		q.Errorf("the retry got %+v", r)
	}
}
