package ownership

import (
	"github.com/google/uuid"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// peer is what is known of another broker.
type peer struct {
	info    topology.BrokerInfo
	up      bool
	since   time.Time // up without a break
	leaving bool      // it said goodbye, in the run of info

	owed    []debt // decisions to send, in order
	sending bool
	payAt   time.Time // not before
	asking  bool      // FetchDecisions is on its way

	fetchFailures int  // consecutive failures of FetchDecisions
	unwritable    bool // as in its last digest (O19)

	leavers []topology.Ordinal      // that must not go yet, as it said at toldAt
	open    []topology.GenerationID // that it knows, as it said then
	cut     bool                    // its logs were cut as all decisions say that it knew then
	told    Size                    // N that it went by then: an answer under another N says nothing of who leaves now
	toldAt  time.Time
	downAt  time.Time

	helped map[topology.GenerationID]time.Time // when a decision that the peer lacks may be sent again
}

// debt is a decision that a peer may not have; then is called when it has it.
type debt struct {
	d    *topology.Decision
	then func()
}

func (m *Machine) peerOrdinals() []topology.Ordinal { return slices.Sorted(maps.Keys(m.peers)) }

// Self is what this broker says of itself.
func (m *Machine) Self() topology.BrokerInfo {
	return topology.BrokerInfo{
		Ordinal: m.cfg.Self, Host: m.cfg.Host, Cluster: m.cluster, Disk: m.cfg.Disk, Run: m.cfg.Run, Start: m.cfg.Start,
		Size: m.n(), Epoch: m.nEpoch(), New: m.isNew(), Version: m.cfg.Version, ReadyFrom: m.cfg.ReadyFrom,
		Zone: m.cfg.Zone, Balanced: m.balanced(),
	}
}

// isNew is O11: this database never promised, accepted or heard anything.
func (m *Machine) isNew() bool { return len(m.order) == 0 && len(m.registers) == 0 }

func (m *Machine) peerSeen(info topology.BrokerInfo) {
	if err := m.Admit(info); err != nil {
		m.emit(Refuse{info.Ordinal, err})
		return
	}
	m.heardSize(info.Size, info.Epoch)
	m.rememberDisk(info)
	m.zoneSeen(info)
	p, ok := m.peers[info.Ordinal]
	if !ok {
		p = &peer{}
		m.peers[info.Ordinal] = p
	}
	again := p.up && p.info.Run == info.Run
	if p.info.Run != info.Run {
		p.leaving = false
	}
	p.info, p.up = info, true
	if again {
		return
	}
	p.since, p.owed, p.sending, p.helped = m.now, nil, false, nil
	p.leavers, p.open, p.cut, p.told, p.toldAt = nil, nil, false, Size{}, time.Time{} // what it accepted since it said that is not known
	maps.DeleteFunc(m.suspicions, func(k suspicionKey, _ *suspicion) bool { return k.leader == info.Ordinal })
	m.sendDigest(info.Ordinal)
}

func (m *Machine) peerDown(o topology.Ordinal) {
	p, ok := m.peers[o]
	if !ok || !p.up {
		return
	}
	p.up, p.owed, p.sending, p.downAt = false, nil, false, m.now
	m.holdOffNoMore(o)
}

func (m *Machine) peerLeaving(ev PeerLeaving) {
	if p, ok := m.peers[ev.Ordinal]; ok && (ev.Run == uuid.Nil || ev.Run == p.info.Run) {
		p.leaving = true
	}
}

// wantsToLead: who proposes itself is not leaving, whatever a late goodbye said.
func (m *Machine) wantsToLead(p topology.Propose) {
	o := p.Ballot.Ordinal
	if peer, ok := m.peers[o]; ok && peer.info.Run == p.Ballot.Run && len(p.Next) > 0 && p.Next[0].Leader == o {
		peer.leaving = false
	}
}

// absent tells why a replica cannot be asked, "" when it can: it is up, with the disk that is named.
func (m *Machine) absent(r topology.Replica) string {
	if r.Ordinal == m.cfg.Self {
		return "" // its own rules answer
	}
	p, ok := m.peers[r.Ordinal]
	switch {
	case m.superseded(r):
		return "disk was replaced"
	case !ok || !p.up:
		return "down"
	case p.info.Disk != r.Disk:
		return "running with a different disk"
	}
	return ""
}

// live is how many replicas of g can be asked, this one included where it is one.
func (m *Machine) live(g *topology.Generation) int {
	n := 0
	for _, r := range g.Replicas {
		if r.Ordinal == m.cfg.Self && !m.votes(g) {
			continue
		}
		if m.absent(r) == "" {
			n++
		}
	}
	return n
}

// owe sends decisions to a peer in order, each after the answer to the one before; then runs when it has the last one.
func (m *Machine) owe(o topology.Ordinal, list []*topology.Decision, then func()) {
	p, ok := m.peers[o]
	if !ok || !p.up || len(list) == 0 {
		return
	}
	for i, d := range list {
		owed := debt{d: d}
		if i == len(list)-1 {
			owed.then = then
		}
		p.owed = append(p.owed, owed)
	}
	m.pay(o, p)
}

func (m *Machine) payAll() {
	var creditors []topology.Ordinal
	for o, p := range m.peers {
		if len(p.owed) > 0 {
			creditors = append(creditors, o)
		}
	}
	slices.Sort(creditors)
	for _, o := range creditors {
		m.pay(o, m.peers[o])
	}
}

// resendAfter is how long a decision waits that could not be sent.
const resendAfter = 200 * time.Millisecond

// perEnd is what a decision may take longer for each end that it carries.
const perEnd = 50 * time.Microsecond

func (m *Machine) pay(o topology.Ordinal, p *peer) {
	if !p.up || p.sending || len(p.owed) == 0 || m.now.Before(p.payAt) {
		return
	}
	p.sending = true
	owed, run := p.owed[0], p.info.Run
	d := m.forPeer(owed.d, o)
	patience := m.cfg.ProposeTimeout + time.Duration(len(d.Ends))*perEnd
	m.call(o, topology.Commit{Decision: d}, patience, func(resp any, err error) {
		if !p.up || p.info.Run != run || len(p.owed) == 0 || p.owed[0].d != owed.d {
			return
		}
		p.sending = false
		c, ok := resp.(topology.Committed)
		if err != nil || !ok {
			p.payAt = m.now.Add(resendAfter)
			return
		}
		p.owed = p.owed[1:]
		switch c.Outcome {
		case topology.OutcomeAccepted:
			if owed.then != nil {
				owed.then()
			}
		case topology.OutcomeUnknown:
			m.oweBefore(p, owed, c.Have)
		}
		m.pay(o, p)
	})
}

// behind sends a peer the decision that made an open generation, and what comes before as far as it says that it lacks
// that (P2). It may be told many times before that has arrived.
func (m *Machine) behind(ev Behind) {
	d, p := m.made[ev.Gen], m.peers[ev.Peer]
	if d == nil || p == nil || m.closed[ev.Gen] != nil || slices.ContainsFunc(p.owed, func(o debt) bool { return o.d == d }) {
		return
	}
	if again := p.helped[ev.Gen]; m.now.Before(again) {
		return
	}
	if len(p.helped) >= 64 || p.helped == nil {
		p.helped = map[topology.GenerationID]time.Time{}
	}
	p.helped[ev.Gen] = m.now.Add(m.cfg.FailureTimeout)
	m.owe(ev.Peer, []*topology.Decision{d}, nil)
}

// oweBefore puts what a peer lacks before what it could not take in. It is dropped when nothing is missing: digests repair
// what is left.
func (m *Machine) oweBefore(p *peer, owed debt, have topology.Version) {
	list := map[*topology.Decision]bool{owed.d: true}
	for i := range owed.d.Next {
		for _, d := range m.chain(owed.d.Next[i].Range, have) {
			if slices.Index(m.order, d) < slices.Index(m.order, owed.d) {
				list[d] = true
			}
		}
	}
	if len(list) == 1 {
		p.payAt = m.now.Add(resendAfter) // the peer may lack its ends, and would reject its successors too (O20)
		return
	}
	var front []debt
	for _, d := range m.order {
		if list[d] && d != owed.d {
			front = append(front, debt{d: d})
		}
	}
	p.owed = append(append(front, owed), p.owed...)
}
