package ledger

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// wantStates checks the states of all records, such as "acked ready".
func (w *world) wantStates(want string) {
	w.t.Helper()
	var states []string
	for _, job := range w.q().Jobs(w.records) {
		states = append(states, string(job.State))
	}
	if got := strings.Join(states, " "); got != want {
		w.t.Fatalf("the states are %q, want %q", got, want)
	}
}

func (w *world) cancel(offset topology.Offset) error { return w.q().Cancel(w.records[offset], false) }

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// walk passes over the jobs in a state as the driver does.
func (w *world) walk(state topology.QueueState, size int, visit func(*Page)) {
	end := topology.Offset(len(w.records))
	for from := topology.Offset(0); ; {
		step := w.q().PlanWalk(state, from, end, size)
		page := &Page{From: -1}
		for _, offset := range step.Offsets {
			page.Records = append(page.Records, w.records[offset])
			page.To = offset + 1
		}
		if len(step.Offsets) == 0 {
			if step.Read.IsEmpty() {
				return
			}
			page = w.read(step.Read)
		}
		visit(page)
		from = page.To
	}
}

func (w *world) purge(options PurgeOptions) (total topology.Purge) {
	w.walk("", MaxPage, func(p *Page) {
		counts, err := w.q().Purge(p, options)
		w.must(err)
		total.Add(counts)
	})
	return total
}

func TestMarksOverwrite(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	var set markSet
	var want [40]markKind
	for range 5000 {
		from := topology.Offset(r.IntN(36))
		m := mark{from: from, to: from + 1 + topology.Offset(r.IntN(4)), kind: markKind(r.IntN(3))}
		set.put(m.stored().mark())
		for offset := m.from; offset < m.to; offset++ {
			want[offset] = m.kind
		}
		for offset, kind := range want {
			if set.at(topology.Offset(offset)).kind != kind {
				t.Fatalf("the marks are %v, want %v", set, want)
			}
		}
		for i := 1; i < len(set); i++ {
			if set[i].continues(set[i-1]) {
				t.Fatalf("equal neighbors were not merged: %v", set)
			}
		}
	}
}

func TestActivitySurvivesAFailover(t *testing.T) {
	w := withRecords(t, `{}`, 0, 0)
	produced := w.now.UnixMilli()
	d := w.receive(0, 1)
	w.advance(time.Second)
	w.settle(d[0], core.VerdictAck)
	w.write()
	want := Activity{AckedAt: w.now.UnixMilli(), BusyAt: produced}
	w.advance(time.Second)
	w.settle(d[1], core.VerdictRelease)
	for range 2 {
		status := w.status()
		if got := w.q().Activity(&status); got != want {
			t.Fatalf("got %+v, want %+v", got, want)
		}
		w.failover()
	}
}

func TestQ12StatesSurviveAFailover(t *testing.T) {
	w := withRecords(t, `{"ordering":"key"}`, 1, 2, 3, 4, 4, 5)
	w.produce(6, time.Hour)
	d := w.receive(0, 1, 2, 3, 5)
	w.settle(d[0], core.VerdictAck)
	w.settle(d[1], core.VerdictDead)
	w.q().Hold("transaction", []Ref{d[2].Ref})
	w.settle(d[4], core.VerdictRelease)
	w.must(w.cancel(5))
	w.writeLetters(nil)
	w.produce(7, 0)
	w.failover()
	w.wantStates("acked dead held leased blocked canceled waiting ready")

	for offset, want := range []error{ErrFinished, ErrFinished, ErrPinned, ErrRunning, nil, nil, nil, nil} {
		w.check(errors.Is(w.cancel(topology.Offset(offset)), want), fmt.Sprint("cancel of ", offset))
	}
	w.must(w.q().Cancel(w.records[3], true))
	w.check(!w.settle(d[3], core.VerdictAck) && !w.settle(d[3], core.VerdictExtend), "a canceled job kept its lease")
	w.failover()
	w.advance(2 * time.Hour)
	w.receive()
	w.wantStates("acked dead held canceled canceled canceled canceled canceled")
}

func TestQ12CanceledJobPassesItsKey(t *testing.T) {
	w := withRecords(t, `{"ordering":"key"}`, 1, 1, 1, 1)
	first := w.receive(0)[0]
	w.must(w.cancel(1))
	w.must(w.cancel(2))
	w.failover()
	w.settle(first, core.VerdictAck)
	w.receive(3)
}

