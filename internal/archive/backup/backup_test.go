package backup

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transactions/txnlog/txnstate"
)

var (
	partitionsFlag = flag.Int("partitions", 300, "partitions in TestRequestsDoNotGrowWithThePartitions")
	cutsFlag       = flag.Int("cuts", 15, "cuts in that test")
)

// scenario runs a test in a world with one partition, a cut each second and a retention of a minute.
func scenario(t *testing.T, run func(t *testing.T, w *world, l *modelLog)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, time.Second, time.Minute)
		var l *modelLog
		w.do(func() { l = w.addTopic("t", 1)[0] })
		run(t, w, l)
	})
}

func (w *world) produce(l *modelLog, producer int64, values ...string) {
	w.do(func() {
		for _, v := range values {
			l.write(producer, []byte(v))
		}
	})
}

func (w *world) cuts() []cut.Info {
	cuts, err := cut.List(context.Background(), w.store)
	if err != nil {
		w.t.Fatal(err)
	}
	return cuts
}

func (w *world) load(info cut.Info) *cut.Cut {
	c, err := cut.Load(context.Background(), w.store, info.Key)
	if err != nil {
		w.t.Fatal(err)
	}
	return c
}

// next waits for the first cut that begins after now.
func (w *world) next() *cut.Cut {
	w.t.Helper()
	for since := time.Now(); time.Since(since) < 10*time.Minute; time.Sleep(w.interval / 10) {
		cuts := w.cuts()
		if i := slices.IndexFunc(cuts, func(i cut.Info) bool { return i.Time.After(since) }); i >= 0 {
			return w.load(cuts[i])
		}
	}
	w.t.Fatalf("no cut was taken: %+v", w.brokers[0].service.Status())
	return nil
}

// expect compares the values of a log in a cut.
func (w *world) expect(c *cut.Cut, l *modelLog, want ...string) {
	w.t.Helper()
	var got []string
	err := cut.Read(context.Background(), w.store, c.Log(l.id), 0, func(_ recordbatch.Header, batch []byte) error {
		records, err := new(recordbatch.Decoder).Decode(batch)
		for _, r := range records {
			got = append(got, string(r.Value))
		}
		return err
	})
	if err != nil || !slices.Equal(got, want) {
		w.t.Fatalf("the cut from %s has %.20q, error %v; want %.20q", c.Time, got, err, want)
	}
}

func (w *world) failStore(fault storetest.Fault, prefix string) {
	w.store.SetFaults(func(op storetest.Op, key string) storetest.Fault {
		if strings.HasPrefix(key, prefix) {
			return fault
		}
		return storetest.None
	})
}

func (w *world) packBytes() (n int64) {
	packs, _ := cut.ListPacks(context.Background(), w.store, clusterID.String())
	for _, p := range packs {
		n += p.Bytes
	}
	return n
}

func TestA12OpenTransactionsAreUploadedOnce(t *testing.T) {
	scenario(t, func(t *testing.T, w *world, l *modelLog) {
		large := strings.Repeat("x", 2*mergeBytes)
		w.produce(l, 1, large)
		w.produce(l, 2, "aborted")
		w.produce(l, 0, "plain")
		first := w.next()
		w.do(func() { l.mark(2, false) })
		w.produce(l, 2, "again")
		w.expect(w.next(), l, "plain")
		w.do(func() { l.mark(1, true); l.mark(2, true) })
		w.next()
		w.expect(w.next(), l, large, "plain", "again")
		if w.expect(first, l, "plain"); w.packBytes() > int64(len(large))+1000 {
			t.Errorf("packs take %d bytes", w.packBytes())
		}
	})
}

func TestA13StuckTransactionMarksTheCut(t *testing.T) {
	scenario(t, func(t *testing.T, w *world, l *modelLog) {
		consistent := w.next()
		w.do(func() { w.applying["stuck"] = 1 })
		w.produce(l, 0, "part")
		c := w.next()
		if w.expect(c, l, "part"); !strings.Contains(c.Inconsistent, "still being applied") {
			t.Errorf("Inconsistent = %q", c.Inconsistent)
		}
		for _, b := range w.brokers {
			if s := b.service.Status(); !s.Consistent.Equal(consistent.Time) {
				t.Errorf("broker %d reports %+v, want the cut from %s", b.self, s, consistent.Time)
			}
		}
	})
}

