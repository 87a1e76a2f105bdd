//go:build integration || faults

package delivery

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const (
	topic       = "orders"
	steps       = 24 // random operations per sequence
	recordsType = "application/vnd.skein.records+json"
	patience    = time.Minute
)

func TestContract(t *testing.T) {
	integration.Simulation(t)
	scenarios := map[string]nodetest.Scenario{}
	for _, seed := range seeds.Range(0, 120) {
		scenarios[sequenceName(seed)] = func(t testing.TB, c *nodetest.Cluster) {
			runSequence(t, c.API(t), c.API(t).OnPolarStreamsPort(), seed)
		}
	}
	start := func(t *testing.T) *nodetest.Cluster {
		c := nodetest.StartCluster(t, 3, "--lag-refresh=0")
		fillTopic(c.API(t))
		return c
	}
	nodetest.RunScenarios(t, start, scenarios)
}

func createTopic(api *nodetest.API, name string, partitions int) {
	api.Want(http.StatusCreated, "POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":%d}`, name, partitions))
}

// fillTopic creates the topic that all sequences read.
func fillTopic(api *nodetest.API) {
	createTopic(api, topic, partitions)
	for i := range partitions * recordsPerPartition {
		api.Want(http.StatusOK, fmt.Sprintf("POST /v1/topic/%s/messages?partition=%d", topic, i%partitions), "1")
	}
}

func sequenceName(seed uint64) string {
	return fmt.Sprintf("%s-%d", []string{"implicit", "explicit"}[seed%2], seed)
}

// runSequence uses the client port for odd seeds, and PolarStreams' port for even ones.
func runSequence(t testing.TB, client, polar *nodetest.API, seed uint64) {
	s := &sequence{t: t, api: polar, name: sequenceName(seed), rand: rand.New(rand.NewPCG(seed, 0))}
	if seed%2 == 1 {
		s.api = client
		s.onClientPort = true
	}
	s.run()
}

// sequence is the life of one consumer group. It sends one request at a time.
type sequence struct {
	t      testing.TB
	api    *nodetest.API
	name   string // of the group
	rand   *rand.Rand
	model  group
	trace  []string
	broker string // the URL that received the last request
	sticky bool   // rarely changes brokers, like a client with a keep-alive connection

	onClientPort bool
}

func (s *sequence) run() {
	defer func() {
		if s.t.Failed() {
			s.t.Logf("unacknowledged: %v\n%s", s.model.owed(), strings.Join(s.trace, "\n"))
		}
	}()
	s.sticky = s.oneIn(3)
	consumers := make([]*consumer, 1+s.rand.IntN(2))
	for i := range consumers {
		consumers[i] = &consumer{sequence: s, member: member{group: &s.model}, id: fmt.Sprintf("%s-%d", s.name, i)}
	}
	for range steps {
		consumers[s.rand.IntN(len(consumers))].step()
	}

	s.logf("draining")
	nodetest.AwaitWithin(s.t, patience, "delivery of every unacknowledged record", func() bool {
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
func (s *sequence) send(path, body string) nodetest.Response {
	running := s.api.Servers()
	if len(running) == 0 {
		s.t.Fatal("no broker is running")
	}
	if !s.sticky || s.oneIn(6) || !slices.Contains(running, s.broker) {
		s.broker = running[s.rand.IntN(len(running))]
	}
	reply, err := s.api.At(s.broker).Try("POST "+path, body, "Accept", recordsType)
	if err != nil {
		reply = nodetest.Response{Body: err.Error()}
	}
	s.logf("%s: %s %s -> %d %s", s.broker, path, body, reply.Status, reply.Header.Get("Skein-Ack"))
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
