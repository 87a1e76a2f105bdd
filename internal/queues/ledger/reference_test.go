package ledger

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// The reference model has a row for each job, and none of a ledger's mechanisms. It predicts which jobs may
// run, how long they may wait, their states and the counts. Every operation is stored here; TestModel covers
// those whose outcome is unknown.

const (
	referenceKeys    = 3
	referenceWorkers = 12
	referenceLease   = time.Minute
)

// Workers cannot tell how these jobs ended.
const stateDropped = topology.StateSettled

type row struct {
	attempts
	outcome   topology.QueueState // empty until it finishes
	due       int64               // Unix ms; while it is running, the end of its lease
	running   bool
	returning bool
	revived   bool    // where only the latest job runs: it had finished, and has not run since
	unordered bool    // it was revived, and may have left key order
	placeless bool    // it was revived after it had run, and so has left key order
	waited    float64 // turns, while it was runnable; the length of a turn changes with maxPerKey
}

// lineID names the jobs that share their turns.
type lineID struct {
	tenant    uint64
	returning bool
}

type referenceConfig struct {
	mode   string // plain, ordered, capped or latest
	memory string // ample; low, which parks every waiting job and remembers one successor; or full
	paced  bool   // the driver takes only a part of each plan, as with maxRate
	sqs    bool   // most receives take batches, and earlier receipts work
	long   bool   // workers extend and crash, running jobs are canceled, and deliveries may be limited
}

type reference struct {
	*world
	referenceConfig
	r             *rand.Rand
	rows          []row
	open          []delivery
	stopping      map[delivery]int64 // the leases of canceled jobs whose workers have not reported, with their ends
	limit         int                // maxPerKey
	maxDeliveries int
	start         topology.Offset
	acked         int64
	replaced      int64
	mayLose       int64
	lineWait      map[lineID]int // deliveries since the last turn
}

// Every job has the state that the model expects, and a runnable one gets its turn (Q3).
func TestReferenceModel(t *testing.T) {
	integration.Simulation(t)
	list := []int{
		293,  // a job has waited long when maxPerKey is removed
		301,  // a seek repeats a job that ran before the end of its delay
		1878, // with full memory, jobs that had just failed overtook the parked ones

		1799530979987, // after a failover, parked retries overtook an earlier one that was loaded as waiting
	}
	for _, n := range seeds.Range(0, 72) {
		seed := int(n)
		list = append(list, seed)
	}
	for _, seed := range list {
		config := referenceConfig{ // each field has a digit of its own, so 72 seeds cover all combinations
			mode:   []string{"plain", "ordered", "capped"}[seed%3],
			memory: []string{"ample", "low", "full"}[seed/3%3],
			paced:  seed/9%2 == 1,
			sqs:    seed/18%2 == 1,
			long:   seed/36%2 == 1,
		}
		t.Run(fmt.Sprintf("%s,%s,seed=%d", config.mode, config.memory, seed), func(t *testing.T) {
			m := newReference(t, config, uint64(seed))
			for range 150 {
				m.step()
				m.checkStates()
				m.checkKeyFloor()
				m.checkInvariants()
			}
			m.drain()
		})
	}
}

func newReference(t *testing.T, config referenceConfig, seed uint64) *reference {
	ordering := map[string]string{"plain": "none", "capped": "none", "ordered": "key", "latest": "latest"}[config.mode]
	m := &reference{referenceConfig: config, r: rand.New(rand.NewPCG(seed, 0)), stopping: map[delivery]int64{}}
	if config.long && !config.sqs { // the letters of a batch wait for each other, which the rows do not show
		m.maxDeliveries = []int{2, 4, 30}[m.r.IntN(3)]
	}
	m.world = newWorld(t, fmt.Sprintf(`{"ordering":%q,"maxDeliveries":%d,"lease":%q}`, ordering, m.maxDeliveries, referenceLease))
	m.changeLimit(2)
	switch config.memory {
	case "low":
		m.pool.Charge("other", m.pool.Limit()/2)
	case "full":
		m.pool.Charge("other", fair.Bound(m.pool.Limit()))
	}
	return m
}

func (c referenceConfig) keepsKeyOrder() bool { return c.mode == "ordered" || c.mode == "latest" }