func TestQ12RetryMovesTheDueTime(t *testing.T) {
	w := newWorld(t, "")
	w.produce(0, time.Hour)
	w.receive()
	w.produce(0, time.Hour) // the scan has not reached these two
	w.produce(0, 0)
	w.must(w.q().Retry(w.records[0], 0))
	w.must(w.q().Retry(w.records[1], 0))
	w.must(w.q().Retry(w.records[2], time.Minute))
	w.failover()
	w.wantStates("ready ready waiting")
	for _, d := range w.receive(0, 1) {
		w.settle(d, core.VerdictAck)
	}
	w.advance(time.Minute + time.Millisecond)
	w.receive(2)
	w.check(errors.Is(w.q().Retry(w.records[2], 0), ErrRunning), "a running job was retried")
	w.must(w.q().Retry(w.records[0], 0))
	w.check(w.receive(0)[0].count == 1, "a finished job kept its deliveries")
}

func TestQ12ForgottenOutcomesAreUnknown(t *testing.T) {
	w := newWorld(t, `{"ordering":"key","deadLetterTopic":""}`)
	w.outcomes = NewBudget("outcomes", 8<<10)
	w.failover()
	const head = 80 // the jobs before it leave too many cancels for all to be spared
	for offset := topology.Offset(0); offset < head; offset += 2 {
		w.produceMany(2, 0, 0)
		w.must(w.cancel(offset))
		w.settle(w.receive(offset + 1)[0], core.VerdictAck)
	}
	w.produce(1, 0)
	w.produce(1, 0)
	stuck := w.receive(head)[0]
	w.must(w.cancel(head + 1))
	for i := range topology.Offset(1000) {
		w.produce(0, 0)
		w.settle(w.receive(head + 2 + i)[0], []core.Verdict{core.VerdictDead, core.VerdictAck}[i%2])
	}
	w.failover()
	w.check(len(w.q().outcomes.marks) < 250, "the marks outgrew their budget")
	for i, job := range w.q().Jobs(w.records[head+2:]) {
		want := []topology.QueueState{topology.StateDead, topology.StateAcked}[i%2]
		mayForget := i < 950
		w.check(job.State == want || (mayForget && job.State == topology.StateSettled), fmt.Sprint("job ", job.Offset, " is ", job.State))
	}
	w.settle(stuck, core.VerdictAck)
	w.receive() // the mark of its successor was kept, because the scan had not passed it
}

func TestQ12PendingCancelsAreBounded(t *testing.T) {
	w := withRecords(t, "", make([]uint64, 1000)...)
	w.outcomes = NewBudget("outcomes", 8<<10)
	w.failover()
	var err error
	for offset := topology.Offset(0); offset < 1000 && err == nil; offset += 2 {
		err = w.cancel(offset)
	}
	w.check(errors.Is(err, topology.ErrBusy), fmt.Sprint("the last cancel returned ", err))
}

func TestQ12PurgeSparesScheduledAndRunningJobs(t *testing.T) {
	w := withRecords(t, `{"ordering":"key"}`, 1, 2, 1)
	w.settle(w.receive(0, 1)[1], core.VerdictNack)
	const pairs = 3 * maxUnparked
	for range pairs {
		w.produce(0, 0)
		w.produce(0, time.Hour)
	}
	want := topology.Purge{Purged: pairs + 2, Scheduled: pairs, Running: 1}
	w.check(w.purge(PurgeOptions{DryRun: true}) == want && w.purge(PurgeOptions{}) == want, "the purge miscounted")
	w.failover()
	w.receive()
	w.survey(100, MaxPage)
	s := w.status()
	w.check(s.Backlog == 1 && s.Delayed == pairs && s.Canceled == want.Purged && s.Lost == 0, fmt.Sprintf("the counts are %+v", s))
	w.check(w.purge(PurgeOptions{Scheduled: true}) == topology.Purge{Purged: pairs, Running: 1}, "scheduled jobs were spared")
	w.check(w.status().Delayed == 0, "a parked job was left")
}

func TestDryRunOfAPurgeAllocatesNothingPerJob(t *testing.T) {
	w := withRecords(t, `{}`)
	for range MaxPage {
		w.produce(0, 0)
	}
	q := w.q()
	page := &Page{To: MaxPage, Records: w.records}
	var counts topology.Purge
	allocations := testing.AllocsPerRun(10, func() {
		counts, _ = q.Purge(page, PurgeOptions{DryRun: true})
		q.PurgeExceptions(page, q.PurgeStart().At)
	})
	if counts.Purged != MaxPage || allocations > 0 {
		t.Errorf("counted %d jobs with %v allocations, want %d with none", counts.Purged, allocations, MaxPage)
	}
}

