package consuming

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/consumingtest"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/transport/consumehttp"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// testCluster is three services over one replicated store, and what they see of each other.
type testCluster struct {
	t       testing.TB
	topics  *consumingtest.Topics
	logs    *consumingtest.Logs
	brokers []*clusterBroker

	mu       sync.Mutex
	replicas []topology.Ordinal
	leaders  [3]topology.Ordinal // of the thirds of the ring; -1: nobody
	version  [3]topology.Version
	begins   map[topology.LogID]topology.Offset
	down     map[topology.Ordinal]bool
	fault    func(to topology.Ordinal, name string) error                   // before a call or forwarded request
	slow     func(from, to topology.Ordinal, r *http.Request) time.Duration // until a request is sent
	late     func(to topology.Ordinal, name string) error                   // after it; errHeld: the answer is on the way until held is closed
	held     chan struct{}
	sent     func(name string, body []byte) // sees each call
}

var errHeld = errors.New("the answer is held")

// clusterBroker is one broker of a ring.
type clusterBroker struct {
	*testBroker
	r    *testCluster
	self topology.Ordinal

	// under testCluster.mu
	forwarded http.Handler    // serves the requests of peers
	unleased  bool            // it has lost its lease
	deposed   bool            // it has a successor, although its lease may be valid
	reelected bool            // it loses and regains its range just before each confirmation
	peerStart topology.Offset // of every log on the other replicas
	renewedAt time.Time       // until then its lease awaits renewal
	partial   bool            // it has not all of the internal logs
	missing   map[topology.LogID]data.OffsetRange
	ends      map[topology.LogID]topology.Offset  // where its store has a log end that is longer
	broken    map[topology.LogID]data.OffsetRange // what its disk has damaged
	silent    bool                                // its remote reads fail
	lost      bool                                // they say that nobody has what is asked for
	ignorant  bool                                // it has not heard of any topic
	bare      bool                                // it is no replica of anything
	copied    map[topology.LogID]topology.Offset  // unless empty: it is none any more, and has what lies below
}

// knownTopics is the catalogue as one broker knows it. Find still succeeds, because it asks the leader.
type knownTopics struct {
	*consumingtest.Topics
	m *clusterBroker
}

func (k knownTopics) Lookup(name string) (topology.Topic, bool) {
	k.m.r.mu.Lock()
	ignorant := k.m.ignorant
	k.m.r.mu.Unlock()
	if ignorant {
		return topology.Topic{}, false
	}
	return k.Topics.Lookup(name)
}

func newTestCluster(t testing.TB, change ...func(*testConfig)) *testCluster {
	r := &testCluster{
		t: t, topics: &consumingtest.Topics{}, logs: consumingtest.NewLogs(), leaders: [3]topology.Ordinal{0, 1, 2}, version: [3]topology.Version{1, 1, 1},
		begins: map[topology.LogID]topology.Offset{}, down: map[topology.Ordinal]bool{}, replicas: []topology.Ordinal{0, 1, 2},
	}
	for i := range 3 {
		m := &clusterBroker{r: r, self: topology.Ordinal(i), missing: map[topology.LogID]data.OffsetRange{}, broken: map[topology.LogID]data.OffsetRange{}}
		m.testBroker = &testBroker{t: t, topics: r.topics, logs: r.logs, kv: consumingtest.NewKV()}
		m.cfg = testConfig{
			Topics: knownTopics{r.topics, m}, Logs: m, readConfig: readConfig{Remote: m},
			Config:     Config{AckGrace: time.Millisecond, Appender: m, KV: m.kv, Generations: m},
			viewConfig: viewConfig{RetryTimeout: 300 * time.Millisecond, Self: m.self, Leadership: m, Lease: m, Quorum: m, Leaders: m, Peers: m},
		}
		for _, fn := range change {
			fn(&m.cfg)
		}
		r.brokers = append(r.brokers, m)
		m.open()
	}
	t.Cleanup(func() {
		for _, m := range r.brokers {
			m.s.cancelParkedPolls()
		}
		for _, m := range r.brokers {
			m.wantMemoryReleased()
		}
	})
	return r
}

