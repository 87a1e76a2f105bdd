//go:build integration

package queues

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
)

func TestDeadLetters(t *testing.T) {
	integration.Simulation(t)
	scenarios := map[string]func(*queue){
		"list": listLetters, "retry and discard": retryAndDiscard, "jobs that die again": jobsThatDieAgain, "shared topic": sharedLetterTopic,
		"forged": forgedLetter, "old marker": oldMarker, "deleted record": deletedOriginal, "recreated topics": recreatedTopics,
		"unsubscribed": unsubscribedTopic, "invalid requests": invalidLetterRequests, "retry of one job": retryOfOneJob,
	}
	for name, run := range scenarios {
		scenarios[name] = func(q *queue) {
			q.want(201, "POST /v1/topics", `{"name":"dlq.$Q","partitions":2}`)
			q.create(`"lease":"1h"`)
			run(q)
		}
	}
	onOneAndThree(t, func(t *testing.T, size int) { runScenarios(t, size, scenarios) })
}

// kill dead-letters the jobs with these values, and waits for their letters.
func (q *queue) kill(reason string, values ...string) {
	q.Helper()
	want := len(q.openLetters("")) + len(values)
	q.settle("nack?dead=true&reason="+url.QueryEscape(reason), q.take("", values...)...)
	nodetest.Await(q, "the dead letters", func() bool { return len(q.openLetters("")) == want })
}

func (q *queue) openLetters(query string) (letters []apiclient.DeadLetter) {
	q.Helper()
	for after := ""; ; {
		page := nodetest.Decode[apiclient.DeadLetterPage](q, q.want(200, "GET /v1/queues/$Q/dead-letters?"+query+after, ""))
		letters = append(letters, page.Letters...)
		if page.Next == "" {
			return letters
		}
		after = "&after=" + page.Next
	}
}

// wantOpen checks the values of the selected letters, and returns the letters by value.
func (q *queue) wantOpen(query string, values ...string) map[string]apiclient.DeadLetter {
	q.Helper()
	letters := q.openLetters(query)
	byValue := map[string]apiclient.DeadLetter{}
	for _, l := range letters {
		byValue[strings.Trim(string(l.Value), `"`)] = l
	}
	if got := slices.Sorted(maps.Keys(byValue)); len(letters) != len(values) || !slices.Equal(got, values) {
		q.Fatalf("%d letters are open, with the values %q; want %q", len(letters), got, values)
	}
	return byValue
}

// resolve completes an action such as "retry?all=true", and checks its nonzero counts and skip reasons.
func (q *queue) resolve(action, want string) (sum core.DeadLetterResult) {
	q.Helper()
	for {
		sum.Add(nodetest.Decode[core.DeadLetterResult](q, q.want(200, "POST /v1/queues/$Q/dead-letters/"+action, "")))
		if sum.Next == "" {
			break
		}
		action, _, _ = strings.Cut(action, "&after=")
		action += "&after=" + sum.Next
	}
	all := fmt.Sprintf("retried=%d produced=%d finished=%d discarded=%d skipped=%d", sum.Retried, sum.Produced, sum.Finished, sum.Discarded, sum.Skipped)
	got := slices.DeleteFunc(strings.Fields(all), func(f string) bool { return strings.HasSuffix(f, "=0") })
	for _, l := range sum.SkippedLetters {
		got = append(got, string(l.Reason))
	}
	if strings.Join(got, " ") != want || sum.Matched != sum.Retried+sum.Produced+sum.Finished+sum.Discarded+sum.Skipped {
		q.Fatalf("%s: %+v, want %q", action, sum, want)
	}
	return sum
}

func listLetters(q *queue) {
	q.wantOpen("")
	q.produce("partition=1", "a1", "b1", "c1")
	q.kill("order 17: timeout after 2.5s\n  at pay (a.js:3)", "a1")
	q.kill("order 9: timeout after 31s", "b1")
	q.kill("corrupt", "c1")
	a := q.wantOpen("limit=1", "a1", "b1", "c1")["a1"]
	const group = "order *: timeout after *"
	if a.ID != fmt.Sprintf("%s:1:0:%d", q.name, a.Timestamp) || a.ErrorGroup != group || !strings.HasSuffix(a.Error, "(a.js:3)") ||
		!a.Verified || a.Deliveries != 1 || string(a.Key) != `"a"` || len(a.Headers) != 0 || a.DiedAt.UnixMilli() < a.Timestamp {
		q.Errorf("the letter is %+v", a)
	}
	q.wantOpen("error="+url.QueryEscape(group), "a1", "b1")
	q.wantOpen("error="+url.QueryEscape(a.Error), "a1", "b1")
	q.wantOpen("id="+a.ID+"&id=$Q:1:2&id=$Q:1:1:5", "a1", "c1")

	var counts core.DeadLetterCounts
	for after := ""; after == "" || counts.Next != ""; after = "after=" + counts.Next {
		counts.Add(nodetest.Decode[core.DeadLetterCounts](q, q.want(200, "GET /v1/queues/$Q/dead-letters/errors?"+after, "")))
	}
	if e := counts.Errors; counts.Total != 3 || len(e) != 2 || e[0].Error != group || e[0].Count != 2 || !e[0].FirstAt.Equal(a.DiedAt) {
		q.Errorf("the counts are %+v", counts)
	}
}

