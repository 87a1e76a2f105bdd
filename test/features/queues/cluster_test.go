package queues

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/test/harness"
	"github.com/spf13/pflag"
)

// patience bounds every wait, so that a hung broker fails its test.
const patience = time.Minute

var soak = os.Getenv("SKEIN_SOAK") != ""

// cluster is brokers that run in this process.
type cluster struct {
	t           testing.TB
	hosts, dirs []string
	stops       []func()
	http        *http.Client
	turn, names atomic.Int32

	mu   sync.Mutex
	live []string // URLs
}

func startCluster(t testing.TB, size int) *cluster {
	c := &cluster{t: t, hosts: harness.FreeHosts(t, size), stops: make([]func(), size)}
	c.http = &http.Client{Timeout: patience, Transport: &http.Transport{MaxIdleConnsPerHost: 64}}
	for range size {
		c.dirs = append(c.dirs, t.TempDir())
	}
	t.Cleanup(c.stopAll)
	c.startAll()
	return c
}

func (c *cluster) url(i int) string { return "http://" + c.hosts[i] + ":9250" }

func (c *cluster) start(i int) {
	set := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	conf.RegisterFlags(set)
	must(c.t, set.Parse([]string{
		"--brokers=" + strings.Join(c.hosts, ","), "--ordinal=" + strconv.Itoa(i), "--bind=" + c.hosts[i], "--data-dir=" + c.dirs[i],
		"--flush=interval", "--reserve-bytes=1MiB", "--kafka-port=9092",
	}))
	settings, err := conf.Load(set, func(string) (string, bool) { return "", false })
	must(c.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		log := zerolog.New(zerolog.NewTestWriter(c.t)).Level(zerolog.WarnLevel)
		noHandover := func() {} // so a stop forces an election
		if err := node.Run(ctx, node.Config{Settings: settings, Version: "test", Logger: log, StopBarrier: noHandover}); err != nil {
			c.t.Errorf("run broker %d: %v", i, err)
		}
	})
	c.stops[i] = func() { cancel(); running.Wait() }
}

func (c *cluster) awaitReady(i int) {
	nodetest.Await(c.t, c.hosts[i]+" to be ready", func() bool {
		resp, err := c.http.Get(c.url(i) + "/healthz/ready")
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.live = append(c.live, c.url(i))
}

func (c *cluster) stop(i int) {
	c.mu.Lock()
	c.live = slices.DeleteFunc(c.live, func(u string) bool { return u == c.url(i) })
	c.mu.Unlock()
	c.stops[i]()
	c.http.CloseIdleConnections()
}

func (c *cluster) startAll() {
	for i := range c.hosts {
		c.start(i)
	}
	for i := range c.hosts {
		c.awaitReady(i)
	}
}

func (c *cluster) stopAll() {
	var stopping sync.WaitGroup
	for i := range c.hosts {
		if c.stops[i] != nil {
			stopping.Go(func() { c.stop(i) })
		}
	}
	stopping.Wait()
}

// next returns the live brokers in turn.
func (c *cluster) next() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.live[int(c.turn.Add(1))%len(c.live)]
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
	c    *cluster
	name string
}

// newQueue creates the topic. The queue does not exist yet.
func (c *cluster) newQueue(t testing.TB, partitions int) *queue {
	q := &queue{t, c, fmt.Sprint("jobs", c.names.Add(1))}
	q.want(201, "POST /v1/topics", fmt.Sprintf(`{"name":"$Q","partitions":%d}`, partitions))
	return q
}

type response struct {
	status int
	header http.Header
	body   string
}

// do sends a request as curl -d would, each time to another broker, and repeats it while the cluster is
// unavailable. $Q stands for the name.
func (q *queue) do(request, body string, header ...string) response {
	q.Helper()
	method, path, _ := strings.Cut(strings.ReplaceAll(request, "$Q", q.name), " ")
	began := time.Now()
	for deadline := began.Add(patience); ; time.Sleep(10 * time.Millisecond) {
		req, err := http.NewRequest(method, q.c.next()+path, strings.NewReader(strings.ReplaceAll(body, "$Q", q.name)))
		must(q, err)
		if body != "" {
			req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		}
		for pair := range slices.Chunk(header, 2) {
			req.Header.Set(pair[0], pair[1])
		}
		resp, err := q.c.http.Do(req)
		must(q, err)
		text, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		must(q, err)
		r := response{resp.StatusCode, resp.Header, string(text)}
		if a, ok := q.TB.(*attempt); ok {
			a.observe(path, r, time.Since(began))
		}
		if !slices.Contains([]int{421, 503, 504}, resp.StatusCode) || time.Now().After(deadline) {
			return r
		}
	}
}

func (q *queue) want(status int, request, body string, header ...string) response {
	q.Helper()
	r := q.do(request, body, header...)
	if r.status != status {
		q.Fatalf("%.200s %.200s: status %d, want %d: %s", request, body, r.status, status, r.body)
	}
	return r
}

func decode[T any](q *queue, r response) (v T) {
	q.Helper()
	must(q, json.Unmarshal([]byte(r.body), &v))
	return v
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
		"Idempotency-Key", fmt.Sprint(q.c.names.Add(1)))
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
	if r.status == 204 {
		return nil
	} else if r.status != 200 {
		q.Fatalf("receive %s: status %d: %s", query, r.status, r.body)
	}
	return decode[[]job](q, r)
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
		if r := q.want(409, "POST /v1"+route+receipts(j), ""); r.header.Get("Skein-Reason") != "lease-lost" {
			q.Errorf("%s: reason %q: %s", route, r.header.Get("Skein-Reason"), r.body)
		}
	}
}

func (q *queue) status() topology.QueueStatus {
	q.Helper()
	return decode[topology.QueueStatus](q, q.want(200, "GET /v1/queues/$Q", ""))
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
	return decode[struct{ Records []topology.QueueEntry }](q, q.want(200, "GET /v1/queues/$Q/records?"+query, "")).Records
}

// letters waits for the dead-letter topic, and returns a queue on it.
func (q *queue) letters() *queue {
	q.Helper()
	nodetest.Await(q, "the dead-letter topic", func() bool { return q.do("GET /v1/topics/dlq.$Q", "").status == 200 })
	return &queue{q.TB, q.c, "dlq." + q.name}
}

// client returns a Go client that is given only one server.
func (q *queue) client(server string) *client.Client {
	c, err := client.New(client.Config{Servers: []string{server}})
	must(q, err)
	q.Cleanup(func() { c.Close() })
	return c
}
