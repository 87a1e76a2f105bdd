package backup

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
)

// detection is the documented time after which a loss is reported, or cuts no longer count.
func (w *world) detection() time.Duration { return 2 * auditIntervals * w.interval }

// lose deletes the keys with a prefix behind the brokers' backs.
func (w *world) lose(prefix string) {
	for _, key := range w.store.Keys() {
		if strings.HasPrefix(key, prefix) {
			_ = w.store.Delete(w.t.Context(), key)
		}
	}
}

func (w *world) expectStatus(what string, ok func(Status) bool) {
	w.t.Helper()
	for _, b := range w.brokers {
		if s := b.service.Status(); !ok(s) {
			w.t.Fatalf("broker %d reports %+v, want %s", b.self, s, what)
		}
	}
}

func (w *world) isCurrent(s Status) bool {
	return !s.Consistent.IsZero() && s.Age < 3*w.interval && s.Damaged == 0
}

func TestA20MissingPackIsUploadedAgain(t *testing.T) {
	scenario(t, func(t *testing.T, w *world, l *modelLog) {
		w.produce(l, 0, "a")
		w.next()
		w.lose("packs/")
		time.Sleep(w.detection())
		w.expect(w.next(), l, "a")
		w.expectStatus("a current cut", w.isCurrent)
	})
}

func TestA20CutWithALostObjectDoesNotCount(t *testing.T) {
	scenario(t, func(t *testing.T, w *world, l *modelLog) {
		w.produce(l, 0, "a", "b")
		w.do(func() { w.archive(l); l.local = l.archived })
		w.next()
		intact := w.store.Snapshot()
		w.lose("topics/")
		time.Sleep(w.detection())
		damaged := func(s Status) bool {
			return s.Consistent.IsZero() && s.Damaged == 1 && strings.Contains(s.Damage, "t/0") && strings.Contains(s.Damage, "0 and 1")
		}
		w.expectStatus("damage", damaged)
		w.do(func() { w.failOver(driverToken) })
		for range 300 {
			time.Sleep(10 * time.Millisecond)
			w.expectStatus("damage under a new driver", damaged)
		}
		if _, err := w.brokers[0].service.Create(t.Context()); !errors.Is(err, topology.ErrUnavailable) || !strings.Contains(err.Error(), "cannot be restored") {
			t.Errorf("Create: %v", err)
		}

		objects, _ := intact.List(t.Context(), "topics/")
		content, _ := intact.Get(t.Context(), objects[0].Key, 0, objects[0].Size)
		_ = w.store.Put(t.Context(), objects[0].Key, content)
		time.Sleep(3 * w.interval)
		w.expectStatus("a current cut", w.isCurrent)
	})
}

func TestA20CutsStopCountingWithoutAnAudit(t *testing.T) {
	scenario(t, func(t *testing.T, w *world, l *modelLog) {
		w.produce(l, 0, "a")
		w.do(func() { w.archive(l) })
		w.next()
		w.failStore(storetest.Fail, "topics/")
		time.Sleep(2 * w.detection())
		w.next()
		w.expectStatus("an old cut", func(s Status) bool {
			return s.Age > w.detection()-w.interval && strings.Contains(s.Error, "cannot check")
		})
	})
}

func TestScannerSkipsWhatItDoesNotNeed(t *testing.T) {
	store := storetest.NewMemory()
	store.PageKeys = 10
	for dir, keys := range map[string]int{"a": 3, "b": 3, "foreign": 500, "m": 25, "z": 1} {
		for i := range keys {
			_ = store.Put(t.Context(), fmt.Sprintf("t/%s/%03d", dir, i), []byte("x"))
		}
	}
	s := &scanner{store: store}
	s.begin("t/")
	var got []int
	for _, dir := range []string{"a", "b", "c", "m", "n", "z", "zz"} {
		objects, err := s.under(t.Context(), "t/"+dir+"/")
		if got = append(got, len(objects)); err != nil {
			t.Fatal(err)
		}
	}
	if fmt.Sprint(got) != "[3 3 0 25 0 1 0]" || s.requests != 4 {
		t.Errorf("found %v objects with %d requests", got, s.requests)
	}
}

func TestCreateTakesACutNow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, time.Hour, 24*time.Hour)
		var l *modelLog
		w.do(func() { l = w.addTopic("t", 1)[0] })
		var want []string
		for i, b := range w.brokers {
			want = append(want, fmt.Sprint(i))
			w.produce(l, 0, want[i])
			w.lose("packs/")
			began := time.Now()
			info, err := b.service.Create(t.Context())
			if err != nil || time.Since(began) > warnAfter {
				t.Fatalf("Create at broker %d took %s: %v", i, time.Since(began), err)
			}
			w.expect(w.load(info), l, want...)
		}
		w.do(func() { w.applying["stuck"] = 1 })
		if _, err := w.brokers[0].service.Create(t.Context()); err == nil || !strings.Contains(err.Error(), "part of a transaction") {
			t.Errorf("Create during a stuck transaction: %v", err)
		}
	})
}

