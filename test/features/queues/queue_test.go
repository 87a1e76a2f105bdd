//go:build integration

package queues

import (
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// patience bounds every wait, so that a hung broker fails its test.
const patience = time.Minute

var soak = os.Getenv("SKEIN_SOAK") != ""

// names makes the names of topics and the idempotency keys unique.
var names atomic.Int32

func onOneAndThree(t *testing.T, test func(t *testing.T, size int)) {
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size, " brokers"), func(t *testing.T) { test(t, size) })
	}
}

// runScenarios runs scenarios on one cluster. Each gets a topic with three partitions, and no queue.
func runScenarios(t *testing.T, size int, scenarios map[string]func(*queue)) {
	withTopics := map[string]nodetest.Scenario{}
	for name, run := range scenarios {
		withTopics[name] = func(t testing.TB, c *nodetest.Cluster) { run(newQueue(t, c, 3)) }
	}
	start := func(t *testing.T) *nodetest.Cluster { return nodetest.StartCluster(t, size) }
	nodetest.RunScenarios(t, start, withTopics)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// queue is a topic and a queue with the same name. Its methods fail the test on an unexpected response.
type queue struct {
	testing.TB
	c    *nodetest.Cluster
	api  *nodetest.API
	name string
}

// newQueue creates the topic. The queue does not exist yet.
func newQueue(t testing.TB, c *nodetest.Cluster, partitions int) *queue {
	q := &queue{t, c, c.API(t), fmt.Sprint("jobs", names.Add(1))}
	q.want(201, "POST /v1/topics", fmt.Sprintf(`{"name":"$Q","partitions":%d}`, partitions))
	return q
}

// another creates one more topic for the same test.
func (q *queue) another(partitions int) *queue { return newQueue(q.TB, q.c, partitions) }

// named returns a queue of the same test, and creates nothing.
func (q *queue) named(name string) *queue { return &queue{q.TB, q.c, q.api, name} }

// do sends a request as curl -d would, each time to another broker. $Q stands for the name.
func (q *queue) do(request, body string, header ...string) nodetest.Response {
	q.Helper()
	return q.api.Do(q.expand(request), q.expand(body), curlHeader(body, header)...)
}

func (q *queue) want(status int, request, body string, header ...string) nodetest.Response {
	q.Helper()
	return q.api.Want(status, q.expand(request), q.expand(body), curlHeader(body, header)...)
}

func (q *queue) expand(text string) string { return strings.ReplaceAll(text, "$Q", q.name) }

func curlHeader(body string, header []string) []string {
	if body == "" {
		return header
	}
	return append([]string{"Content-Type", "application/x-www-form-urlencoded"}, header...)
}

// create creates the queue with its topic and these JSON fields.
func (q *queue) create(settings string) {
	q.Helper()
	q.want(201, "PUT /v1/queues/$Q", `{"topics":["$Q"],`+settings+`}`)
}

// produce writes a record for each value. A value such as "a1" has the key "a".
func (q *queue) produce(query string, values ...string) {
	q.Helper()
	var body strings.Builder
	for _, v := range values {
		key := strings.TrimRight(v, "0123456789")
		fmt.Fprintf(&body, `{"key":%q,"value":%q}`+"\n", key, v)
	}
	q.want(200, "POST /v1/topic/$Q/messages?"+query, body.String(), "Content-Type", "application/vnd.skein.records+json",
		"Idempotency-Key", fmt.Sprint(names.Add(1)))
}

type job struct {
	ID                         string
	Receipt, Topic, Key, Value string
	Partition, Deliveries      int
	Offset, Timestamp          int64
	Headers                    [][2]string
}

func (j job) header(name string) string {
	for _, h := range j.Headers {
		if h[0] == name {
			return h[1]
		}
	}
	return ""
}

// receive sends one request.
func (q *queue) receive(query string) []job {
	q.Helper()
	r := q.do("POST /v1/queues/$Q/receive?topic=$Q&"+query, "")
	if r.Status == 204 {
		return nil
	} else if r.Status != 200 {
		q.Fatalf("receive %s: status %d: %s", query, r.Status, r.Body)
	}
	return nodetest.Decode[[]job](q, r)
}

// take receives exactly these values, in any order, and returns their jobs in the given order.
func (q *queue) take(query string, values ...string) []job {
	q.Helper()
	jobs := make([]job, len(values))
	for left, deadline := len(values), time.Now().Add(patience); left > 0; {
		if time.Now().After(deadline) {
			q.Fatalf("received only %+v, want %q", jobs, values)
		}
		for _, j := range q.receive(fmt.Sprintf("wait=10s&maxRecords=%d&%s", left, query)) {
			i := slices.Index(values, j.Value)
			if i < 0 || jobs[i].Receipt != "" {
				q.Fatalf("received %+v, want each of %q once", j, values)
			}
			jobs[i] = j
			left--
		}
	}
	return jobs
}

// takeOne receives a value as its nth delivery, with a lease that outlasts the test.
func (q *queue) takeOne(value string, deliveries int) job {
	q.Helper()
	j := q.take("lease=1h", value)[0]
	if j.Deliveries != deliveries {
		q.Fatalf("%s has %d deliveries, want %d", value, j.Deliveries, deliveries)
	}
	return j
}

func (q *queue) wantNone() {
	q.Helper()
	if jobs := q.receive("maxRecords=100"); jobs != nil {
		q.Fatalf("received %+v, want nothing", jobs)
	}
}

func receipts(jobs ...job) string {
	query := url.Values{}
	for _, j := range jobs {
		query.Add("receipt", j.Receipt)
	}
	return query.Encode()
}

// settle sends a request such as "nack?delay=0s", which must apply to all jobs.
func (q *queue) settle(request string, jobs ...job) {
	q.Helper()
	q.want(204, "POST /v1/queues/$Q/"+request, receipts(jobs...))
}

// wantLost checks that no request accepts the receipt of j.
func (q *queue) wantLost(j job) {
	q.Helper()
	for _, route := range []string{"/queues/$Q/ack?", "/queues/$Q/nack?", "/queues/$Q/extend?", "/transactions?queue=$Q&"} {
		if r := q.want(409, "POST /v1"+route+receipts(j), ""); r.Header.Get("Skein-Reason") != "lease-lost" {
			q.Errorf("%s: reason %q: %s", route, r.Header.Get("Skein-Reason"), r.Body)
		}
	}
}

func (q *queue) status() topology.QueueStatus {
	q.Helper()
	return nodetest.Decode[topology.QueueStatus](q, q.want(200, "GET /v1/queues/$Q", ""))
}

// awaitCounts waits until the nonzero counts are those in want, such as "backlog=1 leased=1".
func (q *queue) awaitCounts(want string) {
	q.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(10 * time.Millisecond) {
		s := q.status()
		all := fmt.Sprintf("backlog=%d leased=%d delayed=%d acked=%d dead=%d lost=%d", s.Backlog, s.Leased, s.Delayed, s.Acked, s.Dead, s.Lost)
		got := strings.Join(slices.DeleteFunc(strings.Fields(all), func(f string) bool { return strings.HasSuffix(f, "=0") }), " ")
		if got == want {
			return
		} else if time.Now().After(deadline) {
			q.Fatalf("counts are %q, want %q", got, want)
		}
	}
}

func (q *queue) entries(query string) []topology.QueueEntry {
	q.Helper()
	return nodetest.Decode[struct{ Records []topology.QueueEntry }](q, q.want(200, "GET /v1/queues/$Q/records?"+query, "")).Records
}

// letters waits for the dead-letter topic, and returns a queue on it.
func (q *queue) letters() *queue {
	q.Helper()
	nodetest.Await(q, "the dead-letter topic", func() bool { return q.do("GET /v1/topics/dlq.$Q", "").Status == 200 })
	return q.named("dlq." + q.name)
}

// client returns a Go client that is given only one server.
func (q *queue) client(server string) *client.Client {
	return q.c.Client(client.Config{Servers: []string{server}})
}
