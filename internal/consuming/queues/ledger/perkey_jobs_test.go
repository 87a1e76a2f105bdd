package ledger

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// TestJobActionsInLanes cancels, retries and purges the jobs of large tenants, and checks every job's state.
func TestJobActionsInLanes(t *testing.T) {
	for seed := range uint64(2) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) { actInLanes(t, seed) })
	}
}

func actInLanes(t *testing.T, seed uint64) {
	const busySteps = 200
	w := newWorld(t, `{"maxPerKey":3,"maxDeliveries":0,"lease":"12h","deadLetterTopic":"","retryDelayMax":"2s"}`)
	if seed%2 == 0 { // no successors are remembered, and every waiting entry is parked
		w.pool.Charge("other", w.pool.Limit()/2)
	}
	r := rand.New(rand.NewPCG(seed, 0))
	var open []delivery
	ended := map[topology.Offset]topology.QueueState{}
	checkStates := func() {
		for _, job := range w.q().Jobs(w.records) {
			want, hasEnded := ended[job.Offset]
			if hasEnded != job.State.IsFinished() || (hasEnded && job.State != want) {
				t.Fatalf("job %d is %s, but ended as %q", job.Offset, job.State, want)
			}
		}
	}
	operate := func() {
		record := w.records[r.IntN(len(w.records))]
		if r.IntN(2) == 0 {
			if w.q().Cancel(record, false) == nil {
				ended[record.Offset] = topology.StateCanceled
			}
		} else if w.q().Retry(record, time.Duration(r.IntN(2))*time.Second) == nil {
			delete(ended, record.Offset)
		}
	}
	purge := func() {
		options := PurgeOptions{Scheduled: r.IntN(2) == 0}
		for _, job := range w.q().Jobs(w.records) {
			isScheduled := job.Due.After(w.now) && !job.retrying
			isSpared := job.State.IsFinished() || job.State.IsRunning() || (isScheduled && !options.Scheduled)
			if !isSpared {
				ended[job.Offset] = topology.StateCanceled
			}
		}
		w.purge(options)
	}

	for step := 0; step < busySteps || len(ended) < len(w.records); step++ {
		w.check(step < 20_000, "the queue does not drain")
		if step < busySteps {
			if step%40 == 0 {
				w.produceFor(fmt.Sprint(r.IntN(2)), 1+r.IntN(900), time.Duration(r.IntN(2))*3*time.Second)
			}
			for range 4 {
				operate()
			}
			if r.IntN(80) == 0 {
				purge()
			}
		}
		for _, d := range w.lease(w.prepare(1+r.IntN(8), MaxPage), false) {
			if state, hasEnded := ended[d.Offset]; hasEnded {
				t.Fatalf("job %d was delivered although it is %s", d.Offset, state)
			}
			open = append(open, d)
		}
		for n := r.IntN(len(open) + 1); n > 0; n-- {
			i := r.IntN(len(open))
			d := open[i]
			open = slices.Delete(open, i, i+1)
			switch r.IntN(10) {
			case 0:
				w.settle(d, core.VerdictNack)
			case 1:
				w.settle(d, core.VerdictDead)
				ended[d.Offset] = topology.StateDead
			default:
				w.settle(d, core.VerdictAck)
				ended[d.Offset] = topology.StateAcked
			}
		}
		w.advance(100 * time.Millisecond)
		w.write()
		if r.IntN(100) == 0 {
			w.failover()
		}
		if step%20 == 0 {
			checkStates()
			w.survey(100, MaxPage)
			s := w.status()
			unfinished := int64(len(w.records) - len(ended))
			w.check(s.Backlog+s.Delayed == unfinished && s.Lost == 0, fmt.Sprintf("%d jobs are unfinished, and the status is %+v", unfinished, s))
		}
	}
	w.receive()
	checkStates()
	w.check(w.m.Bytes() == 0, "entries remain")
}

