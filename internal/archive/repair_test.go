package archive

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"pgregory.net/rapid"
)

// archived returns the leader of a log that is in n objects of 15 offsets and on the disks.
func (w *world) archived(n int, change ...func(*Config)) *leader {
	w.settings.Tiered = false
	l := w.elect(change...)
	for range n {
		w.produce(5, 1000)
		w.pass(5 * time.Second)
	}
	return l
}

func TestA4EvictionNeedsASharedStore(t *testing.T) {
	inWorld(t, func(w *world) {
		w.unshared = errors.New("only the leader reaches it")
		l := w.elect()
		w.produce(5, 1000)
		w.pass(settle)
		l.wantBounds(0, 0)
	})
}

func TestA19NewEpochListsAgain(t *testing.T) {
	inWorld(t, func(w *world) {
		w.archived(2)
		_ = w.store.Delete(context.Background(), w.objects()[0]) // it went to a bare mount point
		w.locked(func() { w.epoch++ })
		w.pass(5 * time.Second)
		w.locked(func() { w.checkArchived("the log", 0, 0, 30) })
	})
}

func TestA20LostObjectIsUploadedAgain(t *testing.T) {
	inWorld(t, func(w *world) {
		l := w.archived(3)
		l.stop()
		l = w.elect(func(c *Config) { c.UploadBytes = 1 << 20 }) // far more than is lost
		w.pass(5 * time.Second)
		for _, i := range []int{2, 0} {
			_ = w.store.Delete(context.Background(), w.objects()[i])
			l.Recheck(testLog, topology.Offset(15*i+14))
			w.pass(5 * time.Second)
			w.locked(func() { w.checkArchived("the log", 0, 0, 45) })
		}
	})
}

func TestA20KnownLossCostsNoRequests(t *testing.T) {
	inWorld(t, func(w *world) {
		l := w.elect()
		w.produce(5, 1000)
		w.pass(settle)
		_ = w.store.Delete(context.Background(), w.objects()[0])
		before := w.store.Requests(storetest.OpList)
		for range 3 {
			l.Recheck(testLog, 14)
			w.pass(time.Second)
		}
		if n := w.store.Requests(storetest.OpList) - before; n != 1 {
			t.Errorf("%d listings", n)
		}
	})
}

// The lost object may have had the tombstone of a key that an earlier object has.
func TestA20HoleInACompactedLogNeedsABase(t *testing.T) {
	inWorld(t, func(w *world) {
		w.settings.Compacted = true
		l := w.archived(3, func(c *Config) { c.CleanInterval = time.Hour })
		w.compact(10)
		w.locked(func() { w.compaction.Horizon = 45 })
		_ = w.store.Delete(context.Background(), w.objects()[1])
		w.fail(storetest.OpPut, storetest.Fail)
		l.Recheck(testLog, 29)
		w.pass(5 * time.Second)
		if s, _ := l.State(testLog); s != (State{}) {
			t.Fatalf("a cut may rely on %+v", s)
		}
		w.store.SetFaults(nil)
		w.pass(settle)
		if s, _ := l.State(testLog); s != (State{End: 45, Base: 45}) {
			t.Fatalf("state %+v, objects %q", s, w.objects())
		}
	})
}

func TestA21DeletionIsDatedAfterTheNewestCut(t *testing.T) {
	inWorld(t, func(w *world) {
		w.cuts = []Cut{{Time: time.Now()}} // before the topic was created
		l := w.archived(1)
		l.cut()
		w.locked(func() { w.deleted = []topology.Topic{{ID: testLog.Topic, Updated: time.Now().Add(-2 * time.Hour)}} })
		if w.pass(settle); len(w.objects()) != 1 {
			t.Fatal("the objects of a retained cut were deleted")
		}
	})
}