func retryAndDiscard(q *queue) {
	q.produce("partition=0", "a1", "b1", "c1", "d1", "e1")
	q.kill("timeout", "a1", "b1", "c1")
	q.kill("corrupt", "d1", "e1")
	q.resolve("retry?all=true&dryRun=true", "retried=5")
	q.resolve("discard?all=true&dryRun=true", "discarded=5")
	q.wantNone()
	letters := q.wantOpen("", "a1", "b1", "c1", "d1", "e1")

	q.resolve("retry?id="+letters["a1"].ID, "retried=1")
	q.resolve("retry?id="+letters["a1"].ID, "")
	q.settle("ack", q.takeOne("a1", 1))
	q.resolve("discard?error=corrupt", "discarded=2")
	q.wantOpen("", "b1", "c1")

	// This is the state after a retry that was interrupted before its markers.
	q.want(204, "POST /v1/groups/$Q/redeliver", `{"topic":"$Q","partition":0,"offset":1}`, "Content-Type", "application/json")
	q.settle("ack", q.takeOne("b1", 1))
	q.resolve("retry?all=true", "retried=1 finished=1")
	q.takeOne("c1", 1)
	q.wantNone()
	q.wantOpen("")
	if s := q.status(); s.Dead != 5 || s.Resolved != 5 {
		q.Errorf("the counts are %+v", s.QueueCounts)
	}
}

func jobsThatDieAgain(q *queue) {
	q.produce("partition=0", "a1")
	q.kill("first", "a1")
	start := q.resolve("retry?all=true&dryRun=true", "retried=1").Start
	q.produce("partition=0", "b1")
	q.kill("later", "b1")
	q.resolve("retry?all=true&after="+start, "retried=1")
	q.kill("again", "a1")
	q.resolve("retry?all=true&after="+start, "")
	q.wantOpen("", "a1", "b1")
}

func sharedLetterTopic(q *queue) {
	other, triage := q.another(1), q.another(1)
	triage.create(`"delays":false`) // such a queue decodes only the batches that may have markers
	q.want(200, "PATCH /v1/queues/$Q", `{"deadLetterTopic":"`+triage.name+`"}`)
	other.create(`"deadLetterTopic":"` + triage.name + `"`)
	q.produce("", "a1", "b1")
	other.produce("", "c1")
	q.kill("bad", "a1", "b1")
	other.kill("bad", "c1")
	q.resolve("retry?all=true", "retried=2")
	other.wantOpen("", "c1")
	other.wantNone()
	triage.take("", "a1", "b1", "c1")
	triage.wantNone()

	other.want(200, "PATCH /v1/queues/$Q", `{"deadLetterTopic":""}`)
	other.wantOpen("")
	other.resolve("retry?all=true", "")
	other.resolve("retry?all=true&deadLetterTopic="+triage.name, "retried=1")
}

func forgedLetter(q *queue) {
	q.produce("partition=0", "a1")
	q.kill("bad", "a1")
	q.resolve("discard?all=true", "discarded=1")
	copied := q.want(200, "POST /v1/queues/$Q-reader/receive?topic=dlq.$Q&wait=30s", "").Body
	q.want(200, "POST /v1/topic/dlq.$Q/messages", copied, "Content-Type", recordsType)
	if l := q.wantOpen("", "a1")["a1"]; l.Verified {
		q.Errorf("the copy is %+v", l)
	}
	q.resolve("retry?all=true&produce=true", "skipped=1 unverified")
	q.wantNone()
	q.resolve("discard?all=true", "discarded=1")
}

func oldMarker(q *queue) {
	q.produce("", "a1")
	q.kill("bad", "a1")
	at := q.wantOpen("", "a1")["a1"].Letter
	mark := func(group string) {
		marker := fmt.Sprintf(`{"value":null,"headers":[["skein-dlq-group",%q],["skein-dlq-sent-back","%d"]]}`, group, at.Offset)
		q.want(200, fmt.Sprint("POST /v1/topic/dlq.$Q/messages?partition=", at.Partition), marker, "Content-Type", recordsType)
	}
	mark("another")
	q.wantOpen("", "a1")
	mark(q.name)
	q.wantOpen("")
}

func (q *queue) deleteRecords(topic string, partition int32, before int64) {
	var offsets kadm.Offsets
	offsets.AddOffset(topic, partition, before, -1)
	deleted, err := kadm.NewClient(q.kafka()).DeleteRecords(q.Context(), offsets)
	must(q, err)
	must(q, deleted.Error())
}

