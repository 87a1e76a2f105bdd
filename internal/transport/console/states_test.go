//go:build integration

package console_test

import (
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/console"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"github.com/twmb/franz-go/pkg/kgo"
)

// lacks checks that a page has one text and not another.
func (v *visitor) lacks(path, text, unwanted string) {
	v.t.Helper()
	if page := v.want("GET "+path, 200, text); strings.Contains(page, unwanted) {
		v.t.Errorf("%s has %q: %s", path, unwanted, visibleText(page))
	}
}

func TestFailingRedeliveryIsNotHealthy(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 1)
		api, v := c.API(t), visitAt(t, c, 0)
		api.Want(201, "POST /v1/topics", `{"name":"t","partitions":1}`)
		addNumbers(v, 0, 4)
		api.Want(200, "POST /v1/groups/g/seek", `{"topic":"t","to":"offset","offset":3}`)
		api.Do("PUT /v1/consumer/register?topic=t&consumerId=m&group=g", "")
		v.want("POST /ui/group/skip?group=g topic=t&partition=0&offset=3&do=dead-letter&confirmed=", 200, "")
		time.Sleep(15 * time.Second)
		v.want("GET /ui/groups", 200, "1 dead letter<")
		v.want("POST /ui/group/dead-letters?group=g do=retry-all&confirmed=", 200, "")
		v.lacks("/ui/groups", "Healthy", "1 dead")

		const report = `{"blocked":[{"topic":"t","partition":0,"offset":3,"attempts":121,"elapsedMs":60000,"error":"no card"}]}`
		for range 10 {
			api.Want(204, "POST /v1/consumer/heartbeat?consumerId=m", report)
			v.lacks("/ui/group?group=g", "no card", "Healthy")
			time.Sleep(3 * time.Second)
		}
		v.lacks("/ui/groups", "Warning", "Healthy")
		v.want("GET /ui/", 200, "a record keeps failing")
		v.want("GET /v1/groups/g/lag", 200, `"status":"WARN"`)

		v.want("POST /ui/group/skip?group=g topic=t&partition=0&offset=3&do=skip&confirmed=", 200, "")
		v.want("GET /v1/groups/g/lag", 200, `"status":"OK"`)
	})
}

func TestKafkaGroupThatLeftWithoutACommitHasNoLagOfZero(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 1)
		v := visitAt(t, c, 0)
		c.API(t).Want(201, "POST /v1/topics", `{"name":"t","partitions":1}`)
		addNumbers(v, 0, 5)
		member := c.Kafka(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit())
		member.PollFetches(t.Context())
		member.Close()
		for _, path := range []string{"/ui/groups", "/ui/group?group=g"} {
			v.lacks(path, "Unknown", "No data")
			if lag := exactFigures(v.want("GET "+path, 200, ""))["Lag"]; lag != nil {
				t.Errorf("%s states the lag %q", path, lag)
			}
		}
		v.want("GET /v1/groups", 200, `"lagUnknown":true`)
		v.want("GET /v1/groups/g/lag", 200, `"status":"UNKNOWN"`)
	})
}

func TestDroppedJobsAreNotHealthy(t *testing.T) {
	t.Parallel()
	b, v := startQueue(t, 3)
	b.Do("PATCH /v1/queues/q", `{"deadLetterTopic":""}`, nil)
	work(t, b, 1, "nack?dead=true&reason=broken")
	work(t, b, 2, "ack?")
	v.lacks("/ui/queue?queue=q", "are dropped because the queue has no dead-letter topic", "Healthy")
	v.want("GET /v1/groups/q/lag", 200, `"status":"WARN"`)
}

func TestPausedQueueHasOneName(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t, "--lag-refresh=100ms")
	b.Create("t", 1)
	b.Do("PUT /v1/queues/q", `{"topics":["t"],"paused":true}`, nil)
	v := visit(t, b)
	addNumbers(v, 0, 1)
	v.await("/ui/", "the queue is paused")
	for _, path := range []string{"/ui/", "/ui/queues", "/ui/queue?queue=q", "/ui/topic/readers?topic=t"} {
		v.lacks(path, "Paused", "Stopped")
	}
}

func TestClosedLettersAreNotCounted(t *testing.T) {
	t.Parallel()
	b, v := startQueue(t, 3)
	work(t, b, 2, "nack?dead=true&reason=broken")
	work(t, b, 1, "nack?reason=busy")
	v.await("/ui/queues", `data-label="Dead letters">2`)
	v.want("GET /ui/queue/jobs?queue=q", 200, `Waiting</span> <span class="tag warn">retrying<`)
	v.want(v.review("/ui/queue/dead-letters?queue=q", "do=discard&selected=t:0:0", ""), 200, "")
	v.want("GET /ui/queues", 200, `data-label="Dead letters">1`)
	const tag = `<span class="tag">discarded<`
	if page := v.want("GET /ui/queue/jobs?queue=q&state=dead", 200, "job-1"); strings.Count(page, tag) != 1 {
		t.Errorf("want one of two dead jobs marked as discarded: %s", visibleText(page))
	}
	v.want("GET /ui/queue/job?queue=q&id=t:0:0", 200, tag)
}

func TestReplacedJobKeepsItsErrorAndLeadsToItsSuccessor(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 1)
	b.Do("PUT /v1/queues/q", `{"topics":["t"],"ordering":"latest","retryDelay":"1h"}`, nil)
	job := func(key, value string) client.Record { return client.Record{Key: []byte(key), Value: []byte(value)} }
	b.Add("t", 0, job("k", "job-0"))
	work(t, b, 1, "nack?reason=timeout&location="+url.QueryEscape("index.py:7"))
	b.Add("t", 0, job("other", "job-1"), job("k", "job-2"))

	v := visit(t, b)
	const page = "/ui/queue/job?queue=q&id=t:0:0"
	v.await(page, ">Replaced<")
	v.want("GET "+page, 200, `<pre class="failure">timeout<`)
	v.want("GET /ui/queue/jobs?queue=q&state=all", 200, `<p class="failure">timeout<`)
	v.want("GET /v1/queues/q/jobs/t:0:0", 200, `"location":"index.py:7"`)
	links, _ := v.collect(page, `href="([^"]*)">Show its successors`)
	if len(links) != 1 {
		t.Fatalf("got the links %q, want one", links)
	}
	if got, _ := v.collect(links[0], `</span> job-(\d+)<`); !slices.Equal(got, []string{"2"}) {
		t.Errorf("the successors are %v, want job 2", got)
	}
}

func TestPagesOfAnSQSQueue(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 1)
		call := func(operation string, request sqstest.Request) *sqstest.Response {
			response, err := c.API(t).SQS(operation, request)
			if err != nil {
				t.Fatal(err)
			}
			return response
		}
		call("CreateQueue", sqstest.Request{"QueueName": "q"})
		id := call("SendMessage", sqstest.Request{"QueueUrl": "q", "MessageBody": "hello"}).MessageID
		call("ReceiveMessage", sqstest.Request{"QueueUrl": "q"})

		v := visitAt(t, c, 0)
		v.want("GET /ui/queue/jobs?queue=q&state=leased", 200, "hello")
		v.want("GET /ui/queues/find?id="+id, 200, ">Leased<")
		for _, path := range console.PagePaths() {
			if path == "/ui/queue" || strings.HasPrefix(path, "/ui/queue/") {
				v.want("GET "+path+"?queue=q&id="+id, 200, "</html>")
			}
		}
	})
}
