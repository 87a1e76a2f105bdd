package ownership

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// members knows which brokers are up, and what follows for a generation's quorum and leadership.
type members struct {
	*knowledge

	peers      map[topology.Ordinal]*peer // every peer that this incarnation has seen
	stopping   bool                       // this broker is shutting down
	unwritable bool                       // its disk is full or fails writes (O19)
	faulty     faultyFollowers            // those that do not keep up with it (O24)
}

type peer struct {
	info       topology.BrokerInfo // the latest that was admitted; it stays while the peer is down
	up         bool                // by this broker's failure detector, which may be wrong
	upSince    time.Time           // a restart resets it, even if the peer was never seen down
	downSince  time.Time           // valid while up is false
	stopping   bool                // this incarnation of it said goodbye
	unwritable bool                // as of its last digest (O19)
	faulty     faultyFollowers     // as of its last digest (O24)
	report     peerReport          // zero until its first digest after coming up
}

// peerReport is the content of a peer's last digest.
type peerReport struct {
	at        time.Time
	size      Size                    // that the peer used
	open      []topology.GenerationID // it knew every decision up to these generations
	pinned    []topology.Ordinal      // decommissioning brokers that must not exit yet, under size
	truncated bool                    // its logs were truncated for every decision that it knew
}

// versionAt returns the version of the reported generation that contains a token, or 0.
func (r *peerReport) versionAt(t token.Token) topology.Version {
	var at topology.GenerationID
	for _, id := range r.open {
		if id.Start <= t && (at.Version == 0 || id.Start > at.Start) {
			at = id
		}
	}
	return at.Version
}

// knows reports whether the peer had learned d.
func (r *peerReport) knows(d *topology.Decision) bool {
	return r.versionAt(d.Next[0].Start) >= d.Next[0].Version
}

func (m *members) self() topology.BrokerInfo {
	size := m.size.current()
	return topology.BrokerInfo{
		Ordinal: m.cfg.Self, Host: m.cfg.Host, Cluster: m.history.Cluster(), Disk: m.cfg.Disk, Run: m.cfg.Run, Start: m.cfg.Start,
		Size: size.N, Epoch: size.Epoch, New: m.size.isNew(), Version: m.cfg.Version, ReadyFrom: m.cfg.ReadyFrom,
		Zone: m.cfg.Zone,
	}
}

func (m *members) admit(info topology.BrokerInfo) error {
	return admit(info, m.cfg.Self, m.history.Cluster(), m.disks.known)
}

// markUp records a live peer, and reports whether it has just come up or restarted.
func (m *members) markUp(info topology.BrokerInfo) bool {
	p := m.peers[info.Ordinal]
	if p == nil {
		p = &peer{}
		m.peers[info.Ordinal] = p
	}
	restarted := p.info.Run != info.Run
	cameUp := restarted || !p.up
	p.info, p.up, p.stopping = info, true, p.stopping && !restarted
	if cameUp {
		p.upSince, p.report = m.now, peerReport{} // it may have accepted decisions since its report
	}
	return cameUp
}

// markDown reports whether the peer was up.
func (m *members) markDown(o topology.Ordinal) bool {
	p := m.livePeer(o)
	if p != nil {
		p.up, p.downSince = false, m.now
	}
	return p != nil
}

func (m *members) markStopping(ev PeerLeaving) {
	if p := m.peers[ev.Ordinal]; p != nil && (ev.Run == uuid.Nil || ev.Run == p.info.Run) {
		p.stopping = true
	}
}

// sawProposal cancels a late goodbye, because a broker that proposes itself is not stopping.
func (m *members) sawProposal(req topology.Propose) {
	o := req.Ballot.Ordinal
	if p := m.peers[o]; p != nil && p.info.Run == req.Ballot.Run && len(req.Next) > 0 && req.Next[0].Leader == o {
		p.stopping = false
	}
}

// livePeer returns a peer if it is up, and otherwise nil.
func (m *members) livePeer(o topology.Ordinal) *peer {
	if p := m.peers[o]; p != nil && p.up {
		return p
	}
	return nil
}

func (m *members) isUp(o topology.Ordinal) bool { return o == m.cfg.Self || m.livePeer(o) != nil }

// isUnwritable reports whether a broker last said that its disk rejects records.
func (m *members) isUnwritable(o topology.Ordinal) bool {
	p := m.peers[o]
	return o == m.cfg.Self && m.unwritable || p != nil && p.unwritable
}

// departing reports whether this broker is shutting down or decommissioning.
func (m *members) departing() bool { return m.stopping || m.size.decommissioning(m.cfg.Self) }

// whyUnavailable returns "" if a replica is up with the named disk, and otherwise the reason. This
// broker is always available, and its acceptor checks the disk.
func (m *members) whyUnavailable(r topology.Replica) string {
	switch p := m.livePeer(r.Ordinal); {
	case r.Ordinal == m.cfg.Self:
	case p == nil && m.disks.state(r) == diskInherited:
		return "down" // starting its heir helps
	case m.disks.superseded(r):
		return "disk was replaced"
	case p == nil:
		return "down"
	case p.info.Disk != r.Disk:
		return "running with a different disk"
	}
	return ""
}

func (m *members) available(r topology.Replica) bool { return m.whyUnavailable(r) == "" }