func TestA14PinKeepsACutWhileItIsRenewed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, time.Minute, 5*time.Minute)
		var l *modelLog
		w.do(func() { l = w.addTopic("t", 1)[0] })
		w.produce(l, 0, "a")
		w.next()
		pinned := w.next() // its pack was written for its parent
		info := w.cuts()[len(w.cuts())-1]
		release, err := cut.Pin(t.Context(), w.store, info)
		if err != nil {
			t.Fatal(err)
		}
		defer release()
		w.do(func() { l.start, l.local, l.archived = 1, 1, 1 })
		time.Sleep(2 * cut.PinLifetime)
		oldest, err := w.brokers[0].service.oldest(t.Context())
		if w.expect(w.load(info), l, "a"); err != nil || !oldest.Time.Equal(pinned.Time) || len(w.cuts()) > 8 {
			t.Fatalf("the oldest of %d cuts is %+v, %v", len(w.cuts()), oldest, err)
		}

		w.store.SetFaults(func(op storetest.Op, key string) storetest.Fault { // the restore dies
			if op == storetest.OpPut && strings.HasPrefix(key, "pins/") {
				return storetest.Fail
			}
			return storetest.None
		})
		time.Sleep(cut.PinLifetime + 3*w.interval)
		if keys := strings.Join(w.store.Keys(), " "); w.cuts()[0] == info || strings.Contains(keys, "pins/") || strings.Contains(keys, "packs/") {
			t.Errorf("the store still has %s", keys)
		}
	})
}

// A restart makes the driver follow the step at once.
func TestA21ClockStepNeitherHidesAStopNorExpiresCuts(t *testing.T) {
	integration.Simulation(t)
	for _, step := range []time.Duration{2 * time.Hour, -2 * time.Hour, 10 * 365 * 24 * time.Hour} {
		t.Run(step.String(), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, 1, time.Second, 20*time.Second)
				var l *modelLog
				w.do(func() { l = w.addTopic("t", 1)[0] })
				w.produce(l, 0, "a")
				time.Sleep(5 * time.Second)
				first := w.cuts()[0]
				for _, skew := range []time.Duration{step, 0} {
					w.stop()
					for _, b := range w.brokers {
						b.skew = skew
					}
					w.start()
					time.Sleep(4 * time.Second)
					w.expectStatus("a current cut", w.isCurrent)
				}
				w.produce(l, 0, "b")
				time.Sleep(2 * time.Second)
				newest, _ := cut.Select(w.cuts(), time.Time{})
				if w.expect(w.load(newest), l, "a", "b"); w.cuts()[0] != first {
					t.Errorf("the cut from %s expired after 15 seconds", first.Time)
				}
				if time.Sleep(2 * w.retention); len(w.cuts()) > 24 {
					t.Errorf("%d cuts remain", len(w.cuts()))
				}
				w.failStore(storetest.Fail, "")
				time.Sleep(20 * time.Second)
				w.expectStatus("an age of 20 seconds", func(s Status) bool { return s.Age > 19*time.Second && s.Age < 23*time.Second })
			})
		})
	}
}

func TestA21BriefStepMisdatesNoCut(t *testing.T) {
	scenario(t, func(t *testing.T, w *world, _ *modelLog) {
		w.next()
		for _, skew := range []time.Duration{2 * time.Hour, -2 * time.Hour, 0} {
			w.do(func() { w.leaderOf("backup").skew = skew })
			time.Sleep(5 * time.Second)
			if cuts := w.cuts(); time.Since(cuts[len(cuts)-1].Time).Abs() > 2*w.interval {
				t.Fatalf("at %s, the newest cut is from %s", time.Now(), cuts[len(cuts)-1].Time)
			}
		}
	})
}

// The driver's clock is behind, and an attempt with a later time has reached only another broker.
func TestStaleSessionStopsBlocking(t *testing.T) {
	scenario(t, func(t *testing.T, w *world, _ *modelLog) {
		w.next()
		w.stop()
		for _, b := range w.brokers {
			b.skew = -time.Hour
		}
		w.start()
		time.Sleep(3 * w.interval / 2)
		other := w.brokers[(w.leaderOf("backup").self+1)%3].service.leader
		if _, err := other.prepare(t.Context(), prepareRequest{Time: time.Now()}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(other.cfg.cutTimeout() + 3*w.interval)
		w.expectStatus("a current cut", w.isCurrent)
	})
}
