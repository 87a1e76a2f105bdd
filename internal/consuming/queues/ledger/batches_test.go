package ledger

import (
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func (w *world) plan(want int) Plan {
	if w.batches {
		return w.q().PlanBatches(want)
	}
	return w.q().Plan(want)
}

// checkBatches compares the batches and the blocked entries with a recount.
func (w *world) checkBatches(q *Queue) {
	var recount batchSet
	isRunning := map[uint64]bool{}
	for _, e := range q.entries.sorted() {
		recount.add(e)
		isRunning[e.orderKey()] = isRunning[e.orderKey()] || e.isRunning()
	}
	w.check(recount.entries == q.entries.batches.entries, "the batches differ from a recount")
	for _, e := range q.entries.active {
		batch := recount.byKey[e.orderKey()]
		mayStart := len(batch) == 0
		if !mayStart {
			mayStart = batch[0] == e && !isRunning[e.orderKey()]
		}
		w.check(slices.Equal(batch, q.entries.batches.byKey[e.orderKey()]), "a batch differs from a recount")
		w.check(e.blocked == (e.State == ready && !mayStart), "the wrong entries are blocked")
	}
}

// waitsForBatch reports whether the first job of a key may be waiting for a later one.
func (m *reference) waitsForBatch(key uint64) bool {
	return m.sqs && slices.ContainsFunc(m.open, func(d delivery) bool { return m.records[d.Offset].Key == key })
}

// followersIn returns the planned jobs that take no turn of their own.
func (m *reference) followersIn(plan Plan) map[topology.Offset]bool {
	isFollower := map[topology.Offset]bool{}
	for _, offset := range plan.Ready {
		isFollower[offset] = !slices.Contains(plan.withSuspects, offset)
	}
	return isFollower
}

// checkExclusive fails if another receive has a job of the same key.
func (m *reference) checkExclusive(d delivery) {
	for _, other := range m.open {
		sharesKey := m.records[other.Offset].Key == m.records[d.Offset].Key
		if sharesKey && other.Lease != d.Lease && !m.rows[other.Offset].unordered {
			m.t.Fatalf("two workers have one key: job %d runs beside %d", d.Offset, other.Offset)
		}
	}
}

// repeatReceive loses a response, and must get the same deliveries again, also from the next leader.
func (m *reference) repeatReceive() {
	want := m.receive(1 + m.r.IntN(referenceWorkers))
	if len(want) == 0 {
		return
	}
	if m.r.IntN(2) == 0 {
		m.changeLeader()
	}
	m.elapse(time.Second)
	id, offsets := m.q().FindLease(func(id uint64) bool { return id == want[0].Lease })
	var got []delivery
	for _, run := range m.q().Renew(&Grant{Offsets: offsets, Holder: core.LeaseHolder{ID: id}}) {
		for offset := run.From; offset < run.To; offset++ {
			got = append(got, delivery{Ref{offset, id}, run.Deliveries})
			m.rows[offset].due = m.after(referenceLease)
		}
	}
	if !slices.Equal(got, want) {
		m.t.Fatalf("a repeated receive got %v, want %v", got, want)
	}
}

func newBatchWorld(t *testing.T, settings string, jobs int) *world {
	w := newWorld(t, settings)
	w.batches = true
	w.produceMany(jobs, 1, 0)
	return w
}

func TestBatchReturnsInOrderOnceNoneOfItRuns(t *testing.T) {
	w := newBatchWorld(t, `{"ordering":"key","lease":"10s"}`, 4)
	batch := w.receive(0, 1, 2, 3)
	w.produce(1, 0)
	w.settle(batch[0], core.VerdictExpire)
	w.settle(batch[3], core.VerdictAck)
	w.q().Settle([]Ref{batch[2].Ref}, core.Settlement{Verdict: core.VerdictExtend, Delay: new(time.Minute)})
	w.advance(30 * time.Second)
	w.failover()
	w.receive()
	_, renewable := w.q().FindLease(func(uint64) bool { return true })
	w.check(len(renewable) == 0, "a repeated receive would skip the first job")

	w.woken = false
	w.advance(time.Minute)
	w.check(w.woken, "no receiver was woken")
	again := w.receive(0, 1, 2, 4)
	w.check(again[2].count == 2 && again[3].count == 1, "the deliveries are miscounted")
}

func TestBatchesStayFullThroughABacklog(t *testing.T) {
	const jobs = 3 * maxSuccessors / maxBatch * maxBatch
	w := newBatchWorld(t, `{"ordering":"key"}`, jobs)
	for range jobs / maxBatch {
		batch := w.lease(w.prepare(maxBatch, 100), false)
		w.check(len(batch) == maxBatch, "a batch is short")
		for _, d := range batch {
			w.settle(d, core.VerdictAck)
		}
	}
}

func TestLettersOfABatchKeepTheirOrder(t *testing.T) {
	w := newBatchWorld(t, `{"ordering":"key","maxDeliveries":1}`, 5)
	w.receive(0, 1, 2, 3, 4)
	w.advance(time.Hour)
	for offset := range topology.Offset(5) {
		w.check(slices.Equal(w.writeLetters(nil), []topology.Offset{offset}), "the wrong letters were written")
	}
}

func TestLetterWaitsForLastDeliveriesAheadOfIt(t *testing.T) {
	w := newBatchWorld(t, `{"ordering":"key","maxDeliveries":1}`, 3)
	batch := w.receive(0, 1, 2)
	w.settle(batch[2], core.VerdictExpire)
	w.check(len(w.writeLetters(nil)) == 0, "a letter overtook running jobs")
	w.settle(batch[0], core.VerdictExpire)
	w.check(slices.Equal(w.writeLetters(nil), []topology.Offset{0}), "the first letter was not written")
	w.settle(batch[1], core.VerdictAck)
	w.check(slices.Equal(w.writeLetters(nil), []topology.Offset{2}), "the last letter was not written")
}

func TestNoBatchBelowLevel7(t *testing.T) {
	w := newBatchWorld(t, `{"ordering":"key"}`, 2)
	w.level = topology.Level6
	w.receive(0)
}

func TestLastDeliveryLingersUntilTheNextReceive(t *testing.T) {
	w := newWorld(t, `{"maxDeliveries":1}`)
	w.lingers = true
	w.batches = true               // which ignores suspects
	w.produceMany(2*MaxPage, 0, 0) // enough for returning jobs to be parked
	jobs := w.lease(w.prepare(2000, MaxPage), false)
	w.advance(time.Hour)
	w.failover()
	w.advance(time.Hour)
	w.check(w.settle(jobs[0], core.VerdictAck) && w.status().Dead == 0, "a job died before the next receive")
	for range 10 {
		for _, d := range w.lease(w.prepare(MaxPage, MaxPage), false) {
			w.check(d.count == 1, "a job was delivered too often")
		}
	}
	w.check(int(w.status().Dead) == len(jobs)-1, "the other jobs did not die")
}
