package delivery

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/test/harness"
)

var sequences = flag.Uint64("sequences", 120, "number of random sequences; their seeds count from 0")

const (
	topic       = "orders"
	steps       = 24 // random operations per sequence
	concurrency = 64 // sequences in progress
	patience    = time.Minute
)

func TestMain(m *testing.M) { harness.Main(m) }

func TestContract(t *testing.T) {
	integration.Test(t)
	runSequences(t, startCluster(t), func(seed uint64) bool { return seed < *sequences })
}

// startCluster starts three brokers and fills the topic that all sequences read.
func startCluster(t *testing.T) *harness.Cluster {
	c := harness.StartCluster(t, harness.ClusterOptions{Env: map[string]string{"SKEIN_LAG_REFRESH": "0", "SKEIN_FLUSH": "interval"}})
	b := c.Broker(0)
	b.CreateTopic(t, topic, partitions, "")
	for i := range partitions * recordsPerPartition {
		b.Must(t, http.StatusOK, "POST", harness.ProducePort, fmt.Sprintf("/v1/topic/%s/messages?partition=%d", topic, i%partitions), "1")
	}
	return c
}

// runSequences runs a subtest for each seed until more returns false. Odd seeds use explicit mode.
func runSequences(t *testing.T, c *harness.Cluster, more func(seed uint64) bool) {
	var (
		workers        sync.WaitGroup
		next, requests atomic.Uint64
		passed         atomic.Uint64
	)
	for range concurrency {
		workers.Go(func() {
			for seed := next.Add(1) - 1; more(seed); seed = next.Add(1) - 1 {
				name := fmt.Sprintf("%s-%d", []string{"implicit", "explicit"}[seed%2], seed)
				t.Run(name, func(t *testing.T) {
					s := &sequence{t: t, cluster: c, name: name, rand: rand.New(rand.NewPCG(seed, 0)), requests: &requests}
					s.run(seed%2 == 1)
					passed.Add(1)
				})
			}
		})
	}
	workers.Wait()
	t.Logf("%d sequences passed; %d requests", passed.Load(), requests.Load())
}

// sequence is the life of one consumer group. It sends one request at a time.
type sequence struct {
	t        *testing.T
	cluster  *harness.Cluster
	name     string // of the group
	rand     *rand.Rand
	model    group
	trace    []string
	requests *atomic.Uint64
	broker   int  // received the last request
	sticky   bool // rarely changes brokers, like a client with a keep-alive connection
}

func (s *sequence) run(explicit bool) {
	defer func() {
		if s.t.Failed() {
			s.t.Logf("unacknowledged: %v\n%s", s.model.owed(), strings.Join(s.trace, "\n"))
		}
	}()
	s.broker, s.sticky = s.rand.IntN(s.cluster.Size()), s.oneIn(3)
	consumers := make([]*consumer, 1+s.rand.IntN(2))
	for i := range consumers {
		consumers[i] = &consumer{sequence: s, member: member{group: &s.model, explicit: explicit}, id: fmt.Sprintf("%s-%d", s.name, i)}
	}
	for range steps {
		consumers[s.rand.IntN(len(consumers))].step()
	}

	s.logf("draining")
	harness.Eventually(s.t, patience, "delivery of every unacknowledged record", func() bool {
		for _, c := range consumers {
			c.consume()
		}
		return len(s.model.owed()) == 0
	})
	for _, c := range consumers {
		c.call("goodbye", "&commit=false", "")
	}
}

// send sends a request to a random running broker. The status is 0 if the connection failed.
func (s *sequence) send(path, body string) harness.Response {
	b := s.cluster.Up(s.broker)
	for move := !s.sticky || s.oneIn(6); move || b == nil; move = false {
		if len(s.cluster.Live()) == 0 {
			s.t.Fatal("no broker is running")
		}
		s.broker = s.rand.IntN(s.cluster.Size())
		b = s.cluster.Up(s.broker)
	}
	s.requests.Add(1)
	reply, err := b.Do("POST", harness.AdminPort, path, []byte(body), "Accept", "application/vnd.skein.records+json")
	if err != nil {
		reply = harness.Response{Body: err.Error()}
	}
	s.logf("broker %d: %s %s -> %d %s", s.broker, path, body, reply.Status, reply.Header.Get("Skein-Ack"))
	if reply.Status/100 != 2 {
		s.logf("    %s", strings.TrimSpace(reply.Body))
	}
	if reply.Status == http.StatusInternalServerError {
		s.t.Fatal("internal server error")
	}
	return reply
}

func (s *sequence) oneIn(n int) bool { return s.rand.IntN(n) == 0 }

// logf adds a line to the trace that a failure prints. Long retry loops are truncated.
func (s *sequence) logf(format string, args ...any) {
	if len(s.trace) < 6*steps {
		s.trace = append(s.trace, fmt.Sprintf(format, args...))
	}
}

func (s *sequence) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}
