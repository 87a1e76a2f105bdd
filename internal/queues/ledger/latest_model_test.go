package ledger

import (
	"fmt"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/core/topology"
)

// This file adds the mode "latest" to the reference model. When a job is replaced depends on the scan, so
// the model does not predict that. It requires a reason for each replacement that it sees, and that no
// outdated job starts.

// stateAborted is the outcome of a row whose transaction aborted. No page has its record.
const stateAborted topology.QueueState = "aborted"

// A key has at most one lease, its last job runs, and no job runs after a later one (Q17).
func TestLatestJobModel(t *testing.T) {
	integration.Simulation(t)
	hard := []uint64{103279, 209772} // a seek meets overdue retries that are parked, and that have no entry
	for _, n := range append(hard, seeds.Range(0, 60)...) {
		seed := int(n)
		config := referenceConfig{
			mode:   "latest",
			memory: []string{"ample", "low", "full"}[seed%3],
			paced:  seed/3%2 == 1,
			sqs:    seed/6%2 == 1,
			long:   seed/30%2 == 1,
		}
		t.Run(fmt.Sprintf("%s,seed=%d", config.memory, seed), func(t *testing.T) {
			m := newReference(t, config, uint64(seed))
			for range 150 {
				if m.r.IntN(30) == 0 {
					m.waitAtBoundary()
				}
				m.step()
				m.checkStates()
				m.checkKeyFloor()
				m.checkInvariants()
			}
			m.drain()
		})
	}
}

// abortFrom aborts the transaction that has written the rows from an offset on.
func (m *reference) abortFrom(first int) {
	for i := first; i < len(m.rows); i++ {
		m.rows[i].outcome = stateAborted
		m.aborted[topology.Offset(i)] = true
	}
}

// waitAtBoundary works for a while without reading the newest records, as after partitions were added, or
// while a transaction is open. Those records must replace nothing.
func (m *reference) waitAtBoundary() {
	visible := len(m.rows)
	m.enqueue()
	m.hidden = len(m.rows) - visible
	for range m.r.IntN(6) {
		m.receive(1 + m.r.IntN(5))
		m.reportOne()
		m.noteReplaced()
	}
	m.hidden = 0
}

// laterJobs returns the rows that may replace a job: the readable, later ones of its key that are not canceled.
func (m *reference) laterJobs(offset topology.Offset) (later []topology.Offset) {
	key := m.records[offset].Key
	for _, r := range m.records[offset+1 : max(int(offset)+1, m.end())] {
		outcome := m.rows[r.Offset].outcome
		counts := outcome != topology.StateCanceled && outcome != stateAborted
		if key != 0 && r.Key == key && counts {
			later = append(later, r.Offset)
		}
	}
	return later
}

// noteReplaced ends the rows of the jobs that the queue has replaced, and checks that it was allowed to.
func (m *reference) noteReplaced() {
	if m.mode != "latest" {
		return
	}
	now := m.now.UnixMilli()
	for _, job := range m.q().Jobs(m.records[m.start:]) {
		own := &m.rows[job.Offset]
		isReplaced := job.State == topology.StateReplaced || job.State == topology.StateSettled
		if own.outcome != "" || !isReplaced {
			continue
		}
		later := m.laterJobs(job.Offset)
		if own.running || len(later) == 0 {
			m.t.Fatalf("job %d is replaced, although it is running or the last of its key: %+v", job.Offset, *own)
		}
		mayReplace := func(offset topology.Offset) bool {
			debounces := !own.returning && m.arrived[offset] < own.due
			return debounces || m.rows[offset].due <= now
		}
		if !own.revived && !slices.ContainsFunc(later, mayReplace) {
			m.t.Fatalf("job %d has been due, and is replaced by delayed ones: %v", job.Offset, later)
		}
		own.outcome = topology.StateReplaced
		m.replaced++
	}
}

// checkLatest fails unless a job may start.
func (m *reference) checkLatest(d delivery) {
	key := m.records[d.Offset].Key
	for _, other := range m.open {
		if m.records[other.Offset].Key == key {
			m.t.Fatalf("a key has two leases: job %d runs beside %d", d.Offset, other.Offset)
		}
	}
	for _, offset := range m.laterJobs(d.Offset) {
		later := m.rows[offset]
		if later.outcome == topology.StateAcked || later.outcome == topology.StateDead {
			m.t.Fatalf("job %d runs after the later job %d", d.Offset, offset)
		}
		// Without memory the queue does not read ahead, which costs extra runs.
		isKnown := later.outcome == "" && m.memory != "full"
		outdates := later.due <= m.now.UnixMilli()
		if isKnown && outdates {
			m.t.Fatalf("job %d runs, although job %d should have replaced it", d.Offset, offset)
		}
	}
}
