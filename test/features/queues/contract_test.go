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

const receivePath = "POST /v1/queues/$Q/receive?topic=$Q&"

// wantHeader checks that a header of r contains a text.
func (q *queue) wantHeader(r nodetest.Response, name, want string) {
	q.Helper()
	if got := strings.Join(r.Header.Values(name), "\n"); !strings.Contains(got, want) {
		q.Errorf("%s is %q, want %q", name, got, want)
	}
}

// receiveBesideTraffic returns the first response with a job of partition 0, while the others stay busy.
func (q *queue) receiveBesideTraffic(query string) nodetest.Response {
	q.Helper()
	for range 40 {
		q.produce("partition=1", "b1")
		q.produce("partition=2", "c1")
		r := q.want(200, receivePath+"wait=30s&lease=1h&maxRecords=100&"+query, "")
		if slices.ContainsFunc(nodetest.Decode[[]job](q, r), func(j job) bool { return j.Partition == 0 }) {
			return r
		}
	}
	q.Fatal("partition 0 is starved")
	return nodetest.Response{}
}

func suspect(q *queue) {
	q.create(`"maxDeliveries":2`)
	q.produce("partition=0", "a1")
	for range 3 {
		q.take("lease=1s", "a1")
		q.awaitCounts("backlog=1")
	}
	r := q.receiveBesideTraffic("")
	if r.Header.Get("Skein-At-Most-Once") != "" {
		q.Error("a queue with two deliveries claims to repeat no job")
	}
	q.wantHeader(r, "Skein-Suspect", "true")
	q.wantHeader(r, "Skein-Suspect-Ms", "2002") // twice the lease, which is rounded up
	jobs := nodetest.Decode[[]job](q, r)
	if len(jobs) != 1 {
		q.Fatalf("the suspect came with others: %+v", jobs)
	}
	q.settle("extend?started=false&lease=1s", jobs[0])
	nodetest.Await(q, "the reservation to end", func() bool { return q.status().Partitions[0].Leased == 0 })
	if j := nodetest.Decode[[]job](q, q.receiveBesideTraffic(""))[0]; j.Deliveries != 2 {
		q.Errorf("a delivery that was not started has counted: %+v", j)
	}
}

func largeJob(q *queue) {
	q.produce("partition=0", "a1", "a"+strings.Repeat("2", 5000))
	q.takeOne("a1", 1)
	q.receiveBesideTraffic("maxBytes=4096")
}

func acksInReceive(q *queue) {
	q.create(`"ordering":"key","lease":"1h"`)
	q.produce("partition=0", "a1", "a2")
	q.produce("partition=1", "b1")
	q.produce("partition=2", "c1")
	first := q.take("", "a1", "b1", "c1")
	q.settle("nack?delay=0s", first[1])
	retry := q.takeOne("b1", 2)

	r := q.want(200, receivePath, fmt.Sprintf(`{"acks":[%q,%q,%q]}`, first[0].Receipt, first[1].Receipt, first[2].Receipt))
	successor := nodetest.Decode[[]job](q, r)[0]
	if successor.Value != "a2" || r.Header.Get("Skein-Lost-Acks") != "1" || r.Header.Get("Skein-Lease-Ms") != "3600000" {
		q.Fatalf("received %+v with %v", successor, r.Header)
	}
	q.want(400, receivePath+"ack=nonsense&ack="+retry.Receipt, "")
	q.awaitCounts("backlog=2 leased=2 acked=2")

	began := time.Now()
	r = q.want(204, receivePath+"wait=30s&ack="+retry.Receipt+"&ack="+successor.Receipt, "")
	if time.Since(began) >= 30*time.Second || r.Header.Get("Skein-Lost-Acks")+r.Header.Get("Skein-Warning") != "" {
		q.Errorf("the response came after %v with %v", time.Since(began), r.Header)
	}
	q.awaitCounts("acked=4")
}

func postpone(q *queue) {
	q.create(`"maxDeliveries":1`)
	q.produce("", "a1")
	q.settle("nack?count=false", q.takeOne("a1", 1))
	r := q.want(200, receivePath+"wait=30s", "")
	q.wantHeader(r, "Skein-At-Most-Once", "true")
	q.settle("nack?count=false", nodetest.Decode[[]job](q, r)...)
	j := q.takeOne("a1", 1)
	q.want(400, "POST /v1/queues/$Q/nack?count=false&dead=true", receipts(j))
	q.settle("nack?count=false&delay=1h", j)
	q.awaitCounts("delayed=1")
}

