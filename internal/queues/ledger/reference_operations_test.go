package ledger

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// step applies one random operation to the ledger and to the rows.
func (m *reference) step() {
	for len(m.committed(m.records[m.start:])) == 0 {
		m.enqueue()
	}
	stored := m.committed(m.records[m.start:])
	r := stored[m.r.IntN(len(stored))]
	long := 0
	if m.long {
		long = 1
	}
	operations := []struct {
		weight int
		run    func()
	}{
		{10, m.enqueue},
		{20, func() { m.receive(1 + m.r.IntN(5)) }},
		{20, m.reportOne},
		{6 * long, m.extendAll},
		{5 * long, m.crashWorkers},
		{4 * long, m.cancelRunning},
		{3 * long, m.reportCanceled},
		{3, m.transact},
		{3, m.repeatReceive},
		{3, m.saturate},
		{6, func() { m.elapse(time.Duration(m.r.IntN(50)) * time.Second) }},
		{5, func() { m.cancelJob(r) }},
		{5, func() { m.retry(r) }},
		{5, func() { m.redeliver(r) }},
		{1, m.purgeAll},
		{1, func() { m.seek(r.Offset) }},
		{2, func() { m.seekToTime(r.Offset) }},
		{1, func() { m.retain(r.Offset) }},
		{2, func() { m.changeLimit(m.r.IntN(5)) }},
		{4, m.changeLeader},
		{1, m.restore},
		{6, m.checkCounts},
	}
	var lots []func()
	for _, o := range operations {
		lots = append(lots, slices.Repeat([]func(){o.run}, o.weight)...)
	}
	lots[m.r.IntN(len(lots))]()
	m.noteReplaced()
	m.write()
}

// after returns the end of a delay, which a ledger rounds up.
func (m *reference) after(delay time.Duration) int64 {
	if delay == 0 {
		return m.now.UnixMilli()
	}
	return m.now.Add(delay).UnixMilli() + 1
}

func (m *reference) someDelay() time.Duration {
	return []time.Duration{0, 0, 5 * time.Millisecond, time.Minute, time.Hour}[m.r.IntN(5)]
}

func (m *reference) enqueue() {
	key, count, delay := m.r.IntN(referenceKeys+1), 1+m.r.IntN(20), m.someDelay()
	switch {
	case m.mode == "plain" || key == 0:
		m.produceMany(count, 0, delay)
	case m.mode == "latest":
		m.produceMany(1+count/5, uint64(key), delay)
	case m.mode == "ordered":
		m.produceMany(count, uint64(key), delay)
	case key == 1: // the large tenant
		m.produceFor("large", 40*count, delay)
	default:
		m.produceFor(fmt.Sprint(key), count, delay)
	}
	first := len(m.rows)
	for _, r := range m.records[first:] {
		m.rows = append(m.rows, row{due: r.Since})
	}
	if m.mode == "latest" && m.r.IntN(8) == 0 {
		m.abortFrom(first)
	}
}

// stop ends any delivery of a job, and gives it an outcome or none.
func (m *reference) stop(offset topology.Offset, outcome topology.QueueState) {
	m.open = slices.DeleteFunc(m.open, func(d delivery) bool { return d.Offset == offset })
	m.rows[offset].running = false
	m.rows[offset].outcome = outcome
	if outcome == topology.StateAcked {
		m.acked++
	}
}

func (m *reference) report(d delivery, v core.Verdict, delay time.Duration) {
	refs := []Ref{d.Ref}
	if m.sqs {
		refs = m.q().Latest([]Ref{{Offset: d.Offset, Lease: d.Lease - 1}})
	}
	lost := m.q().Settle(refs, core.Settlement{Verdict: v, Delay: &delay})
	m.check(len(lost) == 0, "a lease was lost")
	job := &m.rows[d.Offset]
	job.due = m.after(delay)
	switch v {
	case core.VerdictExtend, core.VerdictReserve:
		job.unstarted = v == core.VerdictReserve
		job.inherited = false
	case core.VerdictAck:
		m.stop(d.Offset, topology.StateAcked)
	case core.VerdictDead:
		m.die(d.Offset)
	case core.VerdictExpire:
		m.expireLease(d.Offset, true)
	case core.VerdictNack:
		job.crashes = 0
		m.fail(d.Offset)
	case core.VerdictRelease:
		if delay > 0 {
			job.crashes = 0
		}
		m.uncount(d.Offset, delay)
	}
}

