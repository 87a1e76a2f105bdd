package ledger

import (
	"encoding/json"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func withRecords(t *testing.T, settings string, keys ...uint64) *world {
	w := newWorld(t, settings)
	for _, key := range keys {
		w.produce(key, 0)
	}
	return w
}

func TestQ1RepeatedRecordsAreSkipped(t *testing.T) {
	w := withRecords(t, "", 0)
	first := len(w.log)
	w.settle(w.receive(0)[0], core.VerdictAck)
	w.write()
	w.log = append(w.log, w.log[first]) // the lease, from a repetition of the batch
	w.load()
	w.advance(time.Hour)
	w.receive()
}

func TestQ1IncompleteStepIsIgnored(t *testing.T) {
	w := newWorld(t, "")
	for i := range 3 * runsPerRecord {
		w.produce(0, time.Duration(i+1)*time.Millisecond)
	}
	w.prepare(1, MaxPage)
	w.failover()
	w.check(w.status().Delayed == 3*runsPerRecord, "a step of several records was not replayed")
	w.q().writeState()
	w.log = append(w.log, w.m.Journal().Unwritten().Records[:2]...)
	w.load()
	w.define(2, 2, "")
	w.load()
	w.check(len(w.q().entries.active) == 0, "the parts of an incomplete step were added to the next one")
}

func TestQ1LostRecordsSettleNothing(t *testing.T) {
	w := withRecords(t, "", 0)
	first := len(w.log)
	w.receive(0)
	w.produce(0, 0)
	w.settle(w.receive(1)[0], core.VerdictAck)
	w.write()
	w.log = slices.Delete(w.log, first, first+1)
	w.load()
	w.failover()
	w.receive(0, 1)
}

func TestQ2ReceiptLastsUntilTheNextLease(t *testing.T) {
	w := withRecords(t, "", 0, 0)
	first := w.receive(0, 1)
	w.advance(30 * time.Second)
	w.receive()
	w.advance(time.Millisecond)
	w.check(w.settle(first[0], core.VerdictAck), "a late ack failed")
	w.check(w.settle(first[0], core.VerdictAck), "a repeated ack failed")
	second := w.receive(1)[0]
	for _, v := range []core.Verdict{core.VerdictAck, core.VerdictNack, core.VerdictDead, core.VerdictExtend} {
		w.check(!w.settle(first[1], v), "an earlier receipt still works")
	}
	w.check(w.settle(second, core.VerdictNack), "a nack failed")
	w.check(w.settle(second, core.VerdictNack), "a repeated nack failed")
	w.check(!w.settle(second, core.VerdictExtend) && !w.settle(first[0], core.VerdictExtend), "a lease that has ended was extended")
}

func TestQ2NewLeaderExtendsLeases(t *testing.T) {
	w := withRecords(t, "", 0)
	w.receive(0)
	w.now = w.now.Add(time.Hour)
	w.failover()
	w.advance(failoverGrace - time.Millisecond)
	w.receive()
	w.advance(time.Millisecond)
	w.check(w.receive(0)[0].count == 2, "the count did not survive")
}

func TestQ2FewExtensionsAreWritten(t *testing.T) {
	w := withRecords(t, "", 0, 0)
	list := w.receive(0, 1)
	writes := 0
	for range 300 {
		w.write()
		w.advance(time.Second)
		for _, d := range list {
			w.check(w.settle(d, core.VerdictExtend), "the lease was lost")
		}
		if w.m.Journal().HasUnwritten() {
			writes++
		}
	}
	if writes != 11 {
		t.Errorf("%d of 300 extensions were written, want the first and one in each 30 seconds", writes)
	}
	w.advance(30*time.Second + time.Millisecond) // the leader knows the exact deadline
	w.receive(0, 1)
}

func TestQ2FailoverShortensNoExtendedLease(t *testing.T) {
	for extensions := range 70 {
		w := withRecords(t, "", 0)
		d := w.receive(0)[0]
		for range extensions {
			w.advance(time.Second)
			w.settle(d, core.VerdictExtend)
		}
		if extensions%2 == 1 {
			w.q().writeState()
		}
		w.failover()
		w.advance(30 * time.Second)
		w.receive()
		w.advance(maxLeasePeriod + time.Millisecond)
		w.receive(0)
	}
}

func TestQ2ShortenedLeaseIsStoredExactly(t *testing.T) {
	w := withRecords(t, "", 0)
	d := w.receive(0)[0]
	w.extend(d, time.Hour)
	w.extend(d, 7*time.Second)
	w.failover()
	w.advance(7*time.Second + time.Millisecond)
	w.receive(0)
}

func TestQ2SessionLeasesEndWhenThePartitionMoves(t *testing.T) {
	w := withRecords(t, "", 0)
	w.lease(w.prepare(1, 1), true)
	w.failover()
	w.receive()
	w.self++
	w.failover()
	w.check(w.receive(0)[0].count == 1, "the released delivery was counted")
}

func TestQ2CrashCountsNoPush(t *testing.T) {
	for _, ordering := range []string{"none", "key"} {
		for _, successor := range []topology.Ordinal{0, 1} {
			w := withRecords(t, `{"push":"hook","maxDeliveries":1,"ordering":"`+ordering+`"}`, 1)
			w.lease(w.prepare(1, 1), true)
			w.self = successor
			w.failover()
			w.advance(time.Hour)
			w.check(w.receive(0)[0].count == 1, "the delivery was counted")
		}
	}
}

func TestQ3OffsetsWithoutRecordsAreSettled(t *testing.T) {
	w := withRecords(t, `{"ordering":"key"}`, 1, 1)
	p := w.prepare(10, 10)
	w.q().Lease(&Grant{Reset: p.Reset, Gone: p.Ready})
	w.receive(1)
	w.check(w.status().Lost == 1, "the deleted record was not counted")
}

func TestUnreadableRecordBlocksNoOther(t *testing.T) {
	w := withRecords(t, "", 0, 0)
	p := w.prepare(1, 1)
	w.q().Lease(&Grant{Reset: p.Reset, Unreadable: p.Ready})
	w.receive(1)
	w.advance(time.Second)
	w.check(w.receive(0)[0].count == 1, "the attempt was counted")
}

func TestFailedReadsBackOff(t *testing.T) {
	for earlier, want := range map[string]string{"": reasonUnreadable, "boom": reasonUnreadable + "; earlier: boom"} {
		w := withRecords(t, "", 0)
		reason := func() string { return w.q().Job(w.records[0]).Reason }
		if earlier != "" {
			w.q().Settle([]Ref{w.receive(0)[0].Ref}, core.Settlement{Verdict: core.VerdictNack, Reason: earlier, Delay: new(time.Duration(0))})
		}
		failFor := func(seconds time.Duration) {
			p := w.prepare(1, 1)
			w.check(len(p.Ready) == 1, "the job is not due")
			w.q().Lease(&Grant{Reset: p.Reset, Unreadable: p.Ready, ReadFailed: true})
			w.check(reason() == want, "the reason is "+reason())
			w.advance(seconds * time.Second)
			w.receive()
			w.advance(time.Millisecond)
		}
		for _, seconds := range []time.Duration{1, 2, 4, 8, 16, 30, 30} {
			failFor(seconds)
		}
		w.write()
		w.failover()
		failFor(30)
		w.receive(0)
		w.check(reason() == earlier, "the delivered job has the reason "+reason())
	}
}

func TestPurgeCancelsAFreshJobThatFailedToBeRead(t *testing.T) {
	for _, isRetried := range []bool{false, true} {
		w := withRecords(t, "", 0)
		p := w.prepare(1, 1)
		w.q().Lease(&Grant{Reset: p.Reset, Unreadable: p.Ready, ReadFailed: true})
		if isRetried {
			w.must(w.q().Retry(w.records[0], 0))
		}
		isSpared := w.purge(PurgeOptions{KeepRetrying: true}).Purged == 0
		w.check(isSpared == isRetried, "only an operator's retry spares the job")
	}
}

func TestQ4StuckRecordBlocksNoOther(t *testing.T) {
	w := withRecords(t, `{"maxLeased":2}`, make([]uint64, 3000)...)
	list := w.receive(0, 1)
	w.receive()
	for offset := topology.Offset(2); offset < 3000; offset++ {
		w.woken = false
		w.settle(list[len(list)-1], core.VerdictAck)
		w.check(w.woken, "receivers were not woken below the limit")
		list = w.receive(offset)
	}
}

func TestQ4FullMemoryLeavesEveryQueueSomeEntries(t *testing.T) {
	w := withRecords(t, `{"maxLeased":100}`, make([]uint64, 100)...)
	w.pool.Charge("greedy", fair.Bound(w.pool.Limit()))
	p := w.prepare(100, MaxPage)
	w.check(len(p.Ready) == minEntries && p.Limit == LimitMemory, "the scan ignored the pool")
}

func TestQ5FailuresBackOffAndEndInALetter(t *testing.T) {
	w := withRecords(t, `{"maxDeliveries":3}`, 0)
	for _, delay := range []time.Duration{time.Second, 2 * time.Second} {
		w.settle(w.receive(0)[0], core.VerdictNack)
		w.advance(delay)
		w.receive()
		w.advance(time.Millisecond)
	}
	last := w.receive(0)[0]
	w.check(w.settle(last, core.VerdictNack), "the last nack failed")
	w.check(w.settle(last, core.VerdictNack) && !w.settle(last, core.VerdictAck), "verdicts on a dead record")
	w.writeLetters(errors.New("disk full"))
	w.check(w.status().StuckDeadLetters == 1 && w.q().Retain(1) == 0, "the record was given up without its letter")
	w.failover()
	w.check(len(w.writeLetters(nil)) == 1 && w.status().Start == 1 && w.status().Dead == 1, "the new leader did not write the letter")
}

func TestQ5SuspectsAreDeliveredAlone(t *testing.T) {
	w := withRecords(t, "", 0, 0)
	for range suspectCrashes {
		w.receive(0, 1)
		w.advance(time.Minute)
	}
	w.receive(0)
	w.receive(1)
}

func TestQ5ReleasedBatchIsSplitForItsLastDelivery(t *testing.T) {
	w := withRecords(t, "", 0, 0)
	for range 4 {
		batch := w.lease(w.prepare(10, MaxPage), true)
		w.check(len(batch) == 2, "an earlier delivery was split")
		for _, d := range batch {
			w.settle(d, core.VerdictNack)
		}
		w.failover()
		w.advance(time.Hour)
	}
	w.receive(0)
	w.receive(1)
}

func TestQ5RetentionDeadLettersDeliveredAndDelayedRecords(t *testing.T) {
	w := withRecords(t, "", 0)
	w.receive(0)
	w.produce(0, time.Hour)
	w.produce(0, 0)
	w.prepare(1, MaxPage)
	w.check(w.q().Retain(3) == 0 && slices.Equal(w.writeLetters(nil), []topology.Offset{0, 1}) && w.q().Retain(3) == 3, "retention")
}

func TestQ6StuckKeyTakesOneEntry(t *testing.T) {
	w := withRecords(t, `{"ordering":"key"}`, slices.Repeat([]uint64{1}, 3*maxSuccessors)...)
	w.produce(2, 0)
	head := w.receive(0, 3*maxSuccessors)[0]
	w.check(len(w.q().entries.active) == 2 && w.status().Backlog == 3*maxSuccessors+1, "successors have entries, or are not counted")
	for offset := topology.Offset(1); offset < 3*maxSuccessors; offset++ {
		if w.settle(head, core.VerdictAck); offset == 2*maxSuccessors+7 {
			w.failover()
		}
		head = w.receive(offset)[0]
	}
}

func TestQ7DelayedRecordDelaysOnlyItsKey(t *testing.T) {
	w := newWorld(t, `{"ordering":"key"}`)
	w.produce(1, time.Minute)
	w.produce(1, 0)
	w.produce(2, 0)
	w.settle(w.receive(2)[0], core.VerdictAck)
	w.failover()
	w.advance(time.Minute - time.Millisecond)
	w.receive()
	w.advance(time.Millisecond)
	w.receive(0)
}

func TestQ8OlderDefinitionsAreIgnored(t *testing.T) {
	w := withRecords(t, "", 0)
	stale := w.prepare(1, 1)
	w.define(3, 3, "")
	w.prepare(1, 1)
	w.check(len(w.lease(stale, false)) == 0, "a plan from before the reset was used")
	w.settle(w.receive(0)[0], core.VerdictAck)
	w.define(2, 2, "")
	w.define(4, 3, `{"maxDeliveries":9}`)
	w.receive()
	w.m.Define(w.now, &Definition{Queue: topology.Queue{Name: "q"}, Revision: 6, Deleted: true})
	w.failover()
	if w.define(5, 5, ""); w.q() != nil {
		t.Fatal("a delayed definition revived a deleted queue")
	}
}

func TestQ16SnapshotKeepsTheDeletedQueueThatReadFurthest(t *testing.T) {
	w := withRecords(t, "", 0, 0)
	w.settle(w.receive(0, 1)[1], core.VerdictAck)
	for _, name := range []string{"a", "q", "z"} {
		w.m.Define(w.now, &Definition{Queue: topology.Queue{Name: name}, Revision: 6, Deleted: true})
	}
	w.advance(2 * deletionMemory)
	w.m.Queues(w.now)
	w.m.snapshot()
	w.check(len(w.m.queues) == 1, "other deleted queues are remembered")
	w.failover()
	if end := w.m.DeletedEnd(); end != 2 {
		t.Errorf("deleted queues have read up to %d, want 2", end)
	}
}

func TestQ8DeletedQueuesAreForgottenWithoutASnapshot(t *testing.T) {
	w := withRecords(t, "", 0)
	for _, name := range []string{"a", "b", "c", "d", "e"} {
		w.advance(2 * deletionMemory)
		w.m.Define(w.now, &Definition{Queue: topology.Queue{Name: name}, Revision: w.now.UnixMilli(), Deleted: true})
	}
	w.check(len(w.m.queues) == 3, "more is remembered than the live queue, and the furthest and the last deleted one")
}

func TestQ9HoldsOutlastLeasesAndVoidTheirReceipts(t *testing.T) {
	w := withRecords(t, "", 0, 0)
	list := w.receive(0, 1)
	refs := []Ref{list[0].Ref}
	w.check(!w.q().Hold("a", []Ref{list[0].Ref, {Offset: 1, Lease: 99}}) && w.q().Hold("a", refs), "a hold is not all or nothing")
	w.check(!w.q().Hold("b", refs) && !w.settle(list[0], core.VerdictAck), "a held record took another verdict")
	w.failover()
	w.advance(time.Hour)
	w.settle(w.receive(1)[0], core.VerdictAck)
	w.q().Resolve("a", false)
	w.check(!w.q().Hold("a", refs) && !w.settle(list[0], core.VerdictAck), "a released receipt still works")
	w.check(w.q().Hold("c", []Ref{w.receive(0)[0].Ref}), "the next delivery cannot be held")
	w.q().Resolve("a", false)
	w.q().Resolve("c", true)
	w.check(w.status().Acked == 2 && w.status().Backlog == 0, "the commit did not acknowledge")
}

// The stored encoding must stay readable.
func TestStoredFormat(t *testing.T) {
	w := emptyWorld(t, 1<<20)
	w.now = time.UnixMilli(1000)
	w.records = make([]Seen, 9)
	w.log = [][]byte{
		[]byte(`{"number":1,"queue":"q","definition":{"name":"q","lease":"30s","maxLeased":9,"revision":7,"reset":7,"start":2},"next":2}`),
		[]byte(`{"number":2,"next":0,"runs":[{"offset":2,"more":1,"state":2,"deliveries":1,"since":5,"due":9000,"lease":18446744073709551615}]}`),
		[]byte(`{"number":3,"queue":"q","parts":1,"from":2,"next":8,"acked":1,"runs":[{"offset":3},{"offset":4,"state":3,"due":9000,"key":1,"behind":2}]}`),
	}
	w.load()
	s := w.status()
	w.check(s.Backlog == 2 && s.Leased == 1 && s.Delayed == 3 && s.Acked == 1 && w.settle(delivery{Ref: Ref{2, 1<<64 - 1}}, core.VerdictExtend), "replay")
}

func FuzzParseState(f *testing.F) {
	f.Add(`{"next":9,"runs":[{"offset":2,"more":1,"state":1},{"offset":5,"state":6,"key":1,"behind":2}]}`)
	f.Add(`{"next":9223372036854775807,"runs":[{"offset":2,"more":9000000000,"state":1}]}`)
	f.Add(`{"next":9,"runs":[{"offset":2,"state":4,"hold":"x"}]}`)
	f.Add(`{"next":9,"runs":[{"offset":2,"state":1}],"parked":["AQkAAQI=","AQkAAQU="]}`)
	f.Fuzz(func(t *testing.T, encoded string) {
		s, err := ParseState([]byte(encoded))
		if err != nil {
			return
		}
		w := newWorld(t, "")
		if err := w.m.Restore(w.q().Definition, s); err != nil {
			t.Fatal(err)
		}
		exported, _ := w.q().Export()
		again, _ := json.Marshal(exported)
		if _, err := ParseState(again); err != nil {
			t.Fatalf("%s: %v", again, err)
		}
	})
}