func removal(q *queue) {
	q.produce("", "a1")
	q.wantHeader(q.want(404, receivePath+"create=false", ""), "Skein-Reason", "unknown-queue")
	q.wantHeader(q.want(404, "POST /v1/queues/$Q/receive?topic=missing", ""), "Skein-Reason", "unknown-topic")
	q.want(201, "PUT /v1/queues/$Q", `{"topics":[]}`)
	for _, remove := range []func(){
		func() { q.want(200, "PATCH /v1/queues/$Q", `{"topics":[]}`) },
		func() { q.want(204, "DELETE /v1/queues/$Q", "") },
	} {
		q.want(200, "PATCH /v1/queues/$Q", `{"topics":["$Q"],"from":"earliest"}`)
		// The queue starts over. A receive that waited would leave calls that whileReceiving takes for its own.
		var jobs []job
		nodetest.Await(q, "the job", func() bool {
			jobs = q.receive("lease=1h")
			return jobs != nil
		})
		q.settle("ack", jobs...)
		q.wantNone()
		r := q.whileReceiving(remove)
		if r.Status != 404 {
			q.Fatalf("the waiting receive got %d: %s", r.Status, r.Body)
		}
		q.wantHeader(r, "Skein-Reason", "unknown-queue")
		q.want(404, receivePath+"create=false", "")
		q.want(400, receivePath+"create=true", "") // it would run the finished job again
	}
	q.want(404, "GET /v1/queues/$Q", "")
}

// whileReceiving calls fn once a receive has reached every leader, and returns its response.
func (q *queue) whileReceiving(fn func()) nodetest.Response {
	began := time.Now()
	done := make(chan nodetest.Response, 1)
	go func() {
		defer close(done)
		done <- q.do(receivePath+"wait=30s", "")
	}()
	nodetest.Await(q, "the receive to wait", func() bool {
		for _, p := range q.status().Partitions {
			if p.LastReceive.Before(began) {
				return false
			}
		}
		return true
	})
	fn()
	return <-done
}

func forwardSeek(q *queue) {
	q.produce("partition=0", "a1", "a2", "a3", "a4")
	jobs := q.take("lease=1h", "a1", "a2", "a3", "a4")
	q.settle("nack?delay=1h", jobs[0], jobs[2])
	q.settle("ack", jobs[1], jobs[3])
	seek := func(target string) nodetest.Response {
		return q.want(200, "POST /v1/groups/$Q/seek", `{"topic":"$Q","partition":0,`+target+`}`)
	}
	q.wantHeader(seek(`"to":"latest","dryRun":true`), "Skein-Warning", "up to 2 waiting")
	q.wantHeader(seek(`"to":"earliest","dryRun":true`), "Skein-Warning", "runs again: up to 2")
	seek(`"to":"shift","shift":1`)
	q.awaitCounts("delayed=1 acked=2")
	q.wantNone()
	seek(`"to":"earliest"`)
	q.take("", "a1", "a2", "a3", "a4")
}

func receiptsInBody(q *queue) {
	const path, record = "POST /v1/transactions?queue=$Q&", `{"topic":"$Q","value":"b1"}`
	q.produce("", "a1")
	j := q.takeOne("a1", 1)
	for _, line := range []string{record, `{"receipts":[]}`, `{"receipts":["` + j.Receipt + `"],"value":["x"]}`} {
		q.want(400, path, line+"\n"+record)
	}
	if r := q.do(path, `{"receipts":["`+j.Receipt+`"]}`+"\n"+record); r.Status/100 != 2 {
		q.Fatalf("status %d: %s", r.Status, r.Body)
	}
	q.wantHeader(q.do(path+receipts(j), record), "Skein-Duplicate", "true")
	q.awaitCounts("backlog=1 acked=1")
}

func slips(q *queue) {
	r := q.want(204, receivePath, "")
	q.wantHeader(r, "Skein-Created", "queue")
	q.wantHeader(r, "Skein-Feature-Level", fmt.Sprint(topology.LatestLevel))
	r = q.want(204, "POST /v1/queues/$Q/receive?topic="+q.another(1).name, "")
	q.wantHeader(r, "Skein-Created", "subscription")
	q.wantHeader(r, "Skein-Warning", "added it")
	q.wantHeader(q.want(200, "PATCH /v1/queues/$Q", `{"deadLetterTopic":"none"}`), "Skein-Warning", "name of a topic")
	q.want(400, "POST /v1/topic/$Q/messages", "1", "Skein-Header-skein-delay", "10 minutes")
	const record = `{"topic":"$Q","value":1,"headers":[["skein-deliver-at","tomorrow"]]}`
	for _, path := range []string{"POST /v1/topic/$Q/messages", "POST /v1/transactions"} {
		q.want(400, path, record, "Content-Type", "application/vnd.skein.records+json")
	}
}
