package archive

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// settle is long enough for any retry, and for an upload, its confirmation and an eviction.
const settle = 45 * time.Second

func (w *world) objects() (keys []string) {
	for _, key := range w.store.Keys() {
		if strings.HasPrefix(key, "topics/") {
			keys = append(keys, key)
		}
	}
	return keys
}

func TestA1ObjectsHoldOnlyCommittedRecords(t *testing.T) {
	inWorld(t, func(w *world) {
		l := w.elect()
		w.begin(true)()
		w.begin(false)()
		w.produce(1, 100)
		stable := w.end
		abort := w.begin(false)
		w.produce(10, 1000)
		w.pass(settle)
		l.wantBounds(0, stable)
		abort()
		w.pass(settle)
		l.wantBounds(0, w.end)
		if err := l.readAll(); err != nil {
			t.Fatal(err)
		}
	})
}

// A2: the archived end is that of the contiguous chain, not of the last object.
func TestA2UploadsResumeAtAHole(t *testing.T) {
	inWorld(t, func(w *world) {
		w.settings.Tiered = false
		first := w.elect()
		for range 3 {
			w.produce(5, 1000)
			w.pass(settle)
		}
		first.stop()
		_ = w.store.Delete(context.Background(), w.objects()[1])
		w.settings.Tiered = true
		l := w.elect()
		w.pass(settle)
		l.wantBounds(0, w.end)
	})
}

func TestA3FirstLogicalStartFollowsRetentionInProgress(t *testing.T) {
	inWorld(t, func(w *world) {
		w.settings.Tiered = false
		l := w.elect()
		w.produce(10, 100)
		if !l.MayRetain(testLog, 12) {
			t.Fatal("the store's retention must apply to a log without a logical start")
		}
		w.locked(func() { w.settings.Tiered = true })
		w.pass(settle)
		l.wantBounds(12, 30)
		w.locked(func() { w.settings.Tiered = false })
		w.pass(settle)
		if l.wantBounds(12, 30); l.MayRetain(testLog, 30) {
			t.Fatal("the store's retention would remove records without moving the logical start")
		}
	})
}

func TestA4NothingIsEvictedBeforeItIsListed(t *testing.T) {
	inWorld(t, func(w *world) {
		w.settings.Local = Limits{Age: time.Hour}
		l := w.elect()
		w.produce(5, 1000)
		w.pass(settle)
		_ = w.store.Delete(context.Background(), w.objects()[0])
		w.fail(storetest.OpPut, storetest.Fail)
		w.pass(2 * time.Hour)
		if l.wantBounds(0, 0); l.Totals().Lag < 30*time.Minute {
			t.Errorf("lag %s during the outage", l.Totals().Lag)
		}
		w.store.SetFaults(nil)
		w.pass(settle)
		if l.wantBounds(0, 15); l.Totals().Lag != 0 {
			t.Errorf("lag %s after the outage", l.Totals().Lag)
		}
	})
}

func TestA4EvictionWaitsForProducerState(t *testing.T) {
	inWorld(t, func(w *world) {
		w.evictable = 6
		l := w.elect()
		w.produce(5, 1000)
		w.pass(settle)
		l.wantBounds(0, 6)
	})
}

// A4: under disk pressure, a broker evicts what is archived, and only that.
func TestA4PressureEvictsOnlyArchivedRecords(t *testing.T) {
	inWorld(t, func(w *world) {
		w.settings.Local = Limits{}
		l := w.elect()
		w.produce(4, 1<<20)
		w.pass(settle)
		l.wantBounds(0, 0)
		w.fail(storetest.OpPut, storetest.Fail)
		w.produce(4, 1<<20)
		w.locked(func() { w.settings.Pressed, w.foreign = true, errors.New("not mounted") })
		w.pass(settle)
		l.wantBounds(0, 0)
		w.locked(func() { w.foreign = nil })
		w.pass(2 * settle)
		l.wantBounds(0, 12)
	})
}