func (m *reference) reportAll(v core.Verdict, delay time.Duration) {
	for len(m.open) > 0 {
		m.report(m.open[0], v, delay)
	}
}

func (m *reference) reportOne() {
	if len(m.open) == 0 {
		return
	}
	d := m.open[m.r.IntN(len(m.open))]
	switch m.r.IntN(8) {
	case 0:
		m.report(d, core.VerdictExtend, referenceLease)
	case 1:
		m.report(d, core.VerdictExpire, 0)
	case 2:
		m.report(d, core.VerdictDead, 0)
	case 3:
		m.report(d, core.VerdictNack, m.someDelay())
	case 4:
		m.report(d, core.VerdictRelease, m.someDelay())
	default:
		m.report(d, core.VerdictAck, 0)
	}
}

func (m *reference) transact() {
	if len(m.open) == 0 {
		return
	}
	d, commits := m.open[0], m.r.IntN(2) == 0
	m.check(m.q().Hold("t", []Ref{d.Ref}), "a lease cannot be held")
	m.prepare(1, MaxPage)
	m.checkInvariants()
	m.q().Resolve("t", commits)
	if commits {
		m.stop(d.Offset, topology.StateAcked)
	} else {
		m.uncount(d.Offset, 0)
	}
}

// saturate postpones every job for a while. After a short delay, returning jobs alone could fill the workers.
func (m *reference) saturate() {
	want, delay := 1+m.r.IntN(4), m.someDelay()
	for range m.r.IntN(300) {
		m.reportAll(core.VerdictRelease, delay)
		m.elapse(time.Millisecond)
		m.receive(want)
	}
}

func (m *reference) elapse(d time.Duration) {
	m.advance(d)
	maps.DeleteFunc(m.stopping, func(_ delivery, end int64) bool { return end <= m.now.UnixMilli() })
	for _, d := range slices.Clone(m.open) {
		if m.rows[d.Offset].due <= m.now.UnixMilli() {
			m.expireLease(d.Offset, m.rows[d.Offset].isSQS)
		}
	}
}

func (m *reference) cancelJob(r Seen) {
	m.q().replaceOutdatedOf(r.Key) // as Cancel does, but while the job still counts as a successor
	m.noteReplaced()
	err := m.q().Cancel(r, true)
	if m.rows[r.Offset].outcome == "" {
		m.must(err)
		m.awaitHandler(r.Offset)
		m.stop(r.Offset, topology.StateCanceled)
	}
}

// isAccepted fails unless an action has succeeded, or may succeed later.
func (m *reference) isAccepted(err error) bool {
	lacksMemory := m.memory == "full" && errors.Is(err, topology.ErrBusy)
	if lacksMemory || errors.Is(err, errSettling) {
		return false
	}
	m.must(err)
	return true
}

func (m *reference) comeBack(offset topology.Offset, delay time.Duration) {
	job := &m.rows[offset]
	outcome := job.outcome
	job.outcome = ""
	job.due = m.after(delay)
	job.returning = true
	job.waited = 0
	if outcome == "" {
		return
	}
	job.attempts = attempts{}
	if m.mode == "latest" { // where no job leaves its key's order
		job.revived = true
		return
	}
	job.unordered = true
	job.placeless = job.placeless || outcome == topology.StateAcked || outcome == topology.StateDead
}

func (m *reference) retry(r Seen) {
	delay := m.someDelay()
	changesNothing := delay == 0 && m.q().Job(r).State == topology.StateReady
	err := m.q().Retry(r, delay)
	if m.rows[r.Offset].running {
		m.check(errors.Is(err, ErrRunning), "a running job was retried")
	} else if m.isAccepted(err) && !changesNothing {
		m.comeBack(r.Offset, delay)
	}
}

func (m *reference) redeliver(r Seen) {
	outcome := m.rows[r.Offset].outcome
	var err error
	if outcome == topology.StateDead {
		err = m.q().RetryDead([]Seen{r})[0]
	} else {
		err = m.q().Redeliver(r)
	}
	if m.isAccepted(err) && outcome != "" {
		m.comeBack(r.Offset, 0)
	}
}

func (m *reference) purgeAll() {
	m.purge(PurgeOptions{Scheduled: true})
	for i, job := range m.rows {
		if job.outcome == "" && !job.running {
			m.rows[i].outcome = topology.StateCanceled
		}
	}
}

func (m *reference) dropBelow(end topology.Offset) (dropped int64) {
	for offset := range end {
		if m.rows[offset].outcome == "" {
			m.stop(offset, stateDropped)
			dropped++
		}
	}
	return dropped
}

