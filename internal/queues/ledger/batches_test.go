package ledger

import (
	"fmt"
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
	for _, e := range q.entries.sorted() {
		recount.add(e)
	}
	w.check(recount.entries == q.entries.batches.entries, "the batches differ from a recount")
	for _, e := range q.entries.active {
		batch := recount.byKey[e.orderKey()]
		isFirst := len(batch) == 0 || batch[0] == e
		mayStart := isFirst && !e.Unchecked && !q.entries.stops.holds(e.orderKey())
		w.check(slices.Equal(batch, q.entries.batches.byKey[e.orderKey()]), "a batch differs from a recount")
		w.check(e.blocked == (e.State == ready && !mayStart), "the wrong entries are blocked")
	}
}

// followersIn returns the planned jobs that take no turn of their own.
func (m *reference) followersIn(plan Plan) map[topology.Offset]bool {
	isFollower := map[topology.Offset]bool{}
	for _, offset := range plan.Ready {
		isFollower[offset] = !slices.Contains(plan.withSuspects, offset)
	}
	return isFollower
}

// checkExclusive fails if another receive has an earlier job of the same key.
func (m *reference) checkExclusive(d delivery) {
	for _, other := range m.open {
		isAhead := m.records[other.Offset].Key == m.records[d.Offset].Key && other.Offset < d.Offset
		if isAhead && other.Lease != d.Lease && !m.rows[other.Offset].unordered {
			m.t.Fatalf("two workers have one key: job %d runs behind %d", d.Offset, other.Offset)
		}
	}
}