func TestQ12PurgeCancelsOnlyWhatItsDryRunHasCounted(t *testing.T) {
	const running, retrying, restored, postponed, due, delayed = 0, 1, 2, 3, 4, 5
	for keepRetrying, want := range map[bool][]int{true: {due}, false: {retrying, postponed, due}} {
		w := withRecords(t, `{"retryDelay":"1h"}`, 0, 0, 0, 0, 0)
		w.produce(0, time.Second)
		w.must(w.cancel(restored))
		w.must(w.q().Retry(w.records[postponed], time.Hour))
		leases := w.lease(w.prepare(2, MaxPage), false)
		w.settle(leases[retrying], core.VerdictNack)
		options := PurgeOptions{KeepRetrying: keepRetrying, At: w.q().PurgeStart().At, Counted: new(PurgeExceptions)}
		w.walk("", MaxPage, func(p *Page) { options.Counted.Add(w.q().PurgeExceptions(p, options.At)) })

		w.advance(2 * time.Second)
		w.settle(leases[running], core.VerdictNack)
		w.must(w.q().Retry(w.records[restored], time.Hour))
		w.failover()
		w.purge(options)
		for offset := range delayed + 1 {
			state := w.q().Job(w.records[offset]).State
			w.check((state == topology.StateCanceled) == slices.Contains(want, offset), fmt.Sprint("job ", offset, " is ", state))
		}
	}
}

func TestQ12PurgeSparesAFailedJobThatIsRetriedAfterItsDryRun(t *testing.T) {
	const failed, postponed = 0, 1 // jobs 2 and 3 are the same, but nobody retries them afterwards
	for delay, state := range map[time.Duration]string{0: "ready", time.Minute: "waiting", time.Hour: "waiting"} {
		w := withRecords(t, `{"retryDelay":"10m"}`, 0, 0, 0, 0)
		for _, d := range w.receive(0, 1, 2, 3) {
			w.settle(d, core.VerdictNack)
		}
		w.must(w.q().Retry(w.records[postponed], time.Hour))
		w.must(w.q().Retry(w.records[postponed+2], time.Hour))
		options := PurgeOptions{At: w.q().PurgeStart().At, Counted: new(PurgeExceptions)}
		w.walk("", MaxPage, func(p *Page) { options.Counted.Add(w.q().PurgeExceptions(p, options.At)) })

		w.advance(time.Second)
		w.must(w.q().Retry(w.records[failed], delay))
		w.must(w.q().Retry(w.records[postponed], delay))
		w.failover()
		w.purge(options)
		w.wantStates(state + " " + state + " canceled canceled")
	}
}

func TestQ12BackupKeepsCancels(t *testing.T) {
	w := withRecords(t, "", 0, 0, 0)
	w.must(w.cancel(1))
	exported, _ := w.q().Export()
	encoded, err := json.Marshal(exported)
	w.must(err)
	w = withRecords(t, "", 0, 0, 0)
	state, err := ParseState(encoded)
	w.must(err)
	w.must(w.m.Restore(w.q().Definition, state))
	w.failover()
	w.receive(0, 2)

	for _, marks := range []string{"[[0,0,9,0]]", "[[-1,0,1,0]]", "[[0,-1,1,0]]", "[[5,0,1,0],[4,0,1,0]]"} {
		_, err := ParseState([]byte(`{"marks":` + marks + `}`))
		w.check(errors.Is(err, topology.ErrInvalid), "accepted the marks "+marks)
	}
}

func TestRetriedDeadJobsAreParked(t *testing.T) {
	const count = 3000
	w := withRecords(t, `{"deadLetterTopic":"","maxLeased":5000}`, make([]uint64, count)...)
	var dead []Seen
	for _, d := range w.lease(w.prepare(count, MaxPage), false) {
		w.settle(d, core.VerdictDead)
		dead = append(dead, w.records[d.Offset])
	}
	for batch := range slices.Chunk(dead, 500) {
		w.must(errors.Join(w.q().RetryDead(batch)...))
		w.advance(time.Second)
	}
	w.check(len(w.q().entries.active) <= maxUnparked && w.status().Backlog == count, "the jobs were not parked")
	d := w.lease(w.prepare(1, 1), false)[0]
	w.settle(d, core.VerdictAck)
	errs := w.q().RetryDead([]Seen{w.records[d.Offset], w.records[count-1]})
	w.check(errors.Is(errs[0], ErrFinished) && errs[1] == nil, fmt.Sprint("the repeated retry returned ", errs))
}

func TestRetryDeadTakesNoBlockedJobForFinished(t *testing.T) {
	const settings = `{"deadLetterTopic":"","ordering":"key"}`
	w := withRecords(t, settings, 1, 1)
	w.settle(w.receive(0)[0], core.VerdictAck)
	w.settle(w.receive(1)[0], core.VerdictDead)
	w.define(2, 2, settings) // a rewind
	w.receive(0)
	w.must(w.q().RetryDead(w.records[1:])[0])
	w.wantStates("leased blocked")
}