// open makes a service on what its database and the logs hold.
func (m *clusterBroker) open() {
	s := m.cfg.newService(m.t, consumehttp.PeerClient{Transport: m})
	router := m.router(s)
	forwarded := routes(m.api(s))
	m.r.set(func() { m.s, m.h, m.forwarded = s, router, forwarded })
}

// onClientPort sends further requests to the brokers' client ports.
func (r *testCluster) onClientPort() *testCluster {
	for _, m := range r.brokers {
		m.onClientPort()
	}
	return r
}

func (r *testCluster) set(fn func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fn()
}

// lead gives a third of the ring to another broker, and tells all.
func (r *testCluster) lead(third int, to topology.Ordinal) {
	r.set(func() {
		r.leaders[third] = to
		r.version[third]++
		r.logs.Locked(func() {
			for id, l := range r.logs.ByID {
				r.begins[id] = l.End
			}
		})
	})
	for _, m := range r.brokers {
		m.s.LeadershipChanged()
	}
}

// run has all services run until stop is called.
func (r *testCluster) run() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for _, m := range r.brokers {
		wg.Go(func() {
			if err := m.s.Run(ctx); err != nil {
				r.t.Error(err)
			}
		})
	}
	return func() { cancel(); wg.Wait() }
}

func third(start token.Token) int { return token.Index(3, start) }

func (m *clusterBroker) Lead(start token.Token) (topology.Version, error) {
	m.r.mu.Lock()
	defer m.r.mu.Unlock()
	return m.leadLocked(start)
}

func (m *clusterBroker) leadLocked(start token.Token) (topology.Version, error) {
	switch i := third(start); m.r.leaders[i] {
	case m.self:
		return m.r.version[i], nil
	case -1:
		return 0, topology.ErrUnavailable
	}
	return 0, topology.ErrNotLeader
}

func (m *clusterBroker) Serve(start token.Token) (topology.Version, error) {
	m.r.mu.Lock()
	defer m.r.mu.Unlock()
	v, err := m.leadLocked(start)
	if err == nil && time.Now().Before(m.renewedAt) {
		return v, clusterview.ErrLeaseRenewing
	}
	if err == nil && m.unleased {
		return 0, topology.ErrUnavailable
	}
	return v, err
}

func (m *clusterBroker) Confirm(_ context.Context, start token.Token, _ time.Time) error {
	m.r.mu.Lock()
	defer m.r.mu.Unlock()
	if m.reelected {
		m.r.version[third(start)] += 2
	}
	if _, err := m.leadLocked(start); err != nil || m.deposed {
		return topology.ErrUnavailable
	}
	return nil
}

func (m *clusterBroker) LogStart(context.Context, topology.LogID, token.Token) (topology.Offset, error) {
	m.r.mu.Lock()
	defer m.r.mu.Unlock()
	if m.r.down[m.self] {
		return 0, topology.ErrUnavailable
	}
	return m.peerStart, nil
}

func (m *clusterBroker) Leader(start token.Token) (topology.Ordinal, error) {
	m.r.mu.Lock()
	defer m.r.mu.Unlock()
	if l := m.r.leaders[third(start)]; l >= 0 {
		return l, nil
	}
	return 0, topology.ErrUnavailable
}

func (m *clusterBroker) Replicas() []topology.Ordinal {
	m.r.mu.Lock()
	defer m.r.mu.Unlock()
	return m.r.replicas
}

func (*clusterBroker) HasOnlyCopy(topology.LogID) bool { return false }

func (m *clusterBroker) Copies(token.Token) bool {
	m.r.mu.Lock()
	defer m.r.mu.Unlock()
	return !m.bare && len(m.copied) == 0
}

func (m *clusterBroker) Begin(log topology.LogID, _ token.Token) (topology.Offset, bool) {
	m.r.mu.Lock()
	defer m.r.mu.Unlock()
	return m.r.begins[log], !m.partial
}