func TestA5DamageIsNeverSkipped(t *testing.T) {
	for name, damage := range map[string]func(w *world, key string, object []byte){
		"missing":     func(w *world, key string, _ []byte) { _ = w.store.Delete(context.Background(), key) },
		"record":      func(w *world, key string, b []byte) { b[200]++; _ = w.store.Put(context.Background(), key, b) },
		"base offset": func(w *world, key string, b []byte) { b[7]++; _ = w.store.Put(context.Background(), key, b) },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				l := w.elect()
				for range 3 {
					w.produce(5, 1000)
					w.pass(settle)
				}
				key := w.objects()[1]
				intact, _ := w.store.Get(context.Background(), key, 0, -1)
				damage(w, key, append([]byte(nil), intact...))
				for range 2 { // before and after the next listing
					if err := l.readAll(); !errors.Is(err, topology.ErrUnavailable) {
						t.Fatalf("read: %v", err)
					}
					w.pass(settle)
				}
				_ = w.store.Put(context.Background(), key, intact)
				_ = l.readAll() // asks for a listing
				w.pass(settle)
				if err := l.readAll(); err != nil {
					t.Fatalf("read after the repair: %v", err)
				}
			})
		})
	}
}

func TestA6RetentionDoesNotWaitForTheStore(t *testing.T) {
	inWorld(t, func(w *world) {
		w.settings.Retention = Limits{Age: time.Minute}
		l := w.elect()
		w.produce(5, 1000)
		w.pass(10 * time.Second)
		l.wantBounds(0, 15)
		w.store.SetFaults(func(storetest.Op, string) storetest.Fault { return storetest.Hang })
		began := time.Now()
		if _, err := l.Read(context.Background(), testLog, 0, 15, 1<<20, false); !errors.Is(err, ErrPending) || time.Since(began) > 0 {
			t.Errorf("a read without waiting took %s: %v", time.Since(began), err)
		}
		w.produce(5, 1000)
		l = w.elect() // it has no listing
		w.pass(80 * time.Second)
		l.wantBounds(30, 30)
	})
}

func TestA7ObjectsStayForTheOldestBackup(t *testing.T) {
	inWorld(t, func(w *world) {
		l := w.elect()
		w.produce(5, 1000)
		w.pass(settle)
		l.cut()
		if err := l.deleteRecords(15); err != nil {
			t.Fatal(err)
		}
		l.cut()
		if w.pass(time.Hour); len(w.objects()) != 1 {
			t.Fatalf("objects while a backup needs one: %q", w.objects())
		}
		w.locked(func() { w.cuts = w.cuts[1:] })
		if w.pass(settle); len(w.objects()) != 0 {
			t.Fatalf("objects that nothing needs: %q", w.objects())
		}
	})
}

// A7: retention moves the start on the leader first, and its successor may keep the records.
func TestA7DeposedLeaderDeletesNothing(t *testing.T) {
	inWorld(t, func(w *world) {
		w.settings.Tiered = false
		deposed := w.elect()
		w.produce(5, 1000)
		w.pass(settle)
		w.locked(func() { w.generation, deposed.local = w.generation+1, 15 })
		if w.pass(settle); len(w.objects()) != 1 {
			t.Fatalf("objects: %q", w.objects())
		}
	})
}

func TestA7DeletedTopicOutlivesItsTombstone(t *testing.T) {
	inWorld(t, func(w *world) {
		l := w.elect()
		w.produce(5, 1000)
		w.pass(settle)
		l.cut()
		w.fail(storetest.OpPut, storetest.Fail)
		w.locked(func() { w.deleted = []topology.Topic{{ID: testLog.Topic, Updated: time.Now()}} })
		if w.pass(settle); len(l.Unmarked()) != 1 {
			t.Fatal("the tombstone was released before the store had a marker")
		}
		w.store.SetFaults(nil)
		if w.pass(settle); len(l.Unmarked()) != 0 || len(w.objects()) != 1 {
			t.Fatalf("unmarked %v, keys %q", l.Unmarked(), w.store.Keys())
		}
		w.locked(func() { w.deleted, w.cuts = nil, []Cut{{Time: time.Now()}} })
		if w.pass(settle); len(w.store.Keys()) != 0 {
			t.Fatalf("keys after the last backup of the topic: %q", w.store.Keys())
		}
	})
}

func TestA8OtherHistoryStopsEviction(t *testing.T) {
	for name, batches := range map[string]int{"shorter": 2, "longer": 8} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.settings.Tiered = false
				first := w.elect()
				w.produce(5, 1000)
				w.pass(settle)
				first.stop()
				w.batches, w.end, w.settings.Tiered = w.batches[:1], 3, true // the disks are restored from a copy
				w.produce(batches, 900)
				l := w.elect()
				w.pass(settle)
				l.wantBounds(0, 0)
				if _, ok := l.State(testLog); ok || l.Totals().Diverged != 1 || len(w.objects()) != 1 {
					t.Fatalf("state known: %t, totals %+v, objects %q", ok, l.Totals(), w.objects())
				}
				_ = w.store.Delete(context.Background(), w.objects()[0])
				w.pass(settle)
				l.wantBounds(0, w.end)
			})
		})
	}
}

