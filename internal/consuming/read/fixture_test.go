package read

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	_ "github.com/skeinmq/skein/internal/base/testgc"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/consumingtest"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/transport/consumehttp"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

func TestMain(m *testing.M) {
	recordbatch.Warm()
	goleak.VerifyTestMain(m)
}

// testCluster is three read services over one store. None of them has a group service.
type testCluster struct {
	single  bool // broker 0 has the only copy of each log
	topics  *consumingtest.Topics
	logs    *consumingtest.Logs
	brokers []*testBroker

	mu      sync.Mutex
	leaders [3]topology.Ordinal // of the thirds of the ring
	version topology.Version
	down    map[topology.Ordinal]bool
}

// testBroker is one broker of a testCluster. It implements the interfaces that describe the others.
type testBroker struct {
	*testCluster
	t    *testing.T
	self topology.Ordinal
	s    *Service
	h    http.Handler

	// Under testCluster.mu.
	unleased  bool            // it has lost its lease
	peerStart topology.Offset // of every log on the other replicas

	forwarded atomic.Int64  // requests to peers
	latency   time.Duration // of each; set before the first
}

// testConfig is the configuration that a test may change.
type testConfig struct {
	clusterview.Config
	Archive fetch.Archive
}

func newTestCluster(t *testing.T, change ...func(*testConfig)) *testCluster {
	r := &testCluster{
		topics: &consumingtest.Topics{}, logs: consumingtest.NewLogs(),
		leaders: [3]topology.Ordinal{0, 1, 2}, version: 1, down: map[topology.Ordinal]bool{},
	}
	for self := range topology.Ordinal(3) {
		w := &testBroker{testCluster: r, t: t, self: self}
		cfg := testConfig{Config: clusterview.Config{Self: self, Topics: r.topics, Logs: r.logs, Leadership: w, Lease: w, Quorum: w, Leaders: w, Peers: w}}
		for _, fn := range change {
			fn(&cfg)
		}
		view, err := clusterview.New(cfg.Config)
		if err != nil {
			t.Fatal(err)
		}
		if w.s, err = New(Config{Cluster: view, Forwarder: consumehttp.PeerClient{Transport: w}, Remote: w, Archive: cfg.Archive}); err != nil {
			t.Fatal(err)
		}
		router := httpd.NewRouter()
		consumehttp.New(consumehttp.Config{Fetcher: w.s, Streams: w.s}).Register(router)
		w.h, r.brokers = router, append(r.brokers, w)
		t.Cleanup(func() {
			if n := w.s.Reader.Memory.Used() + w.s.Proxied.Used(); n != 0 {
				t.Errorf("broker %d: %d bytes are still reserved", self, n)
			}
		})
	}
	return r
}

// newTestBroker returns the broker of a cluster of one.
func newTestBroker(t *testing.T, change ...func(*testConfig)) *testBroker {
	r := newTestCluster(t, change...)
	r.single = true
	r.leaders, r.down[1], r.down[2] = [3]topology.Ordinal{}, true, true
	return r.brokers[0]
}

func (r *testCluster) set(fn func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fn()
}

// lead gives a third of the ring to another broker, and notifies all brokers.
func (r *testCluster) lead(third int, to topology.Ordinal) {
	r.set(func() { r.leaders[third], r.version = to, r.version+1 })
	for _, w := range r.brokers {
		w.s.Reader.WakeAll()
	}
}

// produce stores values as one batch.
func (r *testCluster) produce(t topology.Topic, p topology.Partition, values ...string) {
	records := make([]recordbatch.Record, len(values))
	for i, v := range values {
		records[i] = recordbatch.Record{Timestamp: 1_700_000_000_000 + int64(i), Key: []byte("k"), Value: []byte(v)}
	}
	r.logs.Add(t.Log(p), records...)
}

type reply struct {
	status int
	header http.Header
	body   []byte
}

func (w *testBroker) do(ctx context.Context, method, target, accept, body string) reply {
	req, rec := httptest.NewRequestWithContext(ctx, method, target, strings.NewReader(body)), httptest.NewRecorder()
	if accept != "" {
		req.Header.Set("Accept", accept)
	}
	w.h.ServeHTTP(rec, req)
	return reply{rec.Code, rec.Header(), rec.Body.Bytes()}
}

func (w *testBroker) Leader(start token.Token) (topology.Ordinal, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.leaders[token.Index(3, start)], nil
}

func (w *testBroker) Lead(start token.Token) (topology.Version, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.leaders[token.Index(3, start)] != w.self {
		return 0, topology.ErrNotLeader
	}
	return w.version, nil
}

func (w *testBroker) Serve(start token.Token) (topology.Version, error) {
	v, err := w.Lead(start)
	w.mu.Lock()
	defer w.mu.Unlock()
	if err == nil && w.unleased {
		return 0, topology.ErrUnavailable
	}
	return v, err
}

func (w *testBroker) Confirm(_ context.Context, start token.Token, _ time.Time) error {
	if _, err := w.Lead(start); err != nil {
		return topology.ErrUnavailable
	}
	return nil
}

func (w *testBroker) LogStart(context.Context, topology.LogID, token.Token) (topology.Offset, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.down[w.self] {
		return 0, topology.ErrUnavailable
	}
	return w.peerStart, nil
}

func (*testBroker) Replicas() []topology.Ordinal { return []topology.Ordinal{0, 1, 2} }

func (*testBroker) Copies(token.Token) bool { return true }

func (w *testBroker) Live() []topology.Ordinal {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(w.Replicas(), func(o topology.Ordinal) bool { return o == w.self || w.down[o] || w.down[w.self] })
}

func (w *testBroker) Call(_ context.Context, _ topology.Ordinal, name string, _ []byte) ([]byte, error) {
	w.t.Errorf("a read made the peer call %s", name)
	return nil, topology.ErrUnavailable
}

func (w *testBroker) Forward(ctx context.Context, to topology.Ordinal, r *http.Request) (*http.Response, error) {
	if !slices.Contains(w.Live(), to) {
		return nil, errors.New("connection refused")
	}
	w.forwarded.Add(1)
	wait.Sleep(ctx, w.latency)
	rec := httptest.NewRecorder()
	w.brokers[to].h.ServeHTTP(rec, r.Clone(httpd.WithPeer(ctx, w.self)))
	return rec.Result(), ctx.Err()
}

func (w *testBroker) ReadRemote(_ context.Context, log topology.LogID, _ topology.Layout, from, _ topology.Offset, _ int, buf []byte) (data.ReadResult, []byte, error) {
	return w.logs.Read(log, from, 1, buf)
}

func (w *testBroker) HasOnlyCopy(topology.LogID) bool { return w.single }
