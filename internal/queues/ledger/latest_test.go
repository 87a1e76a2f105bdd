package ledger

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

const latestOnly = `{"ordering":"latest"}`

// wantOutcomes expects the states of all jobs.
func (w *world) wantOutcomes(want ...topology.QueueState) {
	w.t.Helper()
	var got []topology.QueueState
	for _, job := range w.q().Jobs(w.records) {
		got = append(got, job.State)
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("the states are %v, want %v", got, want)
	}
}

func TestQ17RunningJobBlocksOnlyTheLatest(t *testing.T) {
	ends := map[core.Verdict]topology.QueueState{
		core.VerdictAck: "acked", core.VerdictNack: "replaced", core.VerdictRelease: "replaced",
		core.VerdictExpire: "replaced", core.VerdictDead: "dead",
	}
	for verdict, end := range ends {
		w := withRecords(t, latestOnly, 1)
		running := w.receive(0)[0]
		w.produceMany(2, 1, 0)
		w.produceMany(2, 0, 0)
		w.receive(3, 4)
		w.failover()
		w.wantOutcomes("leased", "replaced", "blocked", "leased", "leased")

		w.settle(running, verdict)
		w.writeLetters(nil)
		w.check(w.receive(2)[0].count == 1, "the successor does not start without deliveries")
		w.wantOutcomes(end, "replaced", "leased", "leased", "leased")
	}
}

func TestQ17DueJobGivesWayOnlyToOneThatIsDue(t *testing.T) {
	const day = 24 * time.Hour
	ends := map[string]func(*world, delivery){
		"failure":      func(w *world, d delivery) { w.settle(d, core.VerdictNack) },
		"postponement": func(w *world, d delivery) { w.settle(d, core.VerdictRelease) },
		"crash":        func(*world, delivery) {},
	}
	for name, end := range ends {
		for _, scansInTime := range []bool{true, false} {
			t.Run(fmt.Sprint(name, ",", scansInTime), func(t *testing.T) {
				w := withRecords(t, latestOnly, 1)
				d := w.receive(0)[0]
				w.produce(1, day)
				if scansInTime {
					w.receive()
				}
				end(w, d)
				w.advance(time.Minute)
				w.failover()
				w.advance(time.Minute)
				d = w.receive(0)[0]

				w.q().Settle([]Ref{d.Ref}, core.Settlement{Verdict: core.VerdictNack, Delay: new(2 * day)})
				w.wantOutcomes("waiting", "waiting")
				w.advance(day)
				w.receive(1)
				w.wantOutcomes("replaced", "leased")
			})
		}
	}
}

func TestQ17RetriesAheadOfDelayedJobsAreBounded(t *testing.T) {
	const keys = 100
	w := newWorld(t, latestOnly)
	w.pool.Charge("other", fair.Bound(w.pool.Limit()))
	for key := range uint64(keys) {
		w.produce(1+key, 0)
		w.produce(1+key, time.Hour)
		w.settle(w.receive(topology.Offset(2 * key))[0], core.VerdictNack)
	}
	kept := keys - w.status().Replaced
	w.check(kept == minEntries/2, fmt.Sprint(kept, " retries have kept their entries"))
}

// A paused queue unparks no job when it falls due.
func TestQ17CancelDoesNotDependOnParking(t *testing.T) {
	for _, parks := range []bool{false, true} {
		w := withRecords(t, `{"ordering":"latest","paused":true}`, 1)
		if parks {
			w.pool.Charge("other", w.pool.Limit()/2)
		}
		w.produce(1, time.Minute)
		w.receive()
		w.advance(time.Hour)
		w.receive()
		w.must(w.cancel(1))
		w.wantOutcomes("replaced", "canceled")
	}
}