func (m *reference) seek(to topology.Offset) {
	if to > max(m.status().Start, m.q().Start) { // any other seek resets the queue
		m.skipTo(to)
		m.dropBelow(to)
	}
}

// seekToTime repeats the finished jobs from an offset on, except the canceled ones. The other rows stay.
func (m *reference) seekToTime(from topology.Offset) {
	m.prepare(0, MaxPage) // finds the successors of finished jobs
	m.noteReplaced()
	var repeated []topology.Offset
	for _, job := range m.q().Jobs(m.committed(m.records[from:])) {
		outcome := m.rows[job.Offset].outcome
		isForgotten := job.State == topology.StateSettled
		if isForgotten && job.Offset < m.q().Start {
			continue
		}
		if outcome != "" && (outcome != topology.StateCanceled || isForgotten) {
			repeated = append(repeated, job.Offset)
		}
	}
	r, err := m.countRepeats(from, 1+m.r.IntN(50))
	if m.keepsKeyOrder() && len(repeated) > 0 && m.q().skips(repeated[0]) {
		m.check(errors.Is(err, topology.ErrConflict), "a seek has repeated jobs that their keys pass over")
		return
	}
	m.must(err)
	m.check(int(r.Jobs) == len(repeated), fmt.Sprintf("counted %d jobs to repeat, want %v", r.Jobs, repeated))
	if len(repeated) == 0 {
		return
	}

	before := m.q().Jobs(m.records)
	isAccepted := m.isAccepted(m.repeat(&r))
	for _, offset := range repeated {
		due := m.records[offset].Since
		hasRun := before[offset].State == topology.StateAcked || before[offset].State == topology.StateDead
		ranEarly := hasRun && due > m.after(0) // after an operator's retry, which holds for the repetition too
		if ranEarly {
			due = m.after(0)
		}
		if !m.keepsKeyOrder() && offset < r.At {
			m.comeBack(offset, 0)
			m.rows[offset].due = max(m.rows[offset].due, due)
		} else if m.keepsKeyOrder() && isAccepted {
			m.rows[offset] = row{due: due, returning: ranEarly}
		}
	}
	if m.keepsKeyOrder() && isAccepted {
		m.rejoinKeyOrder(r.From, before)
	}
}

// rejoinKeyOrder puts the unfinished jobs from an offset on behind their predecessors, which ends their leases.
// before has the jobs' earlier places. One that had no entry keeps the due time of its retry.
func (m *reference) rejoinKeyOrder(from topology.Offset, before []Job) {
	for offset := from; int(offset) < len(m.rows); offset++ {
		job := &m.rows[offset]
		if job.running {
			m.stop(offset, "")
			job.due = m.after(0)
		}
		if job.returning && before[offset].place.hasEntry() {
			job.due = max(job.due, m.after(0))
		}
		job.unordered = false
		job.placeless = false
		job.attempts = attempts{}
	}
	m.reloadLeases(false)
	clear(m.stopping)
	m.restartTurns()
}

func (m *reference) retain(start topology.Offset) {
	m.start = start
	m.expire(start)
	m.noteReplaced()
	m.replaced = m.q().outcomes.totals.Replaced // which includes some of the deleted jobs
	for done := false; !done; {
		done = m.q().Trim(Log{Start: start})
	}
	m.mayLose += m.dropBelow(start)
}

// restartTurns follows the events after which a ledger does not know whose turn it is.
func (m *reference) restartTurns() { m.lineWait = nil }

func (m *reference) changeLimit(limit int) {
	if m.mode != "capped" {
		return
	}
	d := *m.q().Definition
	d.Revision++
	d.MaxPerKey = limit
	m.m.Define(m.now, &d)
	m.limit = limit
	m.restartTurns()
}

func (m *reference) changeLeader() {
	m.q().flush() // expiries are stored with the next change
	m.failover()
	m.reloadLeases(true)
	m.restartTurns()
}

func (m *reference) restore() {
	exported, _ := m.q().Export()
	encoded, err := json.Marshal(exported)
	m.must(err)
	state, err := ParseState(encoded)
	m.must(err)
	m.must(m.m.Restore(m.q().Definition, state))
	for _, d := range slices.Clone(m.open) {
		m.stop(d.Offset, "")
		m.rows[d.Offset].due = 0 // interrupted jobs go first
	}
	clear(m.stopping)
	m.restartTurns()
}
