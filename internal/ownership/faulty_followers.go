package ownership

import (
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Each leader reports, in its digests, the followers that do not keep up with it (P22). Such a broker
// gets no range that another can take (O24). A broker that no leader reports keeps up: that covers
// idle ranges and added brokers.

// faultyFollowers is one leader's report.
type faultyFollowers []topology.FaultyFollower

func (list faultyFollowers) names(o topology.Ordinal) bool {
	return slices.ContainsFunc(list, func(f topology.FaultyFollower) bool { return f.Ordinal == o })
}

func (list faultyFollowers) namesAsLasting(o topology.Ordinal) bool {
	return slices.Contains(list, topology.FaultyFollower{Ordinal: o, Lasting: true})
}

// keepsUp reports whether neither this broker nor a live peer reports broker o.
func (m *members) keepsUp(o topology.Ordinal) bool {
	for _, p := range m.peers {
		if p.up && p.faulty.names(o) {
			return false
		}
	}
	return !m.faulty.names(o)
}

// keepsUpIn is like keepsUp, but also counts the last report of g's leader if that is down.
func (m *members) keepsUpIn(g *topology.Generation, o topology.Ordinal) bool {
	if leader := m.peers[g.Leader]; leader != nil && leader.faulty.names(o) {
		return false
	}
	return m.keepsUp(o)
}

// staysBehind reports whether two leaders have found a lasting fault in broker o. One report could be
// due to its sender, or to a single link.
func (m *members) staysBehind(o topology.Ordinal) bool {
	reports := 0
	if m.faulty.namesAsLasting(o) {
		reports++
	}
	for _, p := range m.peers {
		if p.up && p.faulty.namesAsLasting(o) {
			reports++
		}
	}
	return reports >= 2
}

// isFit reports whether this broker may take a range from a working leader.
func (m *members) isFit() bool { return !m.health.Unfit && m.keepsUp(m.cfg.Self) }

// leaderStaysBehind reports whether the followers of g should replace a leader that does not keep up in
// other ranges. What holds it back there also holds back the writes that are forwarded to it.
//
// Only a natural leader is replaced for this. A load that follows the leader then moves the range once
// for each failback, whose delay grows.
func (d *detector) leaderStaysBehind(g *topology.Generation) bool {
	if !d.members.staysBehind(g.Leader) || d.planner.placement().At(g.Start).Leader() != g.Leader {
		return false
	}
	if _, excused := d.health.Excused[g.Leader]; excused || d.health.Patience > 0 {
		return false
	}
	better := countReplicas(g, func(r topology.Replica) bool {
		return d.members.canLead(r) && d.members.isHealthy(r.Ordinal) && !d.members.staysBehind(r.Ordinal)
	})
	return better >= topology.Majority(len(g.Replicas))
}