func TestQ17DelayDebounces(t *testing.T) {
	for _, scansInTime := range []bool{true, false} {
		w := newWorld(t, latestOnly)
		for range 3 {
			w.produce(1, 30*time.Second)
			if scansInTime {
				w.receive()
			}
			w.advance(20 * time.Second)
		}
		w.receive()
		w.advance(10 * time.Second)
		w.receive(2)

		w.produce(2, time.Hour)
		w.produce(2, 0)
		w.receive(4)
		w.wantOutcomes("replaced", "replaced", "leased", "replaced", "leased")
	}
}

// Each job is due at the end of its minute, and the next one arrives before a worker does.
func TestQ17ThrottledKeyRunsEachMinute(t *testing.T) {
	w := newWorld(t, latestOnly)
	w.produce(1, time.Minute)
	for minute := range topology.Offset(3) {
		w.advance(30 * time.Second)
		w.produce(1, 30*time.Second)
		w.advance(30 * time.Second)
		w.produce(1, time.Minute)
		w.settle(w.receive(2*minute + 1)[0], core.VerdictAck)
	}
}

// One worker serves a line that never empties, and one key gets a job before each receive.
func TestQ17BusyKeyTakesItsTurnsAndNoMore(t *testing.T) {
	const busy, line, rounds = 1, 10, 110
	for _, delay := range []time.Duration{0, time.Second} {
		w := newWorld(t, latestOnly)
		nextKey := uint64(busy)
		addOther := func() {
			nextKey++
			w.produce(nextKey, 0)
		}
		for range line {
			addOther()
		}
		turns := 0
		for range rounds {
			w.produce(busy, delay)
			d := w.lease(w.prepare(1, MaxPage), false)[0]
			w.settle(d, core.VerdictAck)
			w.advance(time.Second)
			if w.records[d.Offset].Key == busy {
				turns++
			} else {
				addOther()
			}
		}
		if turns != rounds/(line+1) {
			t.Errorf("with the delay %s, the busy key had %d of %d turns", delay, turns, rounds)
		}
	}
}

// A lag monitor must notice that nobody runs a key whose job is always new.
func TestQ17BusyKeyKeepsItsAge(t *testing.T) {
	w := newWorld(t, latestOnly)
	for range 60 {
		w.produce(1, 0)
		w.advance(time.Second)
		w.prepare(1, MaxPage)
	}
	s := w.status()
	if s.Backlog != 1 || s.Replaced != 59 || s.Lost != 0 || s.OldestSeconds != 60 {
		t.Errorf("the counts are %+v", s.QueueCounts)
	}
}

func TestQ17BacklogTakesStateOnlyForItsKeys(t *testing.T) {
	const jobs, keys = 200_000, 1000
	w := newWorld(t, latestOnly)
	for i := range jobs {
		w.produce(uint64(1+i*i%7919%keys), 0)
	}
	w.prepare(1, MaxPage)
	w.check(w.m.Bytes() <= keys*entryBytes && len(w.q().outcomes.marks) == 0, "replaced jobs take memory")
	if stored := len(slices.Concat(w.m.Journal().Unwritten().Records...)); stored > 3*jobs {
		t.Errorf("the scan has stored %d bytes", stored)
	}
	runs := w.settleAll(core.Settlement{Verdict: core.VerdictAck})
	if s := w.status(); len(runs) > keys || s.Acked+s.Replaced != jobs {
		t.Errorf("%d runs have left the counts %+v", len(runs), s.QueueCounts)
	}
}

func TestQ17RetryRunsOnlyTheLatest(t *testing.T) {
	w := withRecords(t, latestOnly, 1, 2)
	for _, d := range w.receive(0, 1) {
		w.settle(d, core.VerdictDead)
	}
	w.writeLetters(nil)
	w.produce(1, 0)
	w.settle(w.receive(2)[0], core.VerdictAck)
	w.produce(2, 0)
	w.must(w.cancel(3))
	w.receive()

	for _, err := range w.q().RetryDead(w.records[:2]) {
		w.must(err)
	}
	w.failover()
	w.receive(1)
	w.wantOutcomes("replaced", "leased", "acked", "canceled")
}
