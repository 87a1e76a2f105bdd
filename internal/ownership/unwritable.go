package ownership

import (
	"slices"

	"github.com/skeinmq/skein/internal/topology"
)

// A broker whose disk is full or fails writes gives up leadership (O19). It only hands a range to a
// writable follower, and only a writable broker fails back, so leadership cannot move in a circle.

const unwritableReason = "disk is not writable"

func (m *Machine) setWritable(writable bool) {
	if m.unwritable != writable {
		return
	}
	m.unwritable = !writable
	m.emit(Changed{})
	for _, o := range m.peerOrdinals() {
		m.sendDigest(o)
	}
}

// isUnwritable reports whether a broker last said that its disk rejects records.
func (m *Machine) isUnwritable(o topology.Ordinal) bool {
	if o == m.cfg.Self {
		return m.unwritable
	}
	p := m.peers[o]
	return p != nil && p.unwritable
}

// successors returns the followers that can take over g, the writable ones first.
func (m *Machine) successors(g *topology.Generation) []topology.Ordinal {
	var writable, rest []topology.Ordinal
	for _, r := range g.Replicas[1:] {
		switch {
		case !m.canLead(r):
		case m.isUnwritable(r.Ordinal):
			rest = append(rest, r.Ordinal)
		default:
			writable = append(writable, r.Ordinal)
		}
	}
	return append(writable, rest...)
}

// handOverUnwritable asks followers to take over the ranges that would accept writes under another
// leader. Any other range stays open here, because it still serves reads, commits and deletions.
func (m *Machine) handOverUnwritable() {
	if !m.unwritable || m.leaving || m.now.Before(m.handOverAgain) {
		return
	}
	for _, id := range m.relevant() {
		g := m.gens[id]
		if !m.leads(&g) || m.registers[id] != nil || m.lost[id] != "" {
			continue
		}
		writable := slices.DeleteFunc(m.successors(&g), func(o topology.Ordinal) bool {
			return m.isUnwritable(o) || m.peers[o].toldAt.IsZero()
		})
		if len(writable) < topology.Majority(len(g.Replicas)) {
			continue
		}
		m.handOverAgain = m.now.Add(m.cfg.FailureTimeout / 2)
		m.warn("disk is not writable; handing over leadership")
		m.askToLead(&g, unwritableReason)
		delete(m.leaveAsked, id) // a later step-down must ask again
	}
}

// awaitsWritable reports whether an attempt should wait for another promise, because an unwritable
// promiser may be unable to store a copy of the tail (O2).
func (m *Machine) awaitsWritable(at *attempt) bool {
	unwritable, pending := false, false
	for _, r := range at.g.Replicas {
		_, promised := at.promises[r.Ordinal]
		_, out := at.out[r.Ordinal]
		unwritable = unwritable || promised && m.isUnwritable(r.Ordinal)
		pending = pending || !promised && !out && !m.isUnwritable(r.Ordinal)
	}
	return unwritable && pending && m.now.Before(at.waits.Add(m.cfg.FinishWait))
}
