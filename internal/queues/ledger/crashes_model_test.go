package ledger

import (
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// This file adds deliveries and crashes to the reference model (Q5).

// attempts is what the deliveries of a job have left.
type attempts struct {
	deliveries int
	crashes    int // in a row

	// Of the current delivery:
	isSQS     bool
	unstarted bool
	inherited bool // by a leader that has not heard from the worker
}

func (m *reference) isLastDelivery(offset topology.Offset) bool {
	return m.maxDeliveries > 0 && m.rows[offset].deliveries >= m.maxDeliveries
}

func (m *reference) die(offset topology.Offset) {
	m.stop(offset, topology.StateDead)
	m.writeLetters(nil)
}

// fail ends a delivery that counts.
func (m *reference) fail(offset topology.Offset) {
	if m.isLastDelivery(offset) {
		m.die(offset)
	} else {
		m.stop(offset, "")
	}
}

// uncount ends a delivery that does not count.
func (m *reference) uncount(offset topology.Offset, delay time.Duration) {
	m.rows[offset].deliveries--
	m.rows[offset].due = m.after(delay)
	m.stop(offset, "")
}

// expireLease ends a delivery whose worker has reported no result. isOrdinary means that this is how it fails a job.
func (m *reference) expireLease(offset topology.Offset, isOrdinary bool) {
	job := &m.rows[offset]
	if job.unstarted {
		m.uncount(offset, 0)
		return
	}
	if isOrdinary {
		m.fail(offset)
		return
	}
	if !job.inherited {
		job.crashes++
	}
	hasCrashedAlone := !job.inherited && job.crashes > 3
	isSixth := job.crashes >= 6 && m.maxDeliveries > 0
	switch {
	case hasCrashedAlone && (isSixth || m.isLastDelivery(offset)):
		m.die(offset)
	case m.isLastDelivery(offset):
		m.uncount(offset, 0)
	default:
		m.stop(offset, "")
	}
}

// checkSuspects expects a job to be alone in its response after three crashes, and only then.
func (m *reference) checkSuspects(plan Plan) {
	if m.batches {
		return
	}
	for _, offset := range plan.Ready {
		crashes := m.rows[offset].crashes
		isAlone := plan.Alone && len(plan.Ready) == 1 && plan.Turn >= 2*referenceLease
		m.check(isAlone == (crashes >= 3), fmt.Sprintf("job %d has had %d crashes, and is planned with %v", offset, crashes, plan.Ready))
	}
}

// crashWorkers lets all leases expire several times. The jobs that a worker gets besides the first may succeed.
func (m *reference) crashWorkers() {
	sparesOthers := m.r.IntN(2) == 0
	for range m.r.IntN(10) {
		m.receive(1 + m.r.IntN(referenceWorkers))
		for sparesOthers && len(m.open) > 2 {
			m.report(m.open[len(m.open)-1], core.VerdictAck, 0)
		}
		m.elapse(referenceLease + time.Second)
	}
}

// extendAll extends the leases every second for a while, as the libraries do.
func (m *reference) extendAll() {
	for range m.r.IntN(5) {
		verdict := []core.Verdict{core.VerdictExtend, core.VerdictExtend, core.VerdictReserve}[m.r.IntN(3)]
		for _, d := range m.open {
			m.report(d, verdict, referenceLease)
		}
		m.elapse(time.Second)
	}
}

// reloadLeases follows the loading of a stored state, which may lengthen a lease but never shortens it (Q2).
func (m *reference) reloadLeases(hasNewLeader bool) {
	for _, d := range m.open {
		job := &m.rows[d.Offset]
		earliest := job.due
		if hasNewLeader {
			earliest = max(earliest, m.now.Add(failoverGrace).UnixMilli())
		}
		latest := max(earliest, job.due+maxLeasePeriod.Milliseconds())
		job.due = m.q().entries.active[d.Offset].Due
		job.inherited = hasNewLeader
		m.check(job.due >= earliest, fmt.Sprint("a lease was shortened: ", d))
		m.check(job.due <= latest, fmt.Sprint("a lease was lengthened too much: ", d))
	}
}
