package archive

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// The time is that of the bubble, so the test measures only waiting for the store.
func TestReadAheadHidesLatency(t *testing.T) {
	integration.Test(t)
	inWorld(t, func(w *world) {
		const mib = 40
		l := w.elect()
		w.produce(4*mib, 1<<18)
		w.pass(settle)
		w.store.SetFaults(func(storetest.Op, string) storetest.Fault {
			time.Sleep(50 * time.Millisecond)
			return storetest.None
		})
		began := time.Now()
		if err := l.readAll(); err != nil {
			t.Fatal(err)
		}
		if took, gets := time.Since(began), w.store.Requests(storetest.OpGet); took > 500*time.Millisecond || gets > mib+3 {
			t.Errorf("%d MiB took %s and %d requests", mib, took, gets)
		}
	})
}

func TestCacheIsBoundedAndShared(t *testing.T) {
	inWorld(t, func(w *world) {
		const limit = 8 << 20
		l := w.elect(func(c *Config) { c.CacheBytes = limit })
		w.produce(16, 1<<20)
		w.pass(settle)
		read := func(principal string, at topology.Offset) error {
			_, err := l.Read(core.WithCaller(context.Background(), core.Caller{Principal: principal}), testLog, at, w.end, 1, false)
			w.pass(0)
			return err
		}
		_ = read("greedy", 0) // the index
		var fault atomic.Int64
		fault.Store(int64(storetest.Hang))
		w.store.SetFaults(func(storetest.Op, string) storetest.Fault { return storetest.Fault(fault.Load()) })
		for at := topology.Offset(0); at < 45; at += 3 {
			_ = read("greedy", at)
		}
		fault.Store(int64(storetest.None))
		if used := l.cache.pool.Used(); used > fair.Bound(limit) {
			t.Fatalf("the cache holds %d bytes", used)
		}
		if err := read("light", 45); !errors.Is(err, ErrPending) {
			t.Fatal(err)
		}
		if err := read("light", 45); err != nil {
			t.Fatalf("another principal: %v", err)
		}
	})
}

func TestTimesAreFoundWithoutScanning(t *testing.T) {
	inWorld(t, func(w *world) {
		l := w.elect()
		var times []int64
		for i := range 4 {
			times = append(times, time.Now().UnixMilli())
			w.locked(func() { w.append(w.newBatch(100, int64(1000*(i+1))), true) })
			w.pass(settle)
		}
		spans, err := l.TimeSpans(context.Background(), testLog, 4, 12)
		if err != nil || len(spans) != 3 || spans[0] != (TimeSpan{4, 6, 2000}) || spans[2] != (TimeSpan{9, 12, 4000}) {
			t.Errorf("spans %v, %v", spans, err)
		}
		for ms, want := range map[int64]topology.Offset{times[2] - 1: 6, times[2]: 6, math.MaxInt64: 12} {
			if at, err := l.OffsetForTime(context.Background(), testLog, 0, 12, ms); at != want || err != nil {
				t.Errorf("offset for %d: %d, %v; want %d", ms, at, err, want)
			}
		}
		if gets := w.store.Requests(storetest.OpGet); gets != 1 {
			t.Errorf("%d objects were read", gets)
		}
	})
}

func (l *leader) wantDamageReports(want float64) {
	l.t.Helper()
	if got := testutil.ToFloat64(l.metrics.unreadable); got != want {
		l.t.Errorf("damage was reported %v times, want %v", got, want)
	}
}

// A paused broker can lead again before its next step notices that another broker has led.
func TestA2ListingEndsWithItsGeneration(t *testing.T) {
	inWorld(t, func(w *world) {
		paused := w.elect()
		w.produce(5, 1000)
		w.pass(settle)
		successor := w.elect()
		w.produce(5, 1000)
		w.pass(settle)
		successor.stop()
		w.locked(func() {
			w.generation++
			paused.term, paused.local, paused.knownEnd = w.generation, w.start, w.end
		})
		paused.wantBounds(0, 30)
		if s, known := paused.State(testLog); known || s != (State{End: 30}) {
			t.Errorf("before a new listing, the state is %+v and known=%t", s, known)
		}
		if err := paused.readAll(); err != nil {
			t.Error(err)
		}
		paused.wantDamageReports(0)
	})
}

// The logical start can pass an offset after a reader has checked it.
func TestA5ExpiredRecordsAreNotDamage(t *testing.T) {
	inWorld(t, func(w *world) {
		w.settings.Retention = Limits{Age: time.Hour}
		l := w.elect()
		w.produce(5, 1000)
		w.pass(2 * time.Hour)
		w.produce(5, 1000)
		w.pass(settle)
		l.wantBounds(15, 30)
		if _, err := l.Read(t.Context(), testLog, 14, 30, 1, true); !errors.Is(err, topology.ErrUnavailable) {
			t.Errorf("read: %v", err)
		}
		if _, err := l.TimeSpans(t.Context(), testLog, 14, 30); !errors.Is(err, topology.ErrUnavailable) {
			t.Errorf("search by time: %v", err)
		}
		l.wantDamageReports(0)

		_ = w.store.Delete(t.Context(), w.objects()[0])
		_ = l.readAll()
		l.wantDamageReports(1)
	})
}

func TestA5DownloadOfADeletedObjectIsNotDamage(t *testing.T) {
	for name, overtake := range map[string]func(*leader){
		"by DeleteRecords":   func(l *leader) { l.world.starts, l.knownStarts = 16, 16 },
		"by a leader change": func(l *leader) { l.generation++; l.term++ },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				l := w.elect()
				w.produce(5, 1000)
				w.pass(settle)
				_ = w.store.Delete(t.Context(), w.objects()[0])
				w.store.SetFaults(func(op storetest.Op, _ string) storetest.Fault {
					if op == storetest.OpGet {
						w.locked(func() { overtake(l) })
					}
					return storetest.None
				})
				_, _ = l.Read(t.Context(), testLog, 0, 15, 1, false)
				w.pass(0)
				if gets := w.store.Requests(storetest.OpGet); gets != 1 {
					t.Fatalf("%d downloads", gets)
				}
				l.wantDamageReports(0)
			})
		})
	}
}
