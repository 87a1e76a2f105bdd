package consuming

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"go.uber.org/goleak"

	_ "github.com/skeinmq/skein/internal/base/testgc"
	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/consumingtest"
	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/consuming/proxy"
	"github.com/skeinmq/skein/internal/consuming/read"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
	"github.com/skeinmq/skein/internal/transport/consumehttp"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

func TestMain(m *testing.M) {
	recordbatch.Warm()
	goleak.VerifyTestMain(m)
}

// testConfig configures a Service together with its view of the cluster and its read service.
type testConfig struct {
	Config
	viewConfig
	readConfig

	// These hide the fields of the same name above.
	Topics interface {
		Topics
		clusterview.Topics
	}
	Logs   Logs
	Logger zerolog.Logger
}

type (
	viewConfig = clusterview.Config
	readConfig = read.Config
)

// newService wires a Service as package node does.
func (c testConfig) newService(t testing.TB, peers consumehttp.PeerClient) *Service {
	t.Helper()
	view, reads, cfg, registry := c.viewConfig, c.readConfig, c.Config, prometheus.NewRegistry()
	var err error
	view.Topics, view.Logs, view.Logger = c.Topics, c.Logs, c.Logger
	if cfg.Cluster, err = clusterview.New(view); err != nil {
		t.Fatal(err)
	}
	reads.Cluster, reads.Forwarder, reads.Logger, reads.Registerer = cfg.Cluster, peers, c.Logger, registry
	if cfg.Reads, err = read.New(reads); err != nil {
		t.Fatal(err)
	}
	cfg.Topics, cfg.Logs, cfg.Forwarder, cfg.Logger, cfg.Registerer = c.Topics, c.Logs, peers, c.Logger, registry
	cfg.Ring = thirds{cfg.Cluster, cfg.Generations}
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// testBroker is a broker reduced to what this package sees of it.
type testBroker struct {
	t      testing.TB
	topics *consumingtest.Topics
	logs   *consumingtest.Logs
	kv     *consumingtest.KV
	lead   *fakeLead
	s      *Service
	h      http.Handler // PolarStreams' port, unless clientPort is set
	cfg    testConfig
	http   consumehttp.Config

	clientPort bool
}

func newTestBroker(t testing.TB, change ...func(*testConfig)) *testBroker {
	w := &testBroker{t: t, topics: &consumingtest.Topics{}, logs: consumingtest.NewLogs(), kv: consumingtest.NewKV(), lead: &fakeLead{version: 1}}
	w.cfg = testConfig{Topics: w.topics, Logs: w.logs, Config: Config{Appender: w.logs, KV: w.kv}, viewConfig: viewConfig{Leadership: w.lead}}
	for _, fn := range change {
		fn(&w.cfg)
	}
	w.open()
	return w
}

// open makes a service on what logs and database hold.
func (w *testBroker) open() {
	w.t.Helper()
	cfg := w.cfg
	one := clusterOfOne{Leadership: cfg.Leadership}
	cfg.Lease, cfg.Quorum, cfg.Leaders, cfg.Peers = one, one, one, one
	cfg.Remote = one
	if cfg.Generations == nil {
		cfg.Generations = one
	}
	s := cfg.newService(w.t, consumehttp.PeerClient{})
	w.s, w.h = s, w.router(s)
}

// router serves s over the HTTP transport.
func (w *testBroker) router(s *Service) http.Handler {
	if w.clientPort {
		return routes(w.api(s))
	}
	return routes(w.api(s).ForPolarStreams())
}

func (w *testBroker) api(s *Service) *consumehttp.API {
	cfg := w.http
	cfg.Groups, cfg.Offsets, cfg.Fetcher, cfg.Streams = s.Coordinator, s.Coordinator, s.reads, s.Streamer
	cfg.Blocked = s.Coordinator
	return consumehttp.New(cfg)
}

func routes(api *consumehttp.API) http.Handler {
	r := httpd.NewRouter()
	api.Register(r)
	return r
}

// onClientPort sends further requests to the client port.
func (w *testBroker) onClientPort() *testBroker {
	w.clientPort = true
	w.h = w.router(w.s)
	return w
}

// restart is a crash, or a clean stop if flush was called before, and a start under the next generation.
func (w *testBroker) restart() {
	w.t.Helper()
	w.logs.Restart()
	w.lead.set(w.logs.Version, nil)
	w.open()
}

// flush does what Run does after the commit interval, and at the end.
func (w *testBroker) flush() {
	w.t.Helper()
	if err := w.s.store.FlushDirty(w.t.Context()); err != nil {
		w.t.Fatal(err)
	}
	if err := w.s.store.SaveCache(); err != nil {
		w.t.Fatal(err)
	}
}

// run has the service run until the test ends, or stop is called.
func (w *testBroker) run() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	s := w.s
	go func() { done <- s.Run(ctx) }()
	stopped := false
	stop = func() {
		if stopped {
			return
		}
		stopped = true
		cancel()
		if err := <-done; err != nil {
			w.t.Error(err)
		}
	}
	w.t.Cleanup(stop)
	return stop
}

