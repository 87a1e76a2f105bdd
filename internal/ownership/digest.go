package ownership

import (
	"slices"

	"github.com/skeinmq/skein/internal/topology"
)

// digest is what this broker knows, in short (O13).
func (m *Machine) digest() topology.Digest {
	d := topology.Digest{Broker: m.Self(), Open: slices.Clone(m.open), Leavers: m.leaversNamed(), Cut: len(m.uncut) == 0, Zones: m.absentZones()}
	d.Unwritable = m.unwritable
	for _, disk := range m.diskList() {
		if disk.Superseded {
			d.Superseded = append(d.Superseded, topology.Replica{Ordinal: disk.Ordinal, Disk: disk.Disk})
		}
	}
	return d
}

// digestFanout is how many peers get the periodic digest of an idle broker.
const digestFanout = 2

// gossip sends the periodic digest to a few live peers in rotation, and to those whose last digest
// differed (O13). Genesis and leaving depend on fresh digests from all peers (O10, O11).
func (m *Machine) gossip() {
	live := slices.DeleteFunc(m.peerOrdinals(), func(o topology.Ordinal) bool { return !m.isUp(o) })
	all := len(m.order) == 0 || m.leaving || m.isLeaver()
	m.digestTurn += digestFanout
	for i, o := range live {
		p := m.peers[o]
		agrees := p.cut && len(p.leavers) == 0 && p.told == m.inForce() && p.info.Balanced == m.balanced() && slices.Equal(p.open, m.open)
		if all || !agrees || (i+int(m.cfg.Self)+m.digestTurn)%len(live) < digestFanout {
			m.sendDigest(o)
		}
	}
}

func (m *Machine) sendDigest(to topology.Ordinal) {
	if p := m.peers[to]; p == nil || !p.up {
		return
	}
	m.call(to, m.digest(), m.cfg.ProposeTimeout, func(resp any, err error) {
		if d, ok := resp.(topology.Digest); ok && err == nil {
			m.heardDigest(to, d)
		}
	})
}

// heardDigest compares what a peer knows with what is known here, and asks for the rest.
func (m *Machine) heardDigest(from topology.Ordinal, d topology.Digest) {
	// Of its own run only: what an earlier run sent may come late.
	if p := m.peers[from]; d.Broker.Ordinal == from && p != nil && p.up && p.info.Run == d.Broker.Run {
		m.peerSeen(d.Broker)
		p.leavers, p.open, p.cut, p.toldAt = d.Leavers, d.Open, d.Cut, m.now
		p.told = Size{d.Broker.Size, d.Broker.Epoch}
		p.unwritable = d.Unwritable
	} else {
		m.heardSize(d.Broker.Size, d.Broker.Epoch)
	}
	m.promiseSize(from, d.Broker)
	m.zonesHeard(d.Zones)
	var puts []KV
	for _, r := range d.Superseded {
		if r.Ordinal == m.cfg.Self && r.Disk == m.cfg.Disk {
			m.stayOut(ErrSuperseded)
			return
		}
		puts = append(puts, m.supersede(r)...)
	}
	if len(puts) > 0 {
		m.emit(Persist{Puts: puts})
	}
	for _, id := range d.Open {
		if _, ok := m.gens[id]; !ok && !m.pruned(id) {
			m.fetchDecisions(from)
			return
		}
	}
}

// fetchDecisions asks a peer for all that it knows above what is known here.
func (m *Machine) fetchDecisions(from topology.Ordinal) {
	p := m.peers[from]
	if p == nil || !p.up || p.asking {
		return
	}
	p.asking = true
	req := topology.FetchDecisions{Above: slices.Clone(m.open), Derive: m.dueDerivations()}
	m.call(from, req, 5*m.cfg.ProposeTimeout, func(resp any, err error) { // it may be large
		p.asking = false
		ds, ok := resp.(topology.Decisions)
		if err != nil || !ok {
			if p.fetchFailures++; p.fetchFailures >= warnAfterFailures {
				m.warn("replica cannot catch up: failed to fetch decisions", Field{"peer", int(from)}, Field{"error", err})
			}
			return
		}
		p.fetchFailures = 0
		n := len(m.order)
		m.learnAll(ds.Decisions)
		for i := range ds.Derived {
			m.derived(&ds.Derived[i])
		}
		if ds.More && len(m.order) > n {
			m.fetchDecisions(from)
		}
	})
}