func TestMissingAgreesWithCover(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		offset := func(name string, from, to topology.Offset) topology.Offset {
			return topology.Offset(rapid.Int64Range(int64(from), int64(to)).Draw(t, name))
		}
		base := offset("base", 0, 10)
		var stored []objectstore.Object
		for range rapid.IntRange(0, 8).Draw(t, "objects") {
			o := Object{First: offset("first", 0, 15)}
			if o.Next = offset("next", o.First+1, 16); o.Next <= base && rapid.Bool().Draw(t, "of the base") {
				o.Base = base
			}
			stored = append(stored, objectstore.Object{Key: o.Key(testLog)})
		}
		l, from, to := ParseListing(testLog, stored), offset("from", 0, 8), offset("to", 8, 16)
		var holes []topology.Offset
		for at := from; at < to; at++ {
			if _, err := l.Cover(base, at, at+1); err != nil {
				holes = append(holes, at)
			}
		}
		if first, last, found := l.Missing(base, from, to); found != (len(holes) > 0) || found && (first != holes[0] || last != holes[len(holes)-1]) {
			t.Fatalf("got %d to %d (%t), want the holes %v", first, last, found, holes)
		}
	})
}

func TestSlowListingResumes(t *testing.T) {
	inWorld(t, func(w *world) {
		w.store.PageKeys = 1
		w.archived(13).stop()
		var pages atomic.Int32
		w.store.SetFaults(func(op storetest.Op, key string) storetest.Fault {
			if key != LogPrefix(testLog) {
				return storetest.None
			}
			if time.Sleep(11 * time.Second); pages.Add(1)%5 == 0 {
				return storetest.Fail
			}
			return storetest.None
		})
		l := w.elect()
		w.pass(4 * time.Minute)
		if s, ok := l.State(testLog); !ok || s.End != w.end || pages.Load() > 18 {
			t.Errorf("state %+v (%t) after %d pages", s, ok, pages.Load())
		}
	})
}

func TestFailedUploadListsOnlyTheTail(t *testing.T) {
	inWorld(t, func(w *world) {
		w.store.PageKeys = 1
		l := w.archived(5)
		before := w.store.Requests(storetest.OpList)
		var pages atomic.Int32
		w.store.SetFaults(func(op storetest.Op, key string) storetest.Fault {
			if op == storetest.OpPut {
				return storetest.LoseResponse
			} else if key == LogPrefix(testLog) {
				pages.Add(1)
			}
			return storetest.None
		})
		w.produce(5, 1000)
		w.pass(5 * time.Second)
		if s, _ := l.State(testLog); s.End != w.end || pages.Load() != 1 {
			t.Errorf("state %+v after %d pages and %d listings", s, pages.Load(), w.store.Requests(storetest.OpList)-before)
		}
	})
}

func TestSlowFailuresAreLogged(t *testing.T) {
	for _, op := range []storetest.Op{storetest.OpList, storetest.OpPut} {
		inWorld(t, func(w *world) {
			var logged bytes.Buffer
			w.fail(op, storetest.Hang)
			l := w.elect(func(c *Config) { c.Logger, c.CleanInterval = zerolog.New(zerolog.SyncWriter(&logged)), time.Hour })
			w.produce(5, 1000)
			w.pass(requestTimeout + 5*time.Second)
			if l.stop(); !strings.Contains(logged.String(), `"level":"warn"`) {
				t.Errorf("%s hangs, and the log has %s", op, &logged)
			}
		})
	}
}

// The first two requests hang, and hold all encoders of a small broker.
func TestBacklogIsUploadedInParallel(t *testing.T) {
	integration.Test(t)
	for limit, want := range map[int64]int32{256 << 20: 2, 0: 3} {
		inWorld(t, func(w *world) {
			w.settings.Tiered = false
			w.produce(50, 1<<20)
			var puts, atFirst atomic.Int32
			began := time.Now()
			w.store.SetFaults(func(op storetest.Op, _ string) storetest.Fault {
				if op != storetest.OpPut {
					return storetest.None
				}
				if time.Since(began) < minPatience {
					atFirst.Add(1)
				}
				if puts.Add(1) <= 2 {
					return storetest.Hang
				}
				return storetest.None
			})
			l := w.elect(func(c *Config) { c.MemoryLimit = limit })
			w.pass(3 * minPatience)
			if s, _ := l.State(testLog); s.End != w.end || atFirst.Load() != want {
				t.Errorf("limit %d: %d uploads at once reached offset %d of %d", limit, atFirst.Load(), s.End, w.end)
			}
		})
	}
}