// runnable returns the jobs that a worker could get now.
func (m *reference) runnable() (offsets []topology.Offset) {
	running := map[uint64]int{}
	for _, d := range m.open {
		running[m.lineOf(d.Offset).tenant]++
	}
	now := m.now.UnixMilli()
	var isTaken [referenceKeys + 1]bool
	for d := range m.stopping {
		running[m.lineOf(d.Offset).tenant]++
		if m.keepsKeyOrder() {
			isTaken[m.records[d.Offset].Key] = true
		}
	}
	for i, job := range m.rows[:m.end()] {
		if job.outcome != "" {
			continue
		}
		r := m.records[i]
		isBlocked := false
		if m.keepsKeyOrder() && r.Key != 0 {
			isBlocked = isTaken[r.Key]
			isTaken[r.Key] = true
		} else if tenant := m.lineOf(r.Offset).tenant; tenant != 0 {
			isBlocked = running[tenant] >= m.limit
		}
		if !isBlocked && !job.running && job.due <= now {
			offsets = append(offsets, r.Offset)
		}
	}
	return offsets
}

func (m *reference) lineOf(offset topology.Offset) lineID {
	line := lineID{returning: m.rows[offset].returning}
	if m.limit > 0 {
		line.tenant = m.records[offset].Tenant
	}
	return line
}

// receive leases up to want jobs, and checks the choice.
func (m *reference) receive(want int) []delivery {
	want = min(want, referenceWorkers-len(m.open))
	if want == 0 {
		return nil
	}
	m.batches = m.sqs && m.r.IntN(4) > 0
	plan := m.prepare(want, MaxPage)
	m.noteReplaced()
	runnable := m.runnable()
	m.checkFollowers(runnable, plan)
	m.checkSuspects(plan)
	if m.paced && len(plan.Ready) > 1 {
		plan.Ready = plan.Ready[:1+m.r.IntN(len(plan.Ready))]
	}
	isFollower := m.followersIn(plan)
	list := m.lease(plan, false)
	turns := slices.DeleteFunc(slices.Clone(list), func(d delivery) bool { return isFollower[d.Offset] })
	// Without memory for entries, one tenant can hide another.
	if m.mode != "capped" || m.memory != "full" {
		m.checkWaits(runnable, turns, plan.Next)
	}
	for _, d := range list {
		m.checkDelivery(d)
		job := &m.rows[d.Offset]
		job.running = true
		job.returning = true
		job.revived = false
		job.attempts = attempts{deliveries: job.deliveries + 1, crashes: job.crashes, isSQS: m.batches}
		m.check(d.count == job.deliveries, fmt.Sprint("a delivery has the wrong number: ", d))
		job.waited = 0
		job.due = m.after(referenceLease)
		m.open = append(m.open, d)
	}
	return list
}

func (m *reference) checkDelivery(d delivery) {
	job, key := m.rows[d.Offset], m.records[d.Offset].Key
	if job.outcome != "" || job.running || job.due > m.now.UnixMilli() {
		m.t.Fatalf("delivered a job that must not run: %d is %+v", d.Offset, job)
	}
	if m.mode == "latest" && key != 0 {
		m.checkLatest(d)
	}
	m.checkStopped(d)
	if m.mode == "ordered" && key != 0 && !job.unordered {
		m.checkExclusive(d)
		for i, earlier := range m.rows[:d.Offset] {
			if m.batches && earlier.running {
				continue
			}
			if m.records[i].Key == key && earlier.outcome == "" && !earlier.unordered {
				m.t.Fatalf("key order is broken: job %d overtook %d", d.Offset, i)
			}
		}
	}
}