func TestA9TombstonesStayUntilTheyAreArchived(t *testing.T) {
	inWorld(t, func(w *world) {
		w.settings = Log{ID: testLog, Compacted: true}
		l := w.elect()
		w.produce(2, 100)
		w.pass(settle)
		if h := l.Horizon(testLog, 3); h != 0 {
			t.Fatalf("horizon %d before the upload", h)
		}
		w.pass(settle)
		if h := l.Horizon(testLog, 3); h != 3 {
			t.Fatalf("horizon %d after the upload", h)
		}
	})
}

// A9: a topic that was tiered before it was compacted has records that compaction never sees.
func TestA9TombstonesStayAboveEvictedRecords(t *testing.T) {
	inWorld(t, func(w *world) {
		l := w.elect()
		w.produce(2, 100)
		w.pass(settle)
		if h := l.Horizon(testLog, 6); h != 0 {
			t.Fatalf("horizon %d", h)
		}
	})
}

// compact empties all batches but the last keep.
func (w *world) compact(keep int) {
	w.locked(func() {
		for i := range w.batches[:len(w.batches)-keep] {
			old := w.batches[i].Header
			empty := recordbatch.AppendHole(nil, old.BaseOffset, old.Next(), old.AppendTime())
			h, _ := recordbatch.Check(empty)
			w.batches[i] = stored{Batch: data.Batch{Header: h, Bytes: empty}}
		}
		w.compaction = topology.Compaction{Target: w.end, Cleaned: w.end}
	})
}

func TestA10OnlyACompleteBaseReplacesObjects(t *testing.T) {
	inWorld(t, func(w *world) {
		w.settings = Log{ID: testLog, Compacted: true}
		l := w.elect()
		w.produce(100, 1000)
		w.pass(settle)
		l.stop()
		part := Object{First: 0, Next: 30, Base: 290}
		_ = w.store.Put(context.Background(), part.Key(testLog), []byte("the first part of an abandoned base"))
		l = w.elect()
		w.pass(settle)
		if s, _ := l.State(testLog); s != (State{End: 300}) {
			t.Fatalf("state with an incomplete base: %+v", s)
		}
		w.compact(2)
		w.pass(settle)
		w.produce(5, 1000)
		w.pass(settle)
		if s, _ := l.State(testLog); s != (State{End: 315, Base: 300}) || len(w.objects()) != 2 || l.Totals().ArchivedBytes > 10_000 {
			t.Fatalf("state %+v, totals %+v, objects %q", s, l.Totals(), w.objects())
		}
		w.locked(func() { w.checkArchived("the base and its successor", 300, 0, 315) })
	})
}

func TestA10BaseReplacesManySmallObjects(t *testing.T) {
	inWorld(t, func(w *world) {
		w.settings = Log{ID: testLog, Compacted: true}
		l := w.elect(func(c *Config) { c.UploadBytes = 0 })
		for range 100 {
			w.produce(1, 100)
			w.compact(1)
			l.Horizon(testLog, w.end) // asks for an upload, as a day without one would
			w.pass(settle)
		}
		puts := w.store.Requests(storetest.OpPut)
		if objects := len(w.objects()); objects > 32 || puts < 100 || puts > 104 {
			t.Fatalf("the archive of a few KiB has %d objects after %d uploads", objects, puts)
		}
	})
}

// Eviction proceeds in eighths of the local limit, but must not list the store for each.
func TestSlowLogNeedsFewRequests(t *testing.T) {
	inWorld(t, func(w *world) {
		w.settings.Local = Limits{Age: 8 * time.Minute}
		w.elect(func(c *Config) { c.UploadBytes, c.CleanInterval = 0, time.Hour })
		for range 40 {
			w.produce(1, 100)
			w.pass(time.Minute)
		}
		if puts, lists := w.store.Requests(storetest.OpPut), w.store.Requests(storetest.OpList); puts < 3 || puts > 5 || lists > puts+2 {
			t.Errorf("%d uploads and %d listings", puts, lists)
		}
	})
}
