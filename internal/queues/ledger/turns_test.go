package ledger

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

func (w *world) nack(d delivery, delay time.Duration) {
	w.q().Settle([]Ref{d.Ref}, core.Settlement{Verdict: core.VerdictNack, Delay: &delay})
}

// wantTurns expects one worker, which acknowledges every job, to get the given offsets in this order.
func (w *world) wantTurns(want ...topology.Offset) {
	w.t.Helper()
	planned := w.prepare(len(want), MaxPage).Ready
	var got []topology.Offset
	for range want {
		for _, d := range w.lease(w.prepare(1, MaxPage), false) {
			got = append(got, d.Offset)
			w.settle(d, core.VerdictAck)
		}
	}
	if !slices.Equal(got, want) || !slices.Equal(planned, want) {
		w.t.Fatalf("the jobs ran as %v, and one response would have had %v; want %v", got, planned, want)
	}
}

func TestQ3ReturningAndFreshJobsTakeTurns(t *testing.T) {
	w := withRecords(t, "", 0, 0, 0)
	for i, d := range w.receive(0, 1, 2) {
		w.nack(d, time.Duration(3-i)*time.Second)
	}
	w.produceMany(4, 0, 0)
	w.advance(time.Minute)
	w.wantTurns(2, 3, 1, 4, 0, 5, 6)
}

func TestQ3RetryPassesAParkedBacklog(t *testing.T) {
	const backlog = 3 * maxUnparked
	w := newWorld(t, "")
	w.produceMany(backlog, 0, time.Second)
	w.produce(0, 0)
	w.nack(w.receive(backlog)[0], time.Minute)
	w.advance(time.Hour)
	w.wantTurns(backlog, 0, 1)
}

func TestQ3FailingJobsLeaveEntriesToFreshOnes(t *testing.T) {
	const jobs = 4000
	w := smallWorld(t, `{"maxDeliveries":0}`)
	w.produceMany(jobs, 0, 0)
	tried := map[topology.Offset]bool{}
	for range 2 * jobs / 100 {
		var refs []Ref
		for _, d := range w.lease(w.prepare(100, MaxPage), false) {
			tried[d.Offset] = true
			refs = append(refs, d.Ref)
		}
		w.q().Settle(refs, core.Settlement{Verdict: core.VerdictExpire})
		w.advance(time.Millisecond)
	}
	w.check(len(tried) == jobs && w.status().Limit == "", fmt.Sprintf("%d jobs were tried, and the limit is %q", len(tried), w.status().Limit))
}

func TestQ3ShareConsumersGetTheLowestOffsetFirst(t *testing.T) {
	w := withRecords(t, "", 0, 0, 0, 0, 0)
	for _, d := range slices.Backward(w.lease(w.prepare(3, MaxPage), true)) {
		w.nack(d, 0)
		w.advance(time.Second)
	}
	w.wantTurns(0, 1, 2, 3, 4)
}

func TestQ13TenantsTakeTurns(t *testing.T) {
	w := newWorld(t, `{"maxPerKey":4}`)
	w.produceFor("large", 2000, 0)
	w.produceFor("also large", 2000, 0)
	w.produceFor("small", 1, 0)
	w.wantTurns(0, 2000, 4000, 1, 2001)
}

func TestQ13RetriesHoldBackNoOtherJob(t *testing.T) {
	const jobs = 1500
	w := newWorld(t, `{"maxPerKey":4}`)
	w.produceFor("tenant", jobs, 0)
	tried := w.settleAll(core.Settlement{Verdict: core.VerdictNack, Delay: new(time.Hour)})
	w.check(len(tried) == jobs, fmt.Sprintf("%d jobs were tried", len(tried)))
}

func TestQ13LostDepartureSkipsNoJob(t *testing.T) {
	w := newWorld(t, `{"maxPerKey":1}`)
	w.m.log = journal.New(1<<30, w.m.snapshot) // so that the log keeps every change
	const jobs = minReadyWithoutLanes + 5
	for offset := range topology.Offset(jobs) {
		w.records = append(w.records, Seen{Offset: offset, Tenant: 9, Key: 1})
	}
	w.settleAll(core.Settlement{Verdict: core.VerdictNack, Delay: new(time.Minute)})
	whole := w.log
	for from := len(whole) - 12; from < len(whole)-4; from++ {
		w.log = slices.Delete(slices.Clone(whole), from, from+4)
		w.load()
		w.advance(time.Hour)
		ran := len(w.settleAll(core.Settlement{}))
		w.check(ran == jobs, fmt.Sprintf("%d jobs ran after the loss of record %d", ran, from))
	}
}

func TestQ13LanesOutlastTheCap(t *testing.T) {
	const jobs = 1000
	w := newWorld(t, `{"maxPerKey":1}`)
	w.produceFor("tenant", jobs, 0)
	w.settle(w.receive(0)[0], core.VerdictAck)
	w.define(2, 1, "")
	w.failover()
	w.check(w.q().UsesLanes(), "the driver would not find the jobs in lanes")
	w.check(len(w.settleAll(core.Settlement{Verdict: core.VerdictExtend})) == jobs-1, "not all jobs run at once")
	w.failover()
	w.check(!w.q().UsesLanes(), "the queue still uses lanes")
}

func TestQ6RedeliveryLeavesABlockedJobAlone(t *testing.T) {
	w := withRecords(t, `{"ordering":"key"}`, 1, 1, 1)
	w.receive(0)
	w.must(w.q().Redeliver(w.records[2]))
	w.wantStates("leased blocked blocked")
}