func (m *clusterBroker) Live() []topology.Ordinal {
	m.r.mu.Lock()
	defer m.r.mu.Unlock()
	var list []topology.Ordinal
	for _, o := range m.r.brokers {
		if o != m && !m.r.down[o.self] && !m.r.down[m.self] {
			list = append(list, o.self)
		}
	}
	return list
}

func (m *clusterBroker) reach(to topology.Ordinal, name string, late bool) error {
	m.r.mu.Lock()
	defer m.r.mu.Unlock()
	fn := m.r.fault
	if late {
		fn = m.r.late
	}
	if m.r.down[to] || m.r.down[m.self] {
		return fmt.Errorf("connection refused: %w", topology.ErrUnavailable)
	}
	if fn == nil {
		return nil
	}
	err := fn(to, name)
	switch { // as the transport classifies a failure
	case !call.Unknown(err) || errors.Is(err, topology.ErrOutcomeUnknown):
		return err
	case late:
		return fmt.Errorf("%w: %w", topology.ErrOutcomeUnknown, err)
	}
	return fmt.Errorf("%w: %w", topology.ErrUnavailable, err)
}

func (m *clusterBroker) Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error) {
	if err := m.reach(to, name, false); err != nil {
		return nil, err
	}
	m.r.mu.Lock()
	sent, peer := m.r.sent, m.r.brokers[to].s
	m.r.mu.Unlock()
	if sent != nil {
		sent(name, body)
	}
	reply, err := peer.Calls()[name](ctx, m.self, slices.Clone(body))
	if late := m.reach(to, name, true); late != nil {
		return nil, late
	}
	return reply, err
}

func (m *clusterBroker) Forward(ctx context.Context, to topology.Ordinal, r *http.Request) (*http.Response, error) {
	if err := m.reach(to, r.URL.Path, false); err != nil {
		return nil, err
	}
	m.r.mu.Lock()
	slow := m.r.slow
	m.r.mu.Unlock()
	if slow != nil && !wait.Sleep(ctx, slow(m.self, to, r)) {
		return nil, ctx.Err()
	}
	if trace := httptrace.ContextClientTrace(ctx); trace != nil {
		trace.WroteRequest(httptrace.WroteRequestInfo{})
	}
	rec := httptest.NewRecorder()
	ctx, _, closed := httpd.WithConn(ctx)
	defer closed()
	m.r.mu.Lock()
	peer := m.r.brokers[to].forwarded
	m.r.mu.Unlock()
	peer.ServeHTTP(rec, r.Clone(httpd.WithPeer(ctx, m.self)))
	m.r.mu.Lock()
	held := m.r.held
	m.r.mu.Unlock()
	if err := m.reach(to, r.URL.Path, true); errors.Is(err, errHeld) {
		<-held
		return rec.Result(), nil
	} else if err != nil {
		return nil, err
	}
	return rec.Result(), ctx.Err()
}

func (m *clusterBroker) ReadRemote(_ context.Context, log topology.LogID, _ topology.Layout, from, to topology.Offset, _ int, buf []byte) (data.ReadResult, []byte, error) {
	m.r.mu.Lock()
	silent, lost := m.silent, m.lost
	m.r.mu.Unlock()
	if lost {
		return data.ReadResult{Next: to, Damaged: []data.OffsetRange{{From: from, To: to}}}, buf, nil
	}
	if silent {
		return data.ReadResult{Next: from}, buf, nil
	}
	r, buf, err := m.r.logs.Read(log, from, 1, buf)
	r.Next = min(to, r.Next)
	r.Batches = slices.DeleteFunc(r.Batches, func(c data.Batch) bool { return c.Header.BaseOffset >= r.Next })
	return r, buf, err
}

func (m *clusterBroker) AppendIn(ctx context.Context, generation topology.Version, id topology.LogID, start token.Token, records []recordbatch.Record) (topology.Offset, error) {
	if current, err := m.Lead(start); err != nil || current != generation {
		return 0, cmp.Or(err, topology.ErrNotLeader)
	}
	return m.r.logs.AppendIn(ctx, generation, id, start, records)
}