// checkFollowers fails if the batch of a returning job has taken the place of a runnable fresh job.
func (m *reference) checkFollowers(runnable []topology.Offset, plan Plan) {
	isLeftOut := func(offset topology.Offset) bool {
		return !m.rows[offset].returning && !slices.Contains(plan.Ready, offset)
	}
	if !slices.ContainsFunc(runnable, isLeftOut) || plan.Room == 0 {
		return
	}
	isFollower := m.followersIn(plan)
	for i, offset := range plan.Ready {
		if isFollower[offset] && !isFollower[plan.Ready[i-1]] && m.rows[plan.Ready[i-1]].returning {
			m.t.Fatalf("a returning batch takes more than its turn: job %d is in %v", offset, plan.Ready)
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
			m.rows[offset].inherited = false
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

func (w *world) extend(d delivery, lease time.Duration) {
	w.q().Settle([]Ref{d.Ref}, core.Settlement{Verdict: core.VerdictExtend, Delay: &lease})
}

func TestQ6JobWaitsOnlyForThoseAheadOfIt(t *testing.T) {
	w := newBatchWorld(t, `{"ordering":"key","lease":"10s"}`, 5)
	batch := w.receive(0, 1, 2, 3, 4)
	w.produce(1, 0)
	w.settle(batch[1], core.VerdictExpire)
	w.settle(batch[3], core.VerdictAck)
	w.extend(batch[2], time.Minute)
	w.failover()
	w.receive()

	w.woken = false
	w.advance(30 * time.Second)
	w.check(w.woken, "no receiver was woken")
	again := w.receive(0, 1)
	_, renewable := w.q().FindLease(func(id uint64) bool { return id == batch[2].Lease })
	w.check(len(renewable) == 0, "a repeated receive would skip the first job")
	w.settle(again[0], core.VerdictAck)
	w.settle(again[1], core.VerdictAck)
	w.receive()

	w.advance(time.Minute)
	again = w.receive(2, 4, 5)
	w.check(again[1].count == 2 && again[2].count == 1, "the deliveries are miscounted")
}

// poisonCase is a worker that stops each batch at one job, which always fails.
type poisonCase struct {
	bad           topology.Offset
	backoff       time.Duration // 0 ends the lease at once, and leaseTime leaves it as it is
	maxDeliveries int
	failovers     bool // after every step
}

const poisonJobs, leaseTime = 12, 12 * time.Second

func TestQ6FailingJobDiesAlone(t *testing.T) {
	for _, bad := range []topology.Offset{0, 4, maxBatch - 1} {
		for _, backoff := range []time.Duration{0, time.Second, 5 * time.Second, leaseTime, 20 * time.Second} {
			for _, maxDeliveries := range []int{2, 3, 5} {
				for _, failovers := range []bool{false, true} {
					c := poisonCase{bad, backoff, maxDeliveries, failovers}
					t.Run(fmt.Sprint(c), c.run)
				}
			}
		}
	}
}

func (c poisonCase) run(t *testing.T) {
	settings := fmt.Sprintf(`{"ordering":"key","lease":%q,"maxDeliveries":%d}`, leaseTime, c.maxDeliveries)
	w := newBatchWorld(t, settings, poisonJobs)
	endStep := func() {
		if c.failovers {
			w.q().flush() // or each leader would extend the leases that have expired
			w.failover()
		}
		w.checkInvariants()
	}
	var finished []topology.Offset
	tries := 0
	for range 50 {
		for _, d := range w.lease(w.prepare(maxBatch, MaxPage), false) {
			if d.Offset == c.bad {
				tries++
				w.backOff(d, c.backoff)
				break
			}
			w.settle(d, core.VerdictAck)
			finished = append(finished, d.Offset)
		}
		endStep()
		w.advance(failoverGrace + time.Second)
		endStep()
		finished = append(finished, w.writeLetters(nil)...)
	}
	s := w.status()
	if tries != c.maxDeliveries || s.Dead != 1 || s.Acked != poisonJobs-1 || !slices.IsSorted(finished) {
		t.Errorf("after %d tries, %d jobs are dead and %d acknowledged, in the order %v", tries, s.Dead, s.Acked, finished)
	}
}

// backOff does what ChangeMessageVisibility does.
func (w *world) backOff(d delivery, backoff time.Duration) {
	if backoff == 0 {
		w.settle(d, core.VerdictExpire)
	} else {
		w.extend(d, backoff)
	}
}

func TestQ6BackoffDoesNotWaitForTheRestOfItsBatch(t *testing.T) {
	for _, backoff := range []time.Duration{0, time.Second} {
		w := newBatchWorld(t, `{"ordering":"key","lease":"1h","maxDeliveries":0}`, 3)
		batch := w.receive(0, 1, 2)
		w.produce(1, 0)
		w.settle(batch[0], core.VerdictAck)
		bad := batch[1]
		for range 20 {
			w.backOff(bad, backoff)
			w.advance(backoff + time.Millisecond)
			bad = w.receive(1)[0]
			w.failover()
			w.receive()
		}
		w.settle(bad, core.VerdictAck)
		w.receive()
		w.check(w.settle(batch[2], core.VerdictAck), "the last job has lost its lease")
		w.receive(3)
	}
}

func TestQ3FailingKeysTakeOnlyTheirTurns(t *testing.T) {
	const goodJobs = 40
	for _, failing := range []struct{ keys, backlog int }{{3, 1}, {3, 4}, {3, 12}, {12, MaxPage / 10}} {
		for _, goodKeys := range []int{1, 7, goodJobs} {
			for want := 1; want <= maxBatch; want++ {
				w := newBatchWorld(t, `{"ordering":"key","maxDeliveries":0}`, 0)
				for key := range failing.keys {
					w.produceMany(failing.backlog, uint64(1+key), 0)
				}
				for i := range goodJobs {
					w.produce(uint64(1+failing.keys+i%goodKeys), 0)
				}
				retries := w.retriesUntilAcked(want, goodJobs, func(key uint64) bool { return key <= uint64(failing.keys) })
				// The first deliveries of the failing keys are turns too, and the last response has spare space.
				if retries == 0 || retries > goodJobs+failing.keys+want {
					t.Errorf("%d retries of %+v, with %d good keys and responses of %d", retries, failing, goodKeys, want)
				}
			}
		}
	}
}

// retriesUntilAcked receives until it has acknowledged that many jobs, and counts the repeated deliveries.
func (w *world) retriesUntilAcked(want, jobs int, fails func(key uint64) bool) (retries int) {
	for receives := 0; jobs > 0; receives++ {
		w.check(receives < 1000, "the good jobs starve")
		for _, d := range w.lease(w.prepare(want, want), false) {
			if d.count > 1 {
				retries++
			}
			if fails(w.records[d.Offset].Key) {
				w.settle(d, core.VerdictExpire)
			} else {
				w.settle(d, core.VerdictAck)
				jobs--
			}
		}
		w.advance(time.Millisecond)
	}
	return retries
}

func TestReturningBatchFillsTheSpaceThatIsLeft(t *testing.T) {
	w := newBatchWorld(t, `{"ordering":"key","maxDeliveries":0}`, maxBatch)
	w.receive(0, 1, 2, 3, 4, 5, 6, 7, 8, 9)
	w.advance(time.Hour)
	w.produceMany(3, 2, 0)
	w.receive(0, 1, 2, 3, 4, 5, 6, 10, 11, 12)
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
