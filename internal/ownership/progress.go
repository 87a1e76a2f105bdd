package ownership

import (
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// maxProtectedFailures is how many failed attempts a proposer may have before it stops reporting
// progress, so that one that cannot succeed does not hold back the others.
const maxProtectedFailures = 2

// reportProgress tells the replicas that a long attempt is still running (O7).
func (m *Machine) reportProgress(at *attempt) {
	every := m.cfg.FinishWait / 2
	if m.now.Sub(at.began) < every || m.now.Sub(at.reported) < every || m.failures[at.g.ID()] > maxProtectedFailures {
		return
	}
	at.reported = m.now
	d := m.digest()
	d.Proposing = at.ballot
	for _, r := range at.g.Replicas {
		if r.Ordinal != m.cfg.Self && m.absent(r) == "" {
			m.call(r.Ordinal, d, m.cfg.ProposeTimeout, func(any, error) {})
		}
	}
}

// sawProgress delays this broker's own attempts on the generations for which it promised b.
func (m *Machine) sawProgress(b topology.Ballot) {
	until := m.now.Add(m.cfg.ProposeTimeout)
	for id, r := range m.registers {
		if r.promised == b && b.Ordinal != m.cfg.Self && m.notBefore[id].Before(until) {
			m.notBefore[id] = until
		}
	}
}

// callReplica sends a step of an attempt. If the call times out while the replica is up, it is
// repeated with the same ballot (O4), because a new ballot would discard the replica's work.
func (m *Machine) callReplica(at *attempt, to topology.Ordinal, req any, done func(resp any, err error)) {
	phase, sent, timeout := at.phase, m.now, m.patience(at.g.ID())
	m.call(to, req, timeout, func(resp any, err error) {
		if err != nil && m.now.Sub(sent) > timeout/2 && m.current(at, phase) && m.isUp(to) {
			m.callReplica(at, to, req, done)
			return
		}
		done(resp, err)
	})
}

// phaseDeadline returns when an attempt gives up the propose or accept phase that starts now.
func (m *Machine) phaseDeadline(at *attempt) time.Time {
	return m.now.Add(m.patience(at.g.ID()) + 3*m.cfg.ProposeTimeout)
}