// Read hides what this broker lacks.
func (m *clusterBroker) Read(id topology.LogID, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	r, buf, err := m.r.logs.Read(id, from, maxBytes, buf)
	m.r.mu.Lock()
	gap, ok := m.missing[id]
	end, short := m.ends[id]
	broken, damaged := m.broken[id]
	m.r.mu.Unlock()
	if short && from >= end {
		return data.ReadResult{Next: from}, buf, nil
	}
	if damaged {
		gap, ok = broken, true
	}
	if err != nil || !ok || r.Next <= gap.From || from >= gap.To {
		return r, buf, err
	}
	r.Batches = slices.DeleteFunc(r.Batches, func(c data.Batch) bool { return c.Header.BaseOffset >= gap.From && c.Header.BaseOffset < gap.To })
	if hole := (data.OffsetRange{From: max(from, gap.From), To: gap.To}); damaged {
		r.Damaged = []data.OffsetRange{hole}
	} else {
		r.Missing = []data.OffsetRange{hole}
	}
	r.Next = max(r.Next, gap.To)
	return r, buf, nil
}

func (m *clusterBroker) Info(id topology.LogID) data.LogInfo {
	m.r.mu.Lock()
	bare := m.bare
	end, copied := m.copied[id]
	m.r.mu.Unlock()
	if bare {
		return data.LogInfo{}
	}
	info := m.r.logs.Info(id)
	if copied {
		info.End, info.HighWatermark = end, end
	}
	return info
}

func (*clusterBroker) Locate(_ topology.LogID, _, _ topology.Offset, _ int, _ *data.Pins) (data.Batch, bool) {
	return data.Batch{}, false
}

func (m *clusterBroker) OffsetForTime(id topology.LogID, t time.Time) (topology.Offset, error) {
	return m.r.logs.OffsetForTime(id, t)
}

func (m *clusterBroker) InternalTopics() []uuid.UUID { return m.r.logs.InternalTopics() }

func (m *clusterBroker) Compaction(id topology.LogID) topology.Compaction {
	return m.r.logs.Compaction(id)
}

func (m *clusterBroker) SetStart(id topology.LogID, start topology.Offset) error {
	return m.r.logs.SetStart(id, start)
}

func (m *clusterBroker) OnAdvance(fn func(topology.LogID, topology.Offset)) { m.r.logs.OnAdvance(fn) }

// produceAll puts one record into each partition.
func (r *testCluster) produceAll(t topology.Topic, value string) {
	for p := range topology.Partition(t.Partitions) {
		r.brokers[0].produce(t, p, fmt.Sprintf(`"%s-%d"`, value, p))
	}
}

// drain polls with explicit acks through the broker that next names, until n polls bring nothing, and counts what came.
func (r *testCluster) drain(id string, next func(i int) *clusterBroker, acks bool, n int) map[string]int {
	r.t.Helper()
	got := map[string]int{}
	ack := "ack=none"
	for i, empty := 0, 0; empty < n; i++ {
		extra := []string{}
		if acks {
			extra = append(extra, ack)
		}
		rep := next(i).poll(id, extra...)
		if rep.status != 200 && rep.status != 204 {
			r.t.Fatalf("poll %d: %d %s", i, rep.status, rep.body)
		}
		values := rep.values(r.t)
		if ack = "ack=none"; rep.header.Get(pollIDHeader) != "" {
			ack = "ack=" + rep.header.Get(pollIDHeader)
		}
		if empty++; len(values) > 0 {
			empty = 0
		}
		for _, v := range values {
			got[v[strings.Index(v, "=")+1:]]++
		}
	}
	return got
}

func wantOnce(t testing.TB, got map[string]int, want int) {
	t.Helper()
	if len(got) != want {
		t.Errorf("%d different records came, want %d: %v", len(got), want, got)
	}
	for v, n := range got {
		if n != 1 {
			t.Errorf("%s came %d times", v, n)
		}
	}
}

func (*clusterBroker) ReadHeaders(topology.LogID, data.HeaderRead) []data.Batch { return nil }

func (m *clusterBroker) HighWatermark(id topology.LogID) topology.Offset {
	return m.Info(id).HighWatermark
}
