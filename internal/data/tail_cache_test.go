package data_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// newTailRig returns a rig, and a function that reads its metrics.
func newTailRig(t *testing.T) (_ *rig, metric func(name string) int) {
	registry := prometheus.NewRegistry()
	r := newRig(t, func(cfg *data.Config) {
		cfg.Registerer, cfg.SegmentBytes, cfg.IndexInterval = registry, 8<<20, 64<<10
	})
	return r, func(name string) int {
		families, _ := registry.Gather()
		for _, f := range families {
			if m := f.Metric[0]; f.GetName() == "skein_log_tail_cache_"+name {
				return int(m.GetCounter().GetValue() + m.GetGauge().GetValue())
			}
		}
		return -1
	}
}

// follow appends a batch, which each of the consumers reads from its middle.
func (r *rig) follow(log topology.LogID, value string, consumers int) {
	from := r.store.Info(log).End
	r.put(log, value, 2)
	want, _, _ := r.store.ReadTo(log, from, from+2, 1<<20, nil)
	for range consumers {
		got, _, err := r.store.Read(log, from+1, 1<<20, nil)
		if err != nil || got.Next != from+2 || len(got.Batches) != 1 || !bytes.Equal(got.Batches[0].Bytes, want.Bytes) || !bytes.Equal(got.Bytes, want.Bytes) {
			r.t.Fatalf("read at %d: %d batches up to %d, %v", from+1, len(got.Batches), got.Next, err)
		}
	}
}

func TestConsumersAtTheTailShareOneRead(t *testing.T) {
	r, metric := newTailRig(t)
	r.put(logID(0), "first", 1)
	for i := range 100 {
		r.follow(logID(0), strings.Repeat("x", 100*i), 10)
	}
	if hits := metric("hits_total"); hits != 900 {
		t.Errorf("%d of 1000 reads were shared", hits)
	}
	for range 20 {
		from := r.store.Info(logID(0)).End
		r.put(logID(0), "alone", 1)
		if _, _, err := r.store.Read(logID(0), from, 1<<20, nil); err != nil {
			t.Fatal(err)
		}
	}
	if size := metric("bytes"); size != 0 {
		t.Errorf("a single consumer keeps %d bytes cached", size)
	}
}

func TestTailCacheIsBounded(t *testing.T) {
	r, metric := newTailRig(t)
	for p := range 60 {
		r.put(logID(p), "first", 1)
		r.follow(logID(p), strings.Repeat("x", 50_000), 2)
	}
	if size := metric("bytes"); size < 3<<20 || size > 4<<20 {
		t.Errorf("the cache holds %d bytes", size)
	}
}
