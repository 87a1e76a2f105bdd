package producing

import (
	"cmp"
	"fmt"
	"net/http/httptest"
	"testing"

	_ "github.com/skeinmq/skein/internal/base/testgc"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
	"github.com/skeinmq/skein/internal/producing/fixture"
	"github.com/skeinmq/skein/internal/transport/httpd"
	"github.com/skeinmq/skein/internal/transport/producehttp"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	recordbatch.Warm()
	goleak.VerifyTestMain(m)
}

// testCoalescer is a Coalescer that runs until the test ends.
type testCoalescer struct {
	*Coalescer
	store  *fixture.Store
	routes *fixture.Router
	stop   func()
}

// newTestCoalescer fills the missing dependencies of cfg with fakes.
func newTestCoalescer(cfg CoalescerConfig) (r *testCoalescer, err error) {
	r = &testCoalescer{store: fixture.NewStore(), routes: &fixture.Router{}}
	if cfg.Replicator == nil {
		cfg.Replicator = fixture.Replicate(r.store)
	}
	if single, ok := cfg.Replicator.(*fixture.Replicator); ok {
		single.Release = func(batch []byte) { r.Release(batch) }
		if store, ok := single.Store.(*fixture.Store); ok {
			r.store = store
		}
	}
	var peers fixture.NoPeers
	cfg.Router, cfg.Logs = cmp.Or[Router](cfg.Router, r.routes), cmp.Or[dedup.LogReader](cfg.Logs, r.store)
	cfg.Forwarder, cfg.Learn = cmp.Or[Forwarder](cfg.Forwarder, peers), peers.Learn
	if cfg.Known == nil {
		cfg.Known = peers.Known
	}
	r.Coalescer, err = NewCoalescer(cfg)
	return r, err
}

func runCoalescer(t testing.TB, cfg CoalescerConfig) *testCoalescer {
	t.Helper()
	r, err := newTestCoalescer(cfg)
	if err != nil {
		t.Fatal(err)
	}
	r.stop = fixture.Run(t, r.Run)
	return r
}

// putOne puts one record and waits for it.
func (r *testCoalescer) putOne(t testing.TB, topic topology.Topic, p topology.Partition, value string) (topology.Offset, error) {
	t.Helper()
	w := &write{destination: destinationIn(&topic, p), requests: 1, now: r.now(),
		records: []recordbatch.Record{{Timestamp: 5, Value: []byte(value)}}}
	w.bytes = bytesOf(w.records)
	if err := r.put(w); err != nil {
		return 0, err
	}
	<-w.span.done()
	return w.span.offset(), w.span.err()
}

func numbered(prefix string, n int) []string {
	list := make([]string, n)
	for i := range list {
		list[i] = fmt.Sprintf("%s%d", prefix, i)
	}
	return list
}

// testProducer is a Producer behind a router.
type testProducer struct {
	*testCoalescer
	producer *Producer
	topics   *fixture.Topics
	handler  *producehttp.Handler
	router   *httpd.Router
}

func newTestProducer(t testing.TB, cc CoalescerConfig, change func(*ProducerConfig)) *testProducer {
	t.Helper()
	d := &testProducer{testCoalescer: runCoalescer(t, cc), topics: fixture.NewTopics(fixture.TopicA), router: httpd.NewRouter()}
	cfg := ProducerConfig{Coalescer: d.Coalescer, Topics: d.topics}
	if change != nil {
		change(&cfg)
	}
	p, err := NewProducer(cfg)
	if err != nil {
		t.Fatal(err)
	}
	d.handler = handlerOf(p)
	d.handler.Register(d.router)
	d.producer = p
	return d
}

func (d *testProducer) do(c fixture.Call) *httptest.ResponseRecorder { return c.Do(d.router) }

func handlerOf(p *Producer) *producehttp.Handler {
	return producehttp.NewHandler(producehttp.Config{
		Appender: p, Budget: p.cfg.Coalescer.Budget(), MaxRequestBytes: p.cfg.MaxRequestBytes, Registerer: p.cfg.Registerer,
	})
}

const (
	typeLines       = "application/x-ndjson"
	typeRecords     = "application/vnd.skein.records+json"
	typeBatches     = "application/vnd.skein.recordbatch"
	headerDuplicate = "Skein-Duplicate"
	headerLeader    = "Skein-Leader"
	reasonStale     = "stale-sequence"
	reasonGap       = "sequence-gap"
)