func TestA13ExpiredPauseMarksTheCut(t *testing.T) {
	scenario(t, func(t *testing.T, w *world, l *modelLog) {
		w.next()
		slow := w.brokers[(w.leaderOf("backup").self+1)%3]
		for slow.gate.Closed() == nil {
			time.Sleep(100 * time.Microsecond)
		}
		w.do(func() { slow.stall = 2 * maxPause })
		before := len(w.cuts())
		if time.Sleep(maxPause + time.Millisecond); slow.gate.Closed() != nil {
			t.Error("commits are still paused")
		}
		if w.next(); w.cuts()[before].Consistent {
			t.Error("the cut counts as consistent")
		}
	})
}

// A leader that misses a write, because it is replaced or does not know the topic, must fail the cut.
func TestA13CutNeedsInformedLeaders(t *testing.T) {
	scenario(t, func(t *testing.T, w *world, l *modelLog) {
		w.produce(l, 0, "a")
		w.next()
		leader := w.brokers[w.generation(l.token).Leader]
		w.do(func() {
			leader.blindUntil = time.Now().Add(3 * time.Second)
			w.failOver(w.generations[(leader.self+1)%3].Start) // the log's next leader takes no part in cuts
		})
		w.expect(w.next(), l, "a")

		for leader.gate.Closed() == nil {
			time.Sleep(100 * time.Microsecond)
		}
		before := len(w.cuts())
		w.do(func() { w.failOver(l.token) })
		w.next()
		w.expect(w.load(w.cuts()[before]), l, "a")
	})
}

// Two drivers that shared a session could end each other's pause, and overwrite each other's packs.
func TestA13DriversShareNoSession(t *testing.T) {
	scenario(t, func(t *testing.T, w *world, _ *modelLog) {
		w.next()
		l := w.brokers[0].service.leader
		now, farAhead := time.Now(), time.Now().Add(2*l.cfg.cutTimeout())
		for i, step := range []struct {
			at   time.Time
			want error
		}{
			{now, nil}, {now, topology.ErrUnavailable}, {now.Add(-time.Millisecond), topology.ErrUnavailable},
			{farAhead, nil}, {now.Add(time.Millisecond), nil},
		} {
			before := l.current.Load()
			_, err := l.prepare(t.Context(), prepareRequest{Time: step.at})
			if !errors.Is(err, step.want) || (l.current.Load() == before) != (err != nil) {
				t.Errorf("step %d: got %v, want %v", i, err, step.want)
			}
		}
		w.next()
	})
}

func TestA13CompactionWaitsForTheUpload(t *testing.T) {
	scenario(t, func(t *testing.T, w *world, l *modelLog) {
		w.next()
		w.failStore(storetest.Hang, "packs/")
		w.produce(l, 0, "a", "b")
		time.Sleep(2 * time.Second)
		s := w.brokers[w.generation(l.token).Leader].service
		if limit := s.CompactionLimit(l.id, 9); limit != 2 {
			t.Errorf("limit during the upload = %d, want 2", limit)
		}
		w.store.SetFaults(nil)
		if w.next(); s.CompactionLimit(l.id, 9) != 9 {
			t.Error("compaction is still held back after the cut")
		}
	})
}

// Old copies of the data directories have the same topic ids, and assign offsets again.
func TestA13AnotherHistoryIsNotInherited(t *testing.T) {
	scenario(t, func(t *testing.T, w *world, l *modelLog) {
		w.produce(l, 0, "a", "b", "c", "d")
		old := w.next()
		w.stop()
		w.start()
		if c := w.next(); !slices.Equal(c.Log(l.id).Extents, old.Log(l.id).Extents) {
			t.Errorf("a restart uploaded the log again: %+v", c.Log(l.id))
		}
		w.stop()
		l.batches, l.index = l.batches[:1], txnstate.NewIndex(txnstate.Checkpoint{})
		w.produce(l, 0, "x", "y", "z", "new")
		w.start()
		w.expect(w.next(), l, "a", "x", "y", "z", "new")
		w.expect(old, l, "a", "b", "c", "d")
	})
}