// produce stores values as one batch.
func (w *testBroker) produce(t topology.Topic, p topology.Partition, values ...string) {
	records := make([]recordbatch.Record, len(values))
	for i, v := range values {
		records[i] = recordbatch.Record{Timestamp: 1_700_000_000_000 + int64(i), Key: []byte("k"), Value: []byte(v)}
	}
	w.logs.Add(t.Log(p), records...)
}

// reply is an answer to a request.
type reply struct {
	status int
	header http.Header
	body   []byte
}

func (r reply) detail() string {
	var p struct{ Detail string }
	_ = json.Unmarshal(r.body, &p)
	return p.Detail
}

// do sends a request, over the connection of ctx if there is one.
func (w *testBroker) do(ctx context.Context, method, target, accept, body string) reply {
	w.t.Helper()
	var in io.Reader
	if body != "" {
		in = strings.NewReader(body)
	}
	req := httptest.NewRequestWithContext(ctx, method, target, in)
	if accept != "" {
		req.Header.Set("Accept", accept)
	}
	return w.send(req)
}

func (w *testBroker) send(req *http.Request) reply {
	rec := httptest.NewRecorder()
	w.h.ServeHTTP(rec, req)
	return reply{rec.Code, rec.Header(), rec.Body.Bytes()}
}

// conn is a connection of its own.
func (w *testBroker) conn() (ctx context.Context, closed func()) {
	ctx, _, closed = httpd.WithConn(context.Background())
	return ctx, closed
}

func (w *testBroker) register(id, group, policy string, topics ...string) {
	w.t.Helper()
	q := url.Values{"consumerId": {id}, "group": {group}, "topic": topics}
	if policy != "" {
		q.Set("onNewGroup", policy)
	}
	if r := w.do(context.Background(), "PUT", "/v1/consumer/register?"+q.Encode(), "", ""); r.status != 200 {
		w.t.Fatalf("register %s: %d %s", id, r.status, r.body)
	}
}

const (
	earliest = "startFromEarliest"
	latest   = "startFromLatest"
)

// poll polls in JSON; extra is more of the query.
func (w *testBroker) poll(id string, extra ...string) reply {
	w.t.Helper()
	q := append([]string{"consumerId=" + url.QueryEscape(id)}, extra...)
	return w.do(context.Background(), "POST", "/v1/consumer/poll?"+strings.Join(q, "&"), w.jsonType(), "")
}

// jsonType returns the simplest JSON encoding that the broker's port serves.
func (w *testBroker) jsonType() string {
	if w.clientPort {
		return codec.RecordsType
	}
	return codec.JSONType
}

// jsonBatch is an element of a JSON answer.
type jsonBatch struct {
	Topic       string            `json:"topic"`
	Token       string            `json:"token"`
	RangeIndex  int               `json:"rangeIndex"`
	Version     int               `json:"version"`
	StartOffset string            `json:"startOffset"`
	Values      []json.RawMessage `json:"values"`
}

func (r reply) batches(t testing.TB) []jsonBatch {
	t.Helper()
	if r.status == http.StatusNoContent {
		return nil
	}
	if r.header.Get("Content-Type") == codec.RecordsType {
		return r.recordBatches(t)
	}
	var list []jsonBatch
	if err := json.Unmarshal(r.body, &list); err != nil || r.status != 200 {
		t.Fatalf("answer %d %s: %v", r.status, r.body, err)
	}
	return list
}