// hasNewDisk reports whether the broker of r is up with a disk that has replaced r's. Another id is
// no proof of that, because this broker may still see an older disk as up (O12).
func (m *members) hasNewDisk(r topology.Replica) bool {
	p := m.livePeer(r.Ordinal)
	return p != nil && m.disks.superseded(r) && m.disks.known.state(p.info.Disk).mayVote()
}

// votes reports whether this broker is a replica of g with the named disk (O12). A single node has no
// other copy, so it continues with a replaced disk; but once the cluster has grown, g may be long closed.
func (m *members) votes(g *topology.Generation) bool {
	r, ok := g.Replica(m.cfg.Self)
	if !m.knowsBegins(g) || slices.Contains(m.cfg.Former, r.Disk) {
		return false
	}
	return ok && (r.Disk == m.cfg.Disk || len(g.Replicas) == 1 && m.size.n() == 1)
}

// knowsBegins reports whether this broker knows where the spans of g begin. If not, g is closed (O20).
func (m *members) knowsBegins(g *topology.Generation) bool {
	d := m.history.CreatedBy(g.ID())
	return d == nil || !d.NoEnds || len(g.Replicas) == 1
}

// leads reports whether this incarnation is the leader of g (O15).
func (m *members) leads(g *topology.Generation) bool {
	return g.Leader == m.cfg.Self && g.Run == m.cfg.Run && m.votes(g)
}

// canLead reports whether a replica is available and not departing.
func (m *members) canLead(r topology.Replica) bool {
	return m.available(r) && !m.size.decommissioning(r.Ordinal) && (r.Ordinal == m.cfg.Self || !m.peers[r.Ordinal].stopping)
}

// isHealthy reports whether a broker is neither unwritable (O19) nor impaired (O22).
func (m *members) isHealthy(o topology.Ordinal) bool {
	_, impaired := m.health.Impaired[o]
	return !impaired && !m.isUnwritable(o)
}

// candidates returns the followers that can take over g: first the healthy ones, then those that are
// impaired or do not keep up, and last the unwritable.
func (m *members) candidates(g *topology.Generation) []topology.Ordinal {
	var healthy, impaired, unwritable []topology.Ordinal
	for _, r := range g.Replicas[1:] {
		switch {
		case !m.canLead(r):
		case m.isHealthy(r.Ordinal) && m.keepsUpIn(g, r.Ordinal):
			healthy = append(healthy, r.Ordinal)
		case m.isUnwritable(r.Ordinal):
			unwritable = append(unwritable, r.Ordinal)
		default:
			impaired = append(impaired, r.Ordinal)
		}
	}
	return slices.Concat(healthy, impaired, unwritable)
}

func countReplicas(g *topology.Generation, match func(topology.Replica) bool) (n int) {
	for _, r := range g.Replicas {
		if match(r) {
			n++
		}
	}
	return n
}

// liveVoters returns how many replicas of g can vote now.
func (m *members) liveVoters(g *topology.Generation) int {
	return countReplicas(g, func(r topology.Replica) bool { return m.available(r) && (r.Ordinal != m.cfg.Self || m.votes(g)) })
}

// remaining returns how many replicas of g are not superseded, and whether a majority is.
func (m *members) remaining(g *topology.Generation) (left int, majorityLost bool) {
	superseded := countReplicas(g, m.disks.superseded)
	return len(g.Replicas) - superseded, superseded >= topology.Majority(len(g.Replicas))
}

// quorum returns how many replicas of g must promise and accept (O12): a majority, or all that remain
// if a minority is superseded. A superseded disk never votes again, and any quorum that included it
// also included one of those.
func (m *members) quorum(g *topology.Generation) int {
	majority := topology.Majority(len(g.Replicas))
	if superseded := countReplicas(g, m.disks.superseded); superseded < majority {
		return min(majority, len(g.Replicas)-superseded)
	}
	return majority
}

func (m *members) hasQuorum(g *topology.Generation) bool { return m.liveVoters(g) >= m.quorum(g) }

// viable reports whether the leader and a majority of each generation are present (R4).
func viable(next []topology.Generation, present func(topology.Replica) bool) bool {
	for i := range next {
		if g := &next[i]; !present(g.Replicas[0]) || countReplicas(g, present) < topology.Majority(len(g.Replicas)) {
			return false
		}
	}
	return true
}

// feasible reports whether the successors look viable. A broker checks this before it closes a
// generation voluntarily, because a sealed generation accepts no writes.
func (m *members) feasible(next ...topology.Generation) bool { return viable(next, m.available) }

// waitingFor lists the missing replicas of g for operators, or returns "" if g has a quorum (O14).
func (m *members) waitingFor(g *topology.Generation) string {
	if m.hasQuorum(g) {
		return ""
	}
	var missing []string
	for _, r := range g.Replicas {
		why := m.whyUnavailable(r)
		if m.hasHeir(r) {
			why = "restarted after a power loss"
		} else if r.Ordinal == m.cfg.Self && !m.votes(g) && r != m.ownDisk() {
			why = "disk was replaced"
		}
		if why != "" {
			missing = append(missing, fmt.Sprintf("broker %d: %s", r.Ordinal, why))
		}
	}
	return strings.Join(missing, "; ")
}
