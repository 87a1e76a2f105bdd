package archive

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/seeds"
	_ "github.com/skeinmq/skein/internal/base/testgc"
	"github.com/skeinmq/skein/internal/core/topology"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestModel runs a leader and its deposed predecessor against a store whose requests fail, hang or
// lose their responses. It checks that:
//
//   - every object holds exactly the committed records of its offsets (A1), on any leader (A2);
//   - the logical start passes only records that are deleted or expired (A3);
//   - the store has every evicted record (A4) and all that the retained backups need (A7);
//   - a read returns the log's records or a retriable error (A5);
//   - once the faults end, everything is archived and evicted, and no garbage remains.
//
// The seed determines the events and the faults, but not the order of concurrent goroutines.
func TestModel(t *testing.T) {
	integration.Test(t)
	for _, s := range seeds.Range(1, 24) {
		t.Run(fmt.Sprintf("seed=%d", s), func(t *testing.T) { inWorld(t, func(w *world) { runModel(w, s) }) })
	}
}

func runModel(w *world, seed uint64) {
	rnd := rand.New(rand.NewPCG(seed, 0))
	w.settings.Local = []Limits{{Age: time.Second}, {Bytes: 3000}, {Age: 20 * time.Second, Bytes: 9000}}[rnd.IntN(3)]
	w.settings.Retention = []Limits{{}, {Age: time.Minute}, {Bytes: 30000}}[rnd.IntN(3)]
	if rnd.IntN(2) == 0 {
		w.cuts = []Cut{}
	}
	var faultMu sync.Mutex
	faults := rand.New(rand.NewPCG(seed, 1))
	setFaults := func(percent int) {
		w.store.SetFaults(func(storetest.Op, string) storetest.Fault {
			faultMu.Lock()
			defer faultMu.Unlock()
			if faults.IntN(100) >= percent {
				return storetest.None
			}
			return []storetest.Fault{storetest.Fail, storetest.Hang, storetest.LoseResponse, storetest.LoseResponse}[faults.IntN(4)]
		})
	}
	l, deposed := w.elect(), (*leader)(nil)
	var endTransaction func()
	var deleted topology.Offset
	for step := 0; step < 200 && !w.t.Failed(); step++ {
		switch n := rnd.IntN(100); {
		case n < 45:
			w.produce(1+rnd.IntN(4), 100+rnd.IntN(900))
		case n < 55 && endTransaction == nil:
			endTransaction = w.begin(rnd.IntN(2) == 0)
		case n < 65 && endTransaction != nil:
			endTransaction()
			endTransaction = nil
		case n < 72:
			setFaults([]int{0, 0, 30, 100}[rnd.IntN(4)])
		case n < 77:
			if deposed != nil {
				deposed.stop()
			}
			deposed, l = l, w.elect()
		case n < 79:
			deleted = max(deleted, topology.Offset(rnd.Int64N(int64(w.end)+1)))
			_ = l.deleteRecords(deleted) // it may or may not take effect
		case n < 82:
			w.locked(func() { w.settings.Tiered, w.unknown = rnd.IntN(4) > 0, rnd.IntN(4) == 0 })
		case n < 90 && w.cuts != nil:
			l.cut()
			w.locked(func() { w.cuts = w.cuts[max(0, len(w.cuts)-3):] })
		default:
			if err := l.readAll(); err != nil && !errors.Is(err, topology.ErrUnavailable) {
				w.t.Errorf("read: %v", err)
			}
		}
		w.pass(time.Duration(rnd.IntN(2000)) * time.Millisecond)
		if step%8 == 0 {
			l.checkInvariants(deleted)
		}
	}

	if endTransaction != nil {
		endTransaction()
	}
	setFaults(0)
	w.locked(func() {
		w.settings.Tiered, w.settings.Local, w.unknown, w.cuts = true, Limits{Age: time.Second}, false, nil
	})
	for _, l := range w.leaders {
		l.stop()
	}
	l = w.elect() // it lists what its predecessors uploaded last
	w.pass(2 * time.Minute)
	l.checkInvariants(deleted)
	start, local := l.bounds()
	if err := l.readAll(); err != nil || local != w.end {
		w.t.Errorf("after the faults: local start %d of %d, read error %v", local, w.end, err)
	}
	if listing, _ := List(w.t.Context(), w.store, testLog); len(listing.deletable(State{Start: start})) > 0 {
		w.t.Errorf("objects below the logical start %d remain: %v", start, listing)
	}
}

func (l *leader) checkInvariants(deleted topology.Offset) {
	start, local := l.bounds()
	l.world.mu.Lock()
	defer l.world.mu.Unlock()
	l.checkArchived("evicted records", 0, start, local)
	for _, c := range l.cuts {
		s := c.Logs[testLog]
		l.checkArchived("a retained backup", s.Base, s.Start, s.End)
	}
	if start <= deleted {
		return
	}
	limits, last := l.settings.Retention, l.between(start-1, start)[0]
	rest, _ := l.backlog(start)
	old := limits.Age > 0 && time.Since(time.UnixMilli(last.Header.AppendTime())) > limits.Age
	if !old && (limits.Bytes == 0 || rest < limits.Bytes) {
		l.t.Errorf("the logical start %d passed records within %+v; %d bytes remain", start, limits, rest)
	}
}
