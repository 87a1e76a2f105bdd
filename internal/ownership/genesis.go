package ownership

import (
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/placement"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// probe asks all brokers whether they are new, before genesis.
type probe struct {
	began time.Time
	ok    map[topology.Ordinal]bool
}

// genesis is O11. Ordinal 0 alone begins it, once all others have answered that they are new and see the same N. Those
// that have promised for it may finish it (O7).
func (m *Machine) genesis() {
	if len(m.order) > 0 || m.attempts[topology.Genesis] != nil || m.now.Before(m.notBefore[topology.Genesis]) {
		return
	}
	if r := m.registers[topology.Genesis]; r != nil {
		if !m.now.Before(r.finishAt) && m.live(&r.closing) >= m.need(&r.closing) && m.votes(&r.closing) {
			m.begin(r.closing, "genesis")
		}
		return
	}
	if m.cfg.Self != 0 || m.leaving || m.isLeaver() || m.clusterSeen() {
		return
	}
	for o := topology.Ordinal(1); int(o) < m.n(); o++ {
		if p := m.peers[o]; p == nil || !p.up {
			return
		}
	}
	if m.probe == nil {
		m.startProbe()
	}
	if len(m.probe.ok) == m.n()-1 {
		m.probe = nil
		m.begin(m.genesisGeneration(), "genesis")
	} else if m.now.Sub(m.probe.began) > m.cfg.ProposeTimeout {
		m.probe = nil
	}
}

// clusterSeen tells whether there is a cluster already, or may be: then a broker 0 with an empty disk does not begin another
// one, whatever its N is. Who is to be alone after N has changed waits a moment for those that leave.
func (m *Machine) clusterSeen() bool {
	for _, o := range m.peerOrdinals() {
		if m.peers[o].info.Cluster != uuid.Nil { // also of one that is down now
			return true
		}
	}
	waited := min(m.now.Sub(m.wished), m.now.Sub(m.awake))
	return m.n() == 1 && m.nEpoch() > 1 && waited < 3*m.cfg.FailureTimeout
}

func (m *Machine) startProbe() {
	pr := &probe{m.now, map[topology.Ordinal]bool{}}
	m.probe = pr
	for o := topology.Ordinal(1); int(o) < m.n(); o++ {
		m.call(o, m.digest(), m.cfg.ProposeTimeout, func(resp any, err error) {
			d, ok := resp.(topology.Digest)
			if err != nil || !ok {
				return
			}
			m.heardDigest(o, d)
			b := d.Broker
			if b.Ordinal == o && b.New && b.Size == m.n() && b.Cluster == uuid.Nil {
				pr.ok[o] = true
				return
			}
			m.note(Debug, "peer is not ready to bootstrap the cluster", Field{"peer", int(o)}, Field{"new", b.New}, Field{"size", b.Size})
		})
	}
}

// genesisGeneration stands for what the first decision closes: its replicas are the first brokers.
func (m *Machine) genesisGeneration() topology.Generation {
	g := topology.Generation{
		Range:     token.Range{Start: topology.Genesis.Start, End: topology.Genesis.Start},
		Followers: []topology.Ordinal{}, Parents: []topology.GenerationID{},
		ClusterSize: m.n(), Epoch: m.nEpoch(), Reason: "genesis",
	}
	for o := range topology.Ordinal(min(3, m.n())) {
		r := topology.Replica{Ordinal: o, Disk: m.cfg.Disk}
		if o != m.cfg.Self {
			r.Disk = m.peers[o].info.Disk
			g.Followers = append(g.Followers, o)
		}
		g.Replicas = append(g.Replicas, r)
	}
	return g
}

// forgetGenesis: a disk that took a new id (P5) is no member of the genesis that it promised under the old one, and cannot
// finish it. It knows as little of that as an empty disk: else ordinal 0 would wait for a decision that nobody else has heard
// of, and the others for one that counts as new. Those that have promised do not promise another, so one at most is decided.
func (m *Machine) forgetGenesis() {
	if r := m.registers[topology.Genesis]; r != nil && !m.votes(&r.closing) {
		delete(m.registers, topology.Genesis)
		m.emit(Persist{Dels: registerKeys(r, topology.Genesis)})
	}
}

// promiseSize notes that this broker told the one who proposes genesis which N it sees: it keeps to that until the
// decision, whatever its settings say after a restart, unless they come with a higher epoch (O11).
func (m *Machine) promiseSize(from topology.Ordinal, b topology.BrokerInfo) {
	if now := m.inForce(); from == 0 && m.isNew() && b.New && b.Size == now.N && m.told != now {
		m.told = now
		m.emit(Persist{Puts: []KV{sizeKV(m.told)}})
	}
}

// firstGenerations returns the generations that genesis creates, one for each range of the
// placement (O11). It returns nil if a natural leader is down.
func (m *Machine) firstGenerations(size int) []topology.Generation {
	target := placement.New(m.cfg.Level(), m.zonesOf(size))
	var next []topology.Generation
	for _, r := range target.Ranges {
		g := topology.Generation{
			Range: r.Range, Version: 1, Leader: r.Leader(), Parents: []topology.GenerationID{}, Reason: "genesis",
		}
		if size == 1 {
			g.Version = max(1, m.cfg.Above+1)
		}
		if g.Leader == m.cfg.Self {
			g.Run = m.cfg.Run
		} else if p, ok := m.peers[g.Leader]; ok && p.up {
			g.Run = p.info.Run
		} else {
			return nil
		}
		m.fillOf(&g, target)
		next = append(next, g)
	}
	return next
}