// checkWaits bounds the wait of each runnable job. Its line gets a turn within a fixed number of deliveries,
// and the job needs no more turns than there are jobs. next is how far the queue has scanned.
func (m *reference) checkWaits(runnable []topology.Offset, list []delivery, next topology.Offset) {
	if len(list) == 0 && len(runnable) > 0 {
		m.t.Fatalf("a worker got nothing: %d jobs are runnable, from %d on", len(runnable), runnable[0])
	}
	turn := 2
	if m.limit > 0 { // a tenant passes through at most three rounds, each of which has every other delivery
		turn = 3 * 2 * (referenceKeys + 1)
	}
	served := map[lineID]int64{} // the latest due time
	for _, d := range list {
		line := m.lineOf(d.Offset)
		served[line] = max(served[line], m.rows[d.Offset].due)
	}
	waits := map[lineID]int{}
	for _, offset := range runnable {
		if slices.ContainsFunc(list, func(d delivery) bool { return d.Offset == offset }) {
			continue
		}
		job, line := &m.rows[offset], m.lineOf(offset)
		job.waited += float64(len(list)) / float64(turn)
		if job.waited > float64(len(m.rows)) {
			m.t.Fatalf("a job starves: %d has waited for %.1f turns", offset, job.waited)
		}
		if job.returning && offset >= next { // an operator's retry takes effect when the scan reaches the job
			continue
		}
		latest, isServed := served[line]
		if isServed && job.returning && job.due < latest && m.memory != "full" {
			m.t.Fatalf("returning jobs are out of order: %v overtook %d", list, offset)
		}
		if !isServed {
			waits[line] = m.lineWait[line] + len(list)
		}
		if waits[line] >= turn {
			m.t.Fatalf("a line gets no turn: %+v with job %d has waited for %d deliveries", line, offset, waits[line])
		}
	}
	m.lineWait = waits
}

func (m *reference) checkStates() {
	for _, job := range m.q().Jobs(m.committed(m.records[m.start:])) {
		want := m.rows[job.Offset]
		matches := job.State.IsRunning() == want.running && !job.State.IsFinished()
		if want.outcome != "" {
			matches = job.State == want.outcome || job.State == topology.StateSettled
		}
		if !matches {
			m.t.Fatalf("a state is wrong: job %d is %s, but its row is %+v", job.Offset, job.State, want)
		}
	}
}

// checkKeyFloor expects the first job that has a place in a key's order (T9).
func (m *reference) checkKeyFloor() {
	if !m.keepsKeyOrder() {
		return
	}
	m.prepare(0, MaxPage) // finds the successors of finished jobs
	m.noteReplaced()
	m.searchKeys(len(m.rows), 7)
	m.q().StoreReplacements()
	m.write()
	floor := max(m.q().DurableKeyFloor(), m.start)
	for i, job := range m.rows {
		mayHavePlace := job.outcome == "" && m.records[i].Key != 0 && !job.placeless
		isPassed := i < int(floor) && mayHavePlace && !job.unordered
		holdsWrongly := i == int(floor) && !mayHavePlace
		if isPassed || holdsWrongly {
			m.t.Fatalf("the key floor is %d, but job %d has the key %d and is %+v", floor, i, m.records[i].Key, job)
		}
	}
}

func (m *reference) checkCounts() {
	var backlog, delayed int64
	for _, job := range m.rows {
		switch {
		case job.outcome != "":
		case job.running || job.due <= m.now.UnixMilli():
			backlog++
		default:
			delayed++
		}
	}
	m.survey(1000, MaxPage)
	s := m.q().Status(m.start, topology.Offset(len(m.rows)), nil)
	splitsRight := s.Backlog == backlog || m.keepsKeyOrder() // where a delayed job delays its key
	sumsRight := s.Backlog+s.Delayed == backlog+delayed && s.Acked == m.acked && s.Leased == int64(len(m.open))
	m.check(s.Replaced == m.replaced, fmt.Sprintf("%d jobs were replaced, but the count is %d", m.replaced, s.Replaced))
	if s.Estimated || !splitsRight || !sumsRight || s.Lost > m.mayLose {
		m.t.Fatalf("the counts are wrong: want %d due, %d delayed and %d acked; got %+v", backlog, delayed, m.acked, s.QueueCounts)
	}
}

func (m *reference) drain() {
	m.elapse(2 * time.Hour)
	for len(m.receive(referenceWorkers)) > 0 {
		m.reportAll(core.VerdictAck, 0)
	}
	if i := slices.IndexFunc(m.rows, func(job row) bool { return job.outcome == "" }); i >= 0 {
		m.t.Fatalf("a job never ran: %d", i)
	}
	m.checkStates()
	m.checkCounts()
	m.checkInvariants()
	m.check(m.m.Bytes() == 0 && m.parked.ByCreator.Used() == 0, "memory was not released")
}