func TestCommitsAreNotPausedWhileTheStoreIsDown(t *testing.T) {
	for _, fault := range []storetest.Fault{storetest.Fail, storetest.Hang} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 1, time.Second, time.Minute)
			last := w.next()
			w.failStore(fault, "")
			time.Sleep(2 * time.Second) // the cut that notices it
			for range 10_000 {
				if time.Sleep(5 * time.Millisecond); w.brokers[0].gate.Closed() != nil {
					t.Fatal("commits are paused")
				}
			}
			if s := w.brokers[0].service.Status(); s.Error == "" || !s.Consistent.Equal(last.Time) || w.warnings.Load() != 1 {
				t.Errorf("status = %+v, after %d warnings", s, w.warnings.Load())
			}
			w.store.SetFaults(nil)
			w.next()
		})
	}
}

func TestLargeBacklogIsLeftToTheArchiver(t *testing.T) {
	scenario(t, func(t *testing.T, w *world, l *modelLog) {
		before := len(w.cuts())
		values := slices.Repeat([]string{strings.Repeat("x", 1<<20)}, backlogBytes>>20+1)
		w.produce(l, 0, values...)
		if time.Sleep(5 * time.Second); len(w.cuts()) > before+1 || w.packBytes() > 0 {
			t.Fatalf("%d cuts and %d bytes of packs", len(w.cuts()), w.packBytes())
		}
		w.do(func() { l.start, l.local, l.archived = 15, 15, 15 })
		c := w.next()
		if w.expect(c, l, values[15:]...); len(c.Packs()) != 2 {
			t.Errorf("10 MiB are in the packs %v, want two", c.Packs())
		}
	})
}

// A broker's archiver drops a log that moves or is deleted, so a cut would wait for it in vain.
func TestCutStopsWaitingForALogThatHasLeft(t *testing.T) {
	waits := map[string]func(*world, *modelLog){
		"listing": func(w *world, l *modelLog) {
			w.produce(l, 0, "a")
			w.do(func() { w.archive(l) })
			w.next()
			w.stop()
			l.unlistedBy = w.brokers[w.generation(l.token).Leader]
			w.start()
		},
		"backlog": func(w *world, l *modelLog) {
			w.produce(l, 0, slices.Repeat([]string{strings.Repeat("x", 1<<20)}, backlogBytes>>20+1)...)
		},
	}
	departures := map[string]func(*world, *modelLog){
		"moved": func(w *world, l *modelLog) {
			w.failOver(l.token)
			w.archive(l)
		},
		"deleted": func(w *world, _ *modelLog) { w.topics = nil },
	}
	for waitName, beginWait := range waits {
		for departureName, depart := range departures {
			t.Run(waitName+"/"+departureName, func(t *testing.T) {
				scenario(t, func(t *testing.T, w *world, _ *modelLog) {
					l := w.addLogApartFromDriver()
					beginWait(w, l)
					time.Sleep(2 * w.interval)
					before := len(w.cuts())
					time.Sleep(2 * w.interval)
					if len(w.cuts()) != before {
						t.Fatal("no cut is waiting for the archive")
					}

					w.do(func() { depart(w, l) })
					departed := time.Now()
					delay := w.next().Time.Sub(departed)
					if delay > 2*w.interval {
						t.Errorf("the next cut began after %s", delay)
					}
				})
			})
		}
	}
}

// addLogApartFromDriver returns a log whose failover does not replace the driver.
func (w *world) addLogApartFromDriver() (log *modelLog) {
	w.do(func() {
		for _, l := range w.addTopic("apart", 3) {
			if w.generation(l.token) != w.generation(driverToken) {
				log = l
			}
		}
	})
	return log
}

func TestDeletedTopicLeavesOnlyLaterCuts(t *testing.T) {
	scenario(t, func(t *testing.T, w *world, l *modelLog) {
		w.produce(l, 0, "a")
		before := w.next()
		w.do(func() { w.topics = nil })
		if c := w.next(); len(c.Document.Topics)+len(c.Logs) > 0 {
			t.Errorf("the cut has %+v", c)
		}
		oldest, err := w.brokers[0].service.oldest(t.Context())
		if w.expect(before, l, "a"); err != nil || !oldest.Time.Equal(w.cuts()[0].Time) {
			t.Errorf("Oldest = %+v, %v", oldest, err)
		}
	})
}

