package ownership

import (
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// Size tells that discovery sees another N, or the same one with another epoch (R4).
type Size struct {
	N     int   `json:"n"`
	Epoch int64 `json:"epoch"`
}

func (Size) event() {}

// inForce is the N that counts, with its epoch. Before the first decision that is the one that discovery sees; or the one that
// this broker told to who proposes the first decision, until discovery sees a higher epoch, and longer where it has promised
// something already (O11). Afterwards it is the one with the highest epoch that anybody here has heard of (R4).
func (m *Machine) inForce() Size {
	switch {
	case len(m.order) > 0:
		return Size{m.size, m.epoch}
	case m.told.N != 0 && (m.wish.Epoch <= m.told.Epoch || !m.isNew()):
		return m.told
	}
	return m.wish
}

func (m *Machine) n() int        { return m.inForce().N }
func (m *Machine) nEpoch() int64 { return m.inForce().Epoch }

// resized is a wish of those who run the cluster. It counts once there is a cluster.
func (m *Machine) resized(ev Size) {
	if ev.N < 1 || ev.N > token.MaxSize {
		return
	}
	if ev.Epoch < m.wish.Epoch {
		m.note(Warn, "ignoring an outdated broker count from discovery", Field{"brokers", ev.N}, Field{"epoch", ev.Epoch})
		return
	}
	if ev.N != m.wish.N {
		m.wished = m.now
	}
	m.wish, m.probe = ev, nil
	m.heardSize(ev.N, ev.Epoch)
}

// heardSize takes the N with the highest epoch. Of two with the same epoch the larger one counts, so that brokers which were
// given different ones do not take ranges from each other all the time.
func (m *Machine) heardSize(size int, epoch int64) {
	if size < 1 || size > token.MaxSize || epoch < m.epoch || epoch == m.epoch && size <= m.size {
		return
	}
	was := m.n()
	m.epoch, m.size = epoch, size
	if now := m.n(); now != was && len(m.order) > 0 {
		m.note(Info, "broker count changed", Field{"from", was}, Field{"to", now}, Field{"epoch", epoch})
		if m.isLeaver() {
			m.note(Warn, "this broker is being decommissioned; handing over its ranges")
		}
	}
}

// heardSizeOf takes the N of a decision, which may be an old one: only a higher epoch counts.
func (m *Machine) heardSizeOf(d *topology.Decision) {
	for i := range d.Next {
		if g := &d.Next[i]; g.Epoch > m.epoch {
			m.heardSize(g.ClusterSize, g.Epoch)
		}
	}
}

// isLeaver is R4: this broker is no part of the cluster that is in force.
func (m *Machine) isLeaver() bool { return m.leaver(m.cfg.Self) }

func (m *Machine) leaver(o topology.Ordinal) bool { return int(o) >= m.n() }

// hasLeaver tells whether a generation names a broker that leaves.
func (m *Machine) hasLeaver(g *topology.Generation) bool {
	for _, r := range g.Replicas {
		if m.leaver(r.Ordinal) {
			return true
		}
	}
	return false
}

// leaversNamed are the ordinals beyond N that must not go yet, as far as this broker knows: an open generation names them, or
// a decision that was accepted or that it is making. One that goes before such a decision is made would be missing in it.
func (m *Machine) leaversNamed() []topology.Ordinal {
	named := map[topology.Ordinal]bool{}
	note := func(list []topology.Generation) {
		for i := range list {
			for _, r := range list[i].Replicas {
				if m.leaver(r.Ordinal) {
					named[r.Ordinal] = true
				}
			}
		}
	}
	for _, id := range m.open {
		note([]topology.Generation{m.gens[id]})
	}
	for _, r := range m.registers {
		if r.accepted != nil {
			note(r.accepted.Next)
		}
	}
	for _, at := range m.attempts {
		if at.decision != nil {
			note(at.decision.Next)
		}
	}
	if len(named) == 0 {
		return nil
	}
	return slices.Sorted(maps.Keys(named))
}

// deadLeaver is for how many failure timeouts others that are to leave wait for one of them that is down.
const deadLeaver = 10

// hasLeft reports whether a peer said goodbye and knew by then that it replicates no open
// generation. One that merely stopped still needs the log ends of the decisions that replaced it.
func (m *Machine) hasLeft(p *peer) bool {
	return p.leaving && p.told == m.inForce() && !slices.Contains(p.leavers, p.info.Ordinal)
}

// Released tells whether this broker is to leave and nobody needs it any more for what is open or may be decided: all that stay
// have said so, and all that leave too, under the N that it goes by (O10). What it holds must be elsewhere too before it goes (P6).
//
// Where a decision ended the logs is known only to those that it is about (O13). So everybody who is there, and those that
// are to leave too, must have heard of all decisions: else who comes back later would find nobody to tell it what to cut.
func (m *Machine) Released() bool {
	if len(m.order) == 0 || !m.isLeaver() || slices.Contains(m.leaversNamed(), m.cfg.Self) {
		return false
	}
	for o := range topology.Ordinal(m.n()) {
		if p := m.peers[o]; p == nil || !p.up {
			return false
		}
	}
	for _, d := range m.diskList() {
		if d.Superseded || d.Ordinal == m.cfg.Self {
			continue
		}
		p, seen := m.peers[d.Ordinal]
		switch {
		case seen && p.up:
			if m.now.Sub(p.toldAt) > 3*m.cfg.DigestInterval || !slices.Equal(p.open, m.open) || p.told != m.inForce() {
				return false
			}
			if slices.Contains(p.leavers, m.cfg.Self) { // one that leaves too may stay after all, and finish what names this one
				return false
			}
		case seen && m.now.Sub(p.downAt) < deadLeaver*m.cfg.FailureTimeout, m.now.Sub(m.started) < deadLeaver*m.cfg.FailureTimeout:
			if !seen || !m.hasLeft(p) {
				return false
			}
		}
	}
	return true
}