func deletedOriginal(q *queue) {
	q.produce("partition=0", "a1", "b1")
	q.kill("bad", "a1", "b1")
	q.deleteRecords(q.name, 0, 1)
	q.resolve("retry?all=true&dryRun=true", "retried=1 produced=1")
	q.wantNone()
	q.resolve("retry?id="+q.wantOpen("", "a1", "b1")["b1"].ID, "retried=1")
	q.takeOne("b1", 1)
	q.resolve("retry?all=true", "produced=1")
	if j := q.takeOne("a1", 1); j.Key != "a" || len(j.Headers) != 0 {
		q.Errorf("the copy is %+v", j)
	}

	q.produce("", "c1")
	q.kill("bad", "c1")
	at := q.wantOpen("", "c1")["c1"].Letter
	q.deleteRecords("dlq."+q.name, int32(at.Partition), int64(at.Offset)+1)
	q.wantOpen("")
}

func recreatedTopics(q *queue) {
	q.produce("partition=0&timestamp=1798268895947", "a1")
	q.kill("bad", "a1")
	q.want(204, "DELETE /v1/topics/$Q", "")
	q.want(201, "POST /v1/topics", `{"name":"$Q","partitions":1}`)
	q.produce("partition=0&timestamp=1798268895947", "b1") // it has the dead job's id
	q.settle("ack", q.takeOne("b1", 1))
	start := q.resolve("retry?all=true&dryRun=true", "produced=1").Start
	q.resolve("retry?all=true", "produced=1")
	q.settle("ack", q.takeOne("a1", 1))
	q.wantNone()

	q.want(204, "DELETE /v1/topics/dlq.$Q", "")
	nodetest.Await(q, "every broker to reject the cursor", func() bool {
		return !slices.ContainsFunc(q.c.URLs(), func(string) bool {
			return q.do("POST /v1/queues/$Q/dead-letters/discard?all=true&after="+start, "").Status != 409
		})
	})
}

func unsubscribedTopic(q *queue) {
	q.produce("", "a1")
	q.kill("bad", "a1")
	q.want(200, "PATCH /v1/queues/$Q", `{"topics":[]}`)
	q.resolve("retry?all=true&produce=true", "skipped=1 unsubscribed")
}

func invalidLetterRequests(q *queue) {
	q.produce("", "a1", "a2")
	q.kill("bad", "a1", "a2")
	const path = " /v1/queues/$Q/dead-letters"
	listCursor := nodetest.Decode[apiclient.DeadLetterPage](q, q.want(200, "GET"+path+"?limit=1", "")).Next
	for _, c := range []struct{ request, body, want string }{
		{"POST" + path + "/retry", "", "all=true"},
		{"POST" + path + "/discard?all=false", "", "all=true"},
		{"POST" + path + "/discard?all=true&error=other", "", "all=true"},
		{"POST" + path + "/discard?all=true&preview=true", "", "preview"},
		{"POST" + path + "/discard?all=true&produce=true", "", "produce"},
		{"POST" + path + "/discard?error=", "", "empty"},
		{"POST" + path + "/discard", `{"ids":[],"error":"bad"}`, "empty"},
		{"POST" + path + "/discard", strings.Repeat("id=a:0:0&", 1001), "1000"},
		{"POST" + path + "/discard?all=true&after=" + listCursor, "", "continues a list"},
		{"GET" + path + "?id=17", "", "TOPIC:PARTITION"},
		{"GET" + path + "?limit=1001", "", "1000"},
		{"GET" + path + "?after=x", "", "cursor"},
		{"GET" + path + "/errors?deadLetterTopic=@queues", "", "@queues"},
	} {
		if r := q.want(400, c.request, c.body); !strings.Contains(r.Body, c.want) {
			q.Errorf("%s: %s, want %q", c.request, r.Body, c.want)
		}
	}
	q.want(404, "GET /v1/queues/$Q-missing/dead-letters", "")
	q.wantOpen("", "a1", "a2")
}

func retryOfOneJob(q *queue) {
	q.produce("partition=0", "a1", "b1")
	q.kill("timeout", "a1", "b1")
	letters := q.wantOpen("", "a1", "b1")
	q.want(400, "POST /v1/queues/$Q/jobs/"+letters["a1"].ID+"/retry?delay=3651d", "")
	q.wantOpen("", "a1", "b1")

	q.want(200, "POST /v1/queues/$Q/jobs/"+letters["a1"].ID+"/retry", "")
	q.wantOpen("", "b1")
	q.kill("again", "a1")
	q.wantOpen("error=again", "a1")

	q.want(200, "POST /v1/queues/$Q/jobs/$Q:0:0/retry?delay=1h", "")
	q.resolve("retry?all=true", "retried=1")
	if s := q.status(); s.Dead != 3 || s.Resolved != 3 {
		q.Errorf("the counts are %+v", s.QueueCounts)
	}
}