func TestCutListsRetiredTopics(t *testing.T) {
	scenario(t, func(t *testing.T, w *world, l *modelLog) {
		w.produce(l, 0, "a")
		w.do(func() {
			w.topics[0] = w.topics[0].Retired("__deleted.t.00000001", time.Now())
			w.addTopic("__deleted.own.00000002", 1)
		})
		c := w.next()
		if !slices.Equal(c.Retired, []string{l.id.Topic.String()}) {
			t.Errorf("the cut lists %q as retired, of %+v", c.Retired, c.Document.Topics)
		}
		w.expect(c, l, "a")
	})
}

func TestA14ExpiryKeepsWhatCutsNeed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, time.Second, 4*time.Second)
		var logs []*modelLog
		w.do(func() { logs = w.addTopic("t", 2) })
		w.produce(logs[0], 0, "idle")
		time.Sleep(8 * time.Second)
		consistent := w.next()
		w.do(func() { w.applying["stuck"] = 1 })
		time.Sleep(8 * time.Second)
		if cuts := w.cuts(); len(cuts) > 7 || !cuts[0].Time.Equal(consistent.Time) || cuts[1].Consistent {
			t.Fatalf("cuts = %+v, want the last consistent one and those of four seconds", cuts)
		}
		w.expect(consistent, logs[0], "idle")

		w.do(func() { w.applying["stuck"] = 0; w.archive(logs[0]) })
		time.Sleep(8 * time.Second)
		if w.expect(w.next(), logs[0], "idle"); w.packBytes() > 0 {
			t.Errorf("the store still has %v", w.store.Keys())
		}
	})
}

func TestT11UnconfirmedRetentionKeepsCuts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, time.Second, 4*time.Second)
		w.unconfirmed.Store(true)
		w.next()
		first := w.cuts()[0]
		time.Sleep(12 * time.Second)
		if w.cuts()[0] != first {
			t.Error("the first cut has expired")
		}
		w.unconfirmed.Store(false)
		time.Sleep(8 * time.Second)
		if w.cuts()[0] == first {
			t.Error("the first cut remains")
		}
	})
}

func TestRingMustBeCovered(t *testing.T) {
	var generations []topology.Generation
	for _, r := range token.Ranges(3) {
		if _, err := leadersOf(generations); err == nil {
			t.Errorf("%d of 3 ranges cover the ring", len(generations))
		}
		generations = append(generations, topology.Generation{Range: r})
	}
	if _, err := leadersOf(generations); err != nil {
		t.Error(err)
	}
}

// slowPartitions writes one record to each partition in each of n intervals of 30 seconds. It returns
// the store requests of a day at that rate, and the largest cut.
func slowPartitions(t *testing.T, partitions, n int) (perDay int, largest cut.Info, extents int) {
	w := newWorld(t, 1, 30*time.Second, 24*time.Hour)
	var logs []*modelLog
	for i := range partitions / 100 {
		w.do(func() { logs = append(logs, w.addTopic(fmt.Sprint("t", i), 100)...) })
	}
	time.Sleep(w.interval / 2)
	requests := func() (n int) {
		for _, op := range []storetest.Op{storetest.OpGet, storetest.OpList, storetest.OpDelete} {
			n += w.store.Requests(op)
		}
		return n + 2*w.store.Requests(storetest.OpPut) // each object is deleted when it expires
	}
	before := requests()
	for range n {
		w.do(func() {
			for _, l := range logs {
				l.write(0, make([]byte, 50+w.rand.IntN(100)))
			}
		})
		time.Sleep(w.interval)
	}
	perDay = (requests() - before) * int(24*time.Hour/w.interval) / n
	largest = slices.MaxFunc(w.cuts(), func(a, b cut.Info) int { return int(a.Bytes - b.Bytes) })
	for _, l := range w.load(largest).Logs {
		extents = max(extents, len(l.Extents))
	}
	return perDay, largest, extents
}

func TestRequestsDoNotGrowWithThePartitions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		perDay, largest, extents := slowPartitions(t, *partitionsFlag, *cutsFlag)
		t.Logf("%d requests a day; the largest cut has %d bytes and %d extents per log", perDay, largest.Bytes, extents)
		if perDay > 30_000 || 1<<extents > *cutsFlag+1 || largest.Bytes > int64(*partitionsFlag*(30+15*extents)) {
			t.Fail()
		}
	})
}