// recordBatches is batches for a response of the type codec.RecordsType.
func (r reply) recordBatches(t testing.TB) (list []jsonBatch) {
	t.Helper()
	var batches []struct {
		Topic, Token string
		StartOffset  int
		Records      []struct{ Value json.RawMessage }
	}
	if err := json.Unmarshal(r.body, &batches); err != nil {
		t.Fatalf("response %s: %v", r.body, err)
	}
	for _, b := range batches {
		batch := jsonBatch{Topic: b.Topic, Token: b.Token, StartOffset: strconv.Itoa(b.StartOffset)}
		for _, record := range b.Records {
			batch.Values = append(batch.Values, record.Value)
		}
		list = append(list, batch)
	}
	return list
}

// values are the values of an answer: "topic@offset=value".
func (r reply) values(t testing.TB) []string {
	t.Helper()
	var list []string
	for _, c := range r.batches(t) {
		offset, err := strconv.Atoi(c.StartOffset)
		if err != nil {
			t.Fatal(err)
		}
		for i, v := range c.Values {
			list = append(list, fmt.Sprintf("%s@%d=%s", c.Topic, offset+i, v))
		}
	}
	return list
}

// committed is where the group stands on a partition, by memory; -1 for nowhere.
func (w *testBroker) committed(group string, t topology.Topic, p topology.Partition) topology.Offset {
	w.t.Helper()
	tp := w.s.store.Topic(t)
	if _, err := w.s.store.Load(tp, p); err != nil {
		w.t.Fatal(err)
	}
	pos, ok := w.s.store.Get(tp, p, group)
	if !ok {
		return -1
	}
	return pos.Offset
}

func equalJSON(t testing.TB, got []byte, want string) {
	t.Helper()
	var a, b bytes.Buffer
	if err := json.Compact(&a, got); err != nil {
		t.Fatalf("%s: %v", got, err)
	}
	if err := json.Compact(&b, []byte(want)); err != nil {
		t.Fatal(err)
	}
	if a.String() != b.String() {
		t.Errorf("got  %s\nwant %s", a.String(), b.String())
	}
}

func (w *testBroker) withWriteTimeout(d time.Duration) *testBroker {
	w.http.WriteTimeout = d
	w.h = w.router(w.s)
	return w
}

// reservedMemory returns the bytes reserved for local and proxied responses.
func (w *testBroker) reservedMemory() int64 {
	return w.s.reader.Memory.Used() + w.s.reads.Proxied.Used()
}

// queuedForMemory returns the number of requests that wait for memory.
func (w *testBroker) queuedForMemory() int64 {
	return w.s.reader.Memory.Queued() + w.s.reads.Proxied.Queued()
}

// gauge returns the value of a gauge without labels.
func (w *testBroker) gauge(name string) float64 {
	w.t.Helper()
	families, err := w.s.cfg.Registerer.(prometheus.Gatherer).Gather()
	for _, f := range families {
		if f.GetName() == name {
			return f.GetMetric()[0].GetGauge().GetValue()
		}
	}
	w.t.Fatalf("no metric %s: %v", name, err)
	return 0
}

// describe returns the description of a group, and whether it exists.
func (w *testBroker) describe(group string) (topology.GroupDetail, bool) {
	w.t.Helper()
	detail, err := w.s.Admin.Group(w.t.Context(), group)
	if err != nil && !errors.Is(err, topology.ErrUnknownGroup) {
		w.t.Errorf("describe group %s: %v", group, err)
	}
	return detail, err == nil
}

// listGroups returns the complete list of groups.
func listGroups(t testing.TB, s *Service) []topology.GroupSummary {
	t.Helper()
	list, err := s.Admin.Groups(t.Context())
	if err != nil {
		t.Errorf("list groups: %v", err)
	}
	return list
}

// session returns the session of a consumer that registered by id.
func (w *testBroker) session(id string) (*proxy.RoutedSession, error) {
	ses, err := w.s.members.Table.Find(members.Key{ID: id}, nil)
	if err != nil {
		return nil, err
	}
	return proxy.SessionOf(ses), nil
}

// tableSize counts the entries of a broker's table of members.
type tableSize struct{ groups, sessions, expired, disconnected int }

func (w *testBroker) tableSize() (size tableSize) {
	table := w.s.members.Table
	size.groups, size.sessions = table.Counts()
	size.expired = int(table.Pools.Expired.Used())
	size.disconnected = int(table.Pools.Disconnected.Used())
	return size
}
