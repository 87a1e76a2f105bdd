package ledger

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

const thirtyDeliveries = `{"maxDeliveries":30}`

// crashWith lets the leases of a response expire.
func (w *world) crashWith(offsets ...topology.Offset) {
	w.t.Helper()
	w.receive(offsets...)
	w.advance(time.Minute)
}

// failWith nacks a response, and waits out the backoff.
func (w *world) failWith(offsets ...topology.Offset) {
	w.t.Helper()
	for _, d := range w.receive(offsets...) {
		w.settle(d, core.VerdictNack)
	}
	w.advance(time.Hour)
}

func (w *world) wantTurn(want time.Duration) {
	w.t.Helper()
	p := w.prepare(10, MaxPage)
	if !p.Alone || p.Turn.Round(time.Second) != want {
		w.t.Fatalf("the turn is %s (alone: %t), want %s", p.Turn, p.Alone, want)
	}
}

func TestQ5OnlyTheCrashingJobDies(t *testing.T) {
	const culprit = 1
	for _, c := range []struct{ maxDeliveries, failures, crashes int }{
		{30, 0, 6}, {30, 10, 6}, {30, 28, 4}, {30, 29, 4}, {5, 0, 5}, {3, 0, 4}, {2, 0, 4}, {2, 1, 4},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			w := withRecords(t, fmt.Sprintf(`{"maxDeliveries":%d}`, c.maxDeliveries), 0, 0, 0)
			for range c.failures {
				w.failWith(0, 1, 2)
			}
			crashes := 0
			for range 100 {
				list := w.lease(w.prepare(10, MaxPage), false)
				if slices.ContainsFunc(list, func(d delivery) bool { return d.Offset == culprit }) {
					crashes++
					w.advance(time.Minute)
					continue
				}
				for _, d := range list {
					w.check(d.count <= c.maxDeliveries, "a delivery has a number above the limit")
					w.settle(d, core.VerdictAck)
				}
			}
			w.wantStates("acked dead acked")
			w.check(crashes == c.crashes, fmt.Sprint("the job has crashed ", crashes, " workers"))
			w.check(w.q().Job(w.records[culprit]).Reason == fmt.Sprintf(reasonCrashes, crashes), "the reason is wrong")
		})
	}
}

func TestQ5TwoKillsSuspectNobody(t *testing.T) {
	w := withRecords(t, thirtyDeliveries, 0, 0)
	for range 5 {
		w.failWith(0, 1)
		w.crashWith(0, 1)
		w.crashWith(0, 1)
	}
	w.receive(0, 1)
}

func TestQ5OneDeliveryIsNeverRepeated(t *testing.T) {
	w := withRecords(t, `{"maxDeliveries":1}`, 0)
	w.crashWith(0)
	w.wantStates("dead")
}

func TestQ5CrashesKillNoJobWithUnlimitedDeliveries(t *testing.T) {
	w := withRecords(t, `{"maxDeliveries":0}`, 0)
	for range 300 {
		w.crashWith(0)
	}
	w.wantTurn(time.Minute)
}

func TestQ5ExpiriesThatAreNoCrashes(t *testing.T) {
	expiries := map[string]func(*world){
		"SQS": func(w *world) {
			w.timesOut = true
			w.receive(0)
			w.failover()
			w.settle(delivery{Ref: Ref{0, w.leases}}, core.VerdictExtend)
		},
		"failover": func(w *world) {
			w.receive(0)
			w.failover()
		},
		"lost quorum": func(w *world) {
			w.receive(0)
			w.isCutOff = true
		},
		"stopping worker": func(w *world) {
			d := w.receive(0)[0]
			w.settle(d, core.VerdictExtend)
			w.settle(d, core.VerdictReserve)
			w.failover()
		},
		"late extension": func(w *world) {
			d := w.receive(0)[0]
			w.advance(time.Minute)
			w.settle(d, core.VerdictExtend)
			w.settle(d, core.VerdictRelease)
		},
	}
	for name, lease := range expiries {
		t.Run(name, func(t *testing.T) {
			w := withRecords(t, thirtyDeliveries, 0)
			for range 2 * fatalCrashes {
				lease(w)
				w.advance(2 * time.Minute)
			}
			p := w.prepare(10, MaxPage)
			w.check(len(p.Ready) == 1 && !p.Alone, "the job is a suspect, or dead")
		})
	}
}

func TestQ5CrashCountsOnceTheNewLeaderHasHeardFromTheWorker(t *testing.T) {
	w := withRecords(t, thirtyDeliveries, 0)
	for range suspectCrashes {
		d := w.receive(0)[0]
		w.failover()
		w.settle(d, core.VerdictExtend)
		w.advance(time.Minute)
	}
	w.wantTurn(time.Minute)
}

func TestQ5ShareConsumerGetsAllItsDeliveries(t *testing.T) {
	w := withRecords(t, `{"maxDeliveries":10}`, 0)
	for range 10 {
		w.check(len(w.lease(w.prepare(10, MaxPage), true)) == 1, "the record is dead")
		w.advance(time.Minute)
	}
	w.wantStates("dead")
}

func TestQ5FailureCountsInAWorkerThatStops(t *testing.T) {
	w := withRecords(t, "", 0)
	d := w.receive(0)[0]
	w.settle(d, core.VerdictReserve)
	w.settle(d, core.VerdictNack)
	w.advance(time.Hour)
	w.check(w.receive(0)[0].count == 2, "the failure was not counted")
}

func TestQ5TurnIsTwiceTheLastRun(t *testing.T) {
	w := withRecords(t, thirtyDeliveries, 0)
	extendFor := func(d delivery, v core.Verdict, period time.Duration) {
		for range period / (10 * time.Second) {
			w.settle(d, v)
			w.advance(10 * time.Second)
		}
		w.settle(d, v)
	}
	for range suspectCrashes {
		w.crashWith(0)
	}
	w.wantTurn(time.Minute)

	d := w.receive(0)[0]
	extendFor(d, core.VerdictReserve, 10*time.Minute) // it waits for its turn
	extendFor(d, core.VerdictExtend, 2*time.Minute)
	w.advance(time.Minute)
	w.wantTurn(5 * time.Minute)

	extendFor(w.receive(0)[0], core.VerdictExtend, time.Hour)
	w.advance(time.Minute)
	w.wantTurn(maxTurn)
}

func TestQ5SuspectSurvivesParkingFailoverAndBackup(t *testing.T) {
	w := withRecords(t, thirtyDeliveries, 0)
	w.pool.Charge("other", w.pool.Limit()/2) // every waiting job is parked
	for range suspectCrashes {
		w.crashWith(0)
	}
	w.must(w.q().Retry(w.records[0], time.Second))
	w.check(w.q().entries.parked.count() == 1, "the job is not parked")
	w.q().writeState()
	w.failover()

	exported, _ := w.q().Export()
	encoded, err := json.Marshal(exported)
	w.must(err)
	state, err := ParseState(encoded)
	w.must(err)
	w.must(w.m.Restore(w.q().Definition, state))
	w.advance(time.Minute)
	w.wantTurn(time.Minute)
	for range fatalCrashes - suspectCrashes {
		w.crashWith(0)
	}
	w.wantStates("dead")
}