// The last reminders of a large tenant wait in lanes, behind others that are not due either.
func TestRetryRunsAJobThatWaitsInALane(t *testing.T) {
	const reminders = maxWaitingWithoutLanes + 2000
	const acked, dead, canceled, running, unreached = reminders - 5, reminders - 4, reminders - 3, reminders - 2, reminders
	w := newWorld(t, `{"maxPerKey":256,"lease":"12h","deadLetterTopic":""}`)
	w.produceFor("tenant", reminders, time.Hour)
	w.receive()
	w.produceFor("tenant", 1, time.Hour)
	stateOf := func(offset topology.Offset) topology.QueueState { return w.q().Job(w.records[offset]).State }
	runNow := func(offset topology.Offset) delivery {
		w.check(stateOf(offset) == topology.StateBlocked, "the job is not in a lane")
		w.survey(100, MaxPage)
		w.must(w.q().Retry(w.records[offset], 0))
		w.check(stateOf(offset) == topology.StateReady, fmt.Sprint("after its retry, the job is ", stateOf(offset)))
		return w.receive(offset)[0]
	}
	w.settle(runNow(unreached), core.VerdictAck)
	w.settle(runNow(acked), core.VerdictAck)
	w.settle(runNow(dead), core.VerdictDead)
	runNow(canceled)
	w.must(w.q().Cancel(w.records[canceled], true))
	runNow(running)

	checkOutcomes := func() {
		for offset, want := range map[topology.Offset]topology.QueueState{
			unreached: topology.StateAcked, acked: topology.StateAcked, dead: topology.StateDead, canceled: topology.StateCanceled,
		} {
			w.check(stateOf(offset) == want, fmt.Sprintf("job %d is %s, want %s", offset, stateOf(offset), want))
		}
	}
	w.failover()
	checkOutcomes()
	w.survey(100, MaxPage)
	s := w.status()
	w.check(s.Backlog == 1 && s.Delayed == reminders-4 && s.Lost == 0, fmt.Sprintf("the status is %+v", s))

	exported, _ := w.q().Export()
	encoded, err := json.Marshal(exported)
	w.must(err)
	restored, err := ParseState(encoded)
	w.must(err)
	w.must(w.m.Restore(w.q().Definition, restored))
	w.failover()
	checkOutcomes()
	stillRunning := w.receive(running)[0]

	// The lanes deliver every other job once, and none of these again.
	w.advance(time.Hour)
	delivered := 0
	for plan := w.prepare(MaxPage, MaxPage); len(plan.Ready) > 0; plan = w.prepare(MaxPage, MaxPage) {
		for _, d := range w.lease(plan, false) {
			w.settle(d, core.VerdictAck)
			delivered++
		}
	}
	w.check(delivered == reminders-4, fmt.Sprintf("%d jobs were delivered, want %d", delivered, reminders-4))
	w.check(w.settle(stillRunning, core.VerdictAck), "the job lost its lease when its lane reached it")
	w.receive()
	checkOutcomes()
	w.q().Trim(Log{})
	w.check(w.m.Bytes() == 0 && len(w.q().outcomes.detached) == 0, "entries or marks remain")
}

func TestLostRecordsDoNotSkipADetachedJob(t *testing.T) {
	const last = 999
	w := newWorld(t, `{"maxPerKey":1}`)
	w.produceFor("tenant", last+1, 0)
	w.write()
	beforeScan := slices.Clone(w.log)
	w.prepare(2, MaxPage)
	w.q().flush()
	w.write()
	retry := len(w.log)
	w.must(w.q().Retry(w.records[last], 0))
	w.write()
	w.log = append(beforeScan, w.log[retry:]...)
	w.load()

	delivered := 0
	for plan := w.prepare(2, MaxPage); len(plan.Ready) > 0; plan = w.prepare(2, MaxPage) {
		w.settle(w.lease(plan, false)[0], core.VerdictAck)
		delivered++
	}
	w.check(delivered == last+1, fmt.Sprintf("%d jobs were delivered, want %d", delivered, last+1))
}
