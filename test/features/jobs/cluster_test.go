//go:build cluster

package jobs

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
)

func TestMain(m *testing.M) {
	if urls := os.Getenv(workerEnv); urls != "" {
		workUntilKilled(strings.Fields(urls))
	}
	harness.Main(m)
}

const (
	port     = 9250
	patience = 2 * time.Minute
)

// scaled returns the full size in the soak, and otherwise the small one.
func scaled(small, full int) int {
	if os.Getenv("SKEIN_SOAK") != "" {
		return full
	}
	return small
}

// onOneAndThree runs a test for each cluster size.
func onOneAndThree(t *testing.T, run func(t *testing.T, size int)) {
	t.Parallel()
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint("brokers=", size), func(t *testing.T) {
			t.Parallel()
			run(t, size)
		})
	}
}

// cluster sends each request to the next live broker. Its methods fail the test on an unexpected response.
type cluster struct {
	*harness.Cluster
	t    testing.TB
	turn atomic.Int32
}

func start(t testing.TB, size int, env map[string]string) *cluster {
	return &cluster{Cluster: harness.StartCluster(t, harness.ClusterOptions{Size: size, Env: env}), t: t}
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// do repeats a request while the cluster is unavailable.
func (c *cluster) do(request, body string, header ...string) (r harness.Response) {
	c.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	harness.Eventually(c.t, patience, "a response to "+request, func() bool {
		live := c.Live()
		var err error
		r, err = live[int(c.turn.Add(1))%len(live)].Do(method, port, path, []byte(body), header...)
		c.must(err)
		return !slices.Contains([]int{421, 429, 503, 504}, r.Status)
	})
	return r
}

// call expects success, and decodes any response into out unless that is nil.
func (c *cluster) call(request, body string, out any, header ...string) {
	c.t.Helper()
	r := c.do(request, body, header...)
	if r.Status >= 300 {
		c.t.Fatalf("%s %.200s: status %d: %s", request, body, r.Status, r.Body)
	}
	if out != nil && len(r.Body) > 0 {
		c.must(json.Unmarshal([]byte(r.Body), out))
	}
}

func (c *cluster) createTopic(name string, partitions int, config string) {
	c.t.Helper()
	c.call("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":%d,"config":{%s}}`, name, partitions, config), nil)
}

// stored returns the number of offsets that a topic holds.
func (c *cluster) stored(topic string) (n int64) {
	c.t.Helper()
	var info harness.Topic
	c.call("GET /v1/topics/"+topic, "", &info)
	for _, log := range info.Logs {
		n += log.HighWatermark - log.Start
	}
	return n
}

type record struct {
	Key     string      `json:"key,omitempty"`
	Value   string      `json:"value"`
	Headers [][2]string `json:"headers,omitempty"`
}

func plainJob(int) record { return record{Value: "job"} }

func jobDueAt(at time.Time) record {
	return record{Value: "job", Headers: [][2]string{{topology.HeaderDeliverAt, fmt.Sprint(at.UnixMilli())}}}
}

// produce writes n records to a partition.
func (c *cluster) produce(topic string, partition, n int, recordAt func(i int) record) {
	c.t.Helper()
	const perRequest = 2000
	for from := 0; from < n; from += perRequest {
		var body strings.Builder
		for i := from; i < min(n, from+perRequest); i++ {
			c.must(json.NewEncoder(&body).Encode(recordAt(i)))
		}
		c.call(fmt.Sprintf("POST /v1/topic/%s/messages?partition=%d", topic, partition), body.String(), nil,
			"Content-Type", "application/vnd.skein.records+json", "Idempotency-Key", uuid.NewString())
	}
}

// failOver kills the leader of a topic's first partition. It restarts a single broker.
func (c *cluster) failOver(topic string) {
	leader := c.Live()[0].Topic(c.t, topic).Logs[0].Leader
	c.Kill(leader)
	if len(c.Hosts) == 1 {
		c.Start(c.t, leader)
		c.WaitServing(c.t, patience)
	}
}

// queue is a queue on one topic.
type queue struct {
	*cluster
	name, topic string
}

// createQueue takes settings as JSON members. Leases outlast the test.
func (c *cluster) createQueue(name, topic string, settings ...string) queue {
	c.t.Helper()
	members := append([]string{`"lease":"1h"`, `"from":"earliest"`, fmt.Sprintf(`"topics":[%q]`, topic)}, settings...)
	c.call("PUT /v1/queues/"+name, "{"+strings.Join(members, ",")+"}", nil)
	return queue{c, name, topic}
}

func (q queue) setPaused(paused bool) {
	q.call("PATCH /v1/queues/"+q.name, fmt.Sprintf(`{"paused":%t}`, paused), nil)
}

type delivery struct {
	Receipt                       string
	Partition, Offset, Deliveries int
}

func (q queue) receive(limit int, wait time.Duration) (list []delivery) {
	q.t.Helper()
	q.call(fmt.Sprintf("POST /v1/queues/%s/receive?topic=%s&maxRecords=%d&wait=%s", q.name, q.topic, limit, wait), "", &list)
	return list
}

// settle sends a request such as "nack?delay=1h".
func (q queue) settle(request string, list ...delivery) {
	q.t.Helper()
	form := url.Values{}
	for _, d := range list {
		form.Add("receipt", d.Receipt)
	}
	if len(list) > 0 {
		q.call("POST /v1/queues/"+q.name+"/"+request, form.Encode(), nil, "Content-Type", "application/x-www-form-urlencoded")
	}
}

// work receives n jobs, none of which may have been delivered before, and settles them with a request.
func (q queue) work(n int, request string) {
	q.t.Helper()
	for progressed := time.Now(); n > 0; {
		list := q.receive(min(n, 1000), 5*time.Second)
		if i := slices.IndexFunc(list, func(d delivery) bool { return d.Deliveries != 1 }); i >= 0 {
			q.t.Fatalf("received a job again: %+v", list[i])
		}
		q.settle(request, list...)
		n -= len(list)
		if len(list) > 0 {
			progressed = time.Now()
		} else if time.Since(progressed) > patience {
			q.t.Fatalf("%d jobs did not arrive: %+v", n, q.status())
		}
	}
}

func (q queue) status() (s topology.QueueStatus) {
	q.t.Helper()
	q.call("GET /v1/queues/"+q.name, "", &s)
	return s
}

// counts are the numbers of jobs in each condition.
type counts struct{ backlog, leased, delayed, retrying, acked, dead, lost int }

func countsOf(s topology.QueueStatus) counts {
	return counts{int(s.Backlog), int(s.Leased), int(s.Delayed), int(s.Retrying), int(s.Acked), int(s.Dead), int(s.Lost)}
}

// awaitStatus returns the first status that is accepted, or else the one at the timeout.
func (q queue) awaitStatus(timeout time.Duration, accept func(topology.QueueStatus) bool) topology.QueueStatus {
	q.t.Helper()
	for deadline := time.Now().Add(timeout); ; time.Sleep(20 * time.Millisecond) {
		if s := q.status(); accept(s) || time.Now().After(deadline) {
			return s
		}
	}
}

func (q queue) awaitCounts(want counts) {
	q.t.Helper()
	matches := func(s topology.QueueStatus) bool { return countsOf(s) == want && !s.Estimated }
	if s := q.awaitStatus(patience, matches); !matches(s) {
		q.t.Fatalf("queue %s has %+v, want %+v", q.name, s.QueueCounts, want)
	}
}
