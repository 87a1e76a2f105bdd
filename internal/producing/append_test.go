package producing

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

func TestHTTPResponseTimeout(t *testing.T) { // 504: the outcome is not known
	store, g := fixture.NewStore(), fixture.NewGate(t)
	store.Before = g.Before
	d := newTestProducer(t, CoalescerConfig{Replicator: fixture.Replicate(store)}, func(cfg *ProducerConfig) { cfg.ResponseTimeout = 20 * time.Millisecond })
	if w := d.do(fixture.Call{Body: "x"}); w.Code != 504 || !strings.HasPrefix(fixture.Detail(w), "outcome unknown") {
		t.Errorf("%d %s", w.Code, fixture.Detail(w))
	}
	if used := d.budget.Used(); used == 0 {
		t.Error("the round still holds the records, the budget does not know")
	}
	close(g.Open)
	fixture.Until(t, "the budget is free", func() bool { return d.budget.Used() == 0 })
}

func TestAppendInProcess(t *testing.T) {
	d := newTestProducer(t, CoalescerConfig{}, nil)
	records := core.Records{{Key: []byte("a"), Value: []byte("1")}, {Key: []byte("b"), Value: []byte("2")}, {Key: []byte("a"), Value: []byte("3")}}
	for _, retry := range []bool{false, true} {
		res, err := d.producer.Append(t.Context(), core.Caller{}, &core.AppendRequest{Topic: "new", Records: records, IdempotencyKey: "k", WantReceipts: true})
		if err != nil || res.Duplicate != retry || res.Receipts.Len() != len(records) {
			t.Fatalf("retry=%v: %+v, %v", retry, res, err)
		}
		topic, _ := d.topics.Lookup("new")
		for i, want := range records {
			at := res.Receipts.At(i)
			if got := d.store.Records(t, topic.Log(at.Partition))[at.Offset]; !bytes.Equal(got.Value, want.Value) {
				t.Errorf("receipt %d points to %q, want %q", i, got.Value, want.Value)
			}
		}
		res.Receipts.Release()
	}
	for name, r := range map[string]*core.AppendRequest{
		"no records":         {Topic: "a"},
		"negative partition": {Topic: "a", Records: records, Partition: -1, HasPartition: true},
	} {
		if _, err := d.producer.Append(t.Context(), core.Caller{}, r); !errors.Is(err, topology.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, r := range map[string]*core.EncodedRequest{
		"no batches":                  {Topic: "a", HasPartition: true},
		"batches without a partition": {Topic: "a", Batches: []byte(fixture.Batch(0, "x"))},
	} {
		if _, err := d.producer.AppendEncoded(t.Context(), core.Caller{}, r); !errors.Is(err, topology.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestPipelinedAppendsAreAcknowledgedInOrder(t *testing.T) {
	const n = 100
	d, acks := newTestProducer(t, CoalescerConfig{}, nil), make(chan core.AppendAck, n)
	r := &core.PipelinedRequest{Topic: "a", Partition: 3, HasPartition: true, Records: make(core.Records, 2)}
	r.Stream = &core.AppendStream{OnAcks: func(list []core.AppendAck) {
		for _, a := range list {
			acks <- a
		}
	}}
	for r.Tag = range n {
		if err := d.producer.AppendPipelined(t.Context(), core.Caller{}, r); err != nil {
			t.Fatal(err)
		}
	}
	for i := range uint32(n) {
		if got, want := <-acks, (core.AppendAck{Tag: i, Partition: 3, Offset: topology.Offset(2 * i)}); got != want {
			t.Fatalf("got %+v, want %+v", got, want)
		}
	}
}
