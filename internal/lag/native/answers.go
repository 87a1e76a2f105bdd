package native

import (
	"context"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/lag"
)

// judges tells whether this broker judges a group.
func (m *Monitor) judges(group string, live []topology.Ordinal) bool {
	return m.holders(group, live)[0] == m.cfg.Self
}

// Groups lists the groups of all brokers, sorted.
func (m *Monitor) Groups(ctx context.Context) []string {
	all := m.heldGroups()
	peers := m.cfg.Peers.Live()
	results := m.groupsCall.AtLeaders(ctx, peers, call.None{})
	if len(results) < len(peers)-1 { // a group has two holders, so only one broker may be omitted
		results = m.groupsCall.AtEach(ctx, peers, call.None{})
	}
	for _, r := range results {
		all = append(all, r.Value...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// handleGroup collects a group's offsets from all brokers and evaluates them. For a broker that does
// not respond, its last report stands. An unknown group has the status lag.NotFound.
func (m *Monitor) handleGroup(ctx context.Context, group string) (lag.GroupStatus, error) {
	list := m.standsNow(ctx, group)
	if len(list) > 0 && !m.meet(ctx, group, list) {
		return m.evaluateOnce(group, list), nil
	}
	m.taking.Lock()
	defer m.taking.Unlock()
	if len(list) > 0 {
		m.state.Observe(m.appendGroup([]lag.Observation{m.endsOf(group, list)}, group, list)...)
	}
	g, _ := m.state.Group(group)
	return g, nil
}

// standsNow gathers where a group stands on all partitions.
func (m *Monitor) standsNow(ctx context.Context, group string) (all []Standing) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout/2) // whoever asks for the verdict waits too
	defer cancel()
	for _, r := range m.standsCall.AtLeaders(ctx, m.live(), group) {
		if all = append(all, r.Value...); r.Err != nil {
			m.cfg.Logger.Debug().Err(r.Err).Str("group", group).Msg("cannot fetch group offsets from a broker")
		}
	}
	return slices.DeleteFunc(all, func(s Standing) bool { return s.Group != group })
}

// Group is the verdict on a group now, by whoever judges it. ok is false when nobody knows it.
func (m *Monitor) Group(ctx context.Context, group string) (lag.GroupStatus, bool) {
	ask := m.groupCall.AtIfNeeded // the second holder can respond for an impaired first one
	for _, o := range m.holders(group, m.live()) {
		g, err := ask(ctx, o, group)
		if err == nil && g.Status != lag.NotFound {
			return g, true
		}
		ask = m.groupCall.At
	}
	return m.state.Group(group) // as it was, while the brokers find together
}

// Intervals is how many commits a full window has.
func (m *Monitor) Intervals() int { return m.state.Intervals() }

// Cluster is the name of the cluster.
func (m *Monitor) Cluster() string { return m.state.Cluster() }

// All are the verdicts on the groups that this broker judges.
func (m *Monitor) All() []lag.GroupStatus {
	live := m.live()
	return slices.DeleteFunc(m.state.All(), func(g lag.GroupStatus) bool { return !m.judges(g.Group, live) })
}

// Topics lists the topics of which this broker knows ends because groups read them.
func (m *Monitor) Topics() []string { return m.state.Topics() }

// TopicEnds are the ends that groups were compared with last.
func (m *Monitor) TopicEnds(topic string) ([]int64, bool) { return m.state.TopicEnds(topic) }

// Report tells how the monitor is doing.
func (m *Monitor) Report() lag.Report { return m.state.Report() }

// Forget lets the window of a group begin anew here. While the group has positions it comes back with the next look.
func (m *Monitor) Forget(group, topic string) { m.state.Forget(group, topic) }

// Sampled returns the statuses of groups as of the last refresh, with one call per broker. Unlike
// Group it reads no offsets, so it suits lists. It omits the groups of a broker that does not
// respond or is too old for the call.
func (m *Monitor) Sampled(ctx context.Context, groups []string) (all []lag.GroupStatus) {
	live, byBroker := m.live(), map[topology.Ordinal][]string{}
	for _, group := range groups {
		o := m.holders(group, live)[0]
		byBroker[o] = append(byBroker[o], group)
	}
	for o, names := range byBroker {
		part, _ := m.sampledCall.At(ctx, o, names)
		all = append(all, part...)
	}
	return all
}

// History returns a group's past lag from the first of its holders that has any.
func (m *Monitor) History(ctx context.Context, group string) lag.History {
	for _, o := range m.holders(group, m.live()) {
		if w, _ := m.windowsCall.At(ctx, o, group); w != nil && len(w.History) > 0 {
			return w.History
		}
	}
	return nil
}
