package native

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/lag"
)

// judges tells whether this broker judges a group.
func (m *Monitor) judges(group string, live []topology.Ordinal) bool {
	return m.holders(group, live)[0] == m.cfg.Self
}

// spareWait is how long Groups waits for a single broker that leads no range.
const spareWait = 50 * time.Millisecond

// Groups lists the groups of all brokers, sorted. With an error, which matches
// topology.ErrUnavailable, it returns those that it has found.
func (m *Monitor) Groups(ctx context.Context) ([]string, error) {
	all := m.heldGroups()
	gathered := m.groupsCall.Gather(ctx, call.All, call.None{}, 0)
	others := m.cfg.Peers.Live()
	for _, part := range gathered.Parts {
		all = append(all, part.Value...)
		others = slices.DeleteFunc(others, func(o topology.Ordinal) bool { return o == part.Broker })
	}

	// A broker without a range holds groups too. Each group has two holders, so one may stay silent.
	ask := m.groupsCall
	if len(others) == 1 {
		ask = ask.WithTimeout(spareWait)
	}
	err := gathered.Err()
	silent := 0
	for _, r := range ask.AtEach(ctx, others, call.None{}) {
		all = append(all, r.Value...)
		if r.Err != nil {
			silent++
		}
	}
	if err == nil && silent > 1 {
		err = fmt.Errorf("%w: %d brokers did not list their groups", topology.ErrUnavailable, silent)
	}
	slices.Sort(all)
	return slices.Compact(all), err
}

// handleGroup collects a group's offsets from the leaders and evaluates them. It marks what is missing,
// and does not wait for an election. An unknown group has the status lag.NotFound.
func (m *Monitor) handleGroup(ctx context.Context, group string) (lag.GroupStatus, error) {
	list, missing := m.gatherStandings(ctx, group)
	g := m.evaluate(ctx, group, list)
	m.markMissing(&g, list, missing)
	return g, nil
}

// evaluate adds current standings to a group's windows, and returns its status.
func (m *Monitor) evaluate(ctx context.Context, group string, list []Standing) lag.GroupStatus {
	if len(list) > 0 && !m.meet(ctx, group, list) {
		return m.evaluateOnce(group, list)
	}
	m.taking.Lock()
	defer m.taking.Unlock()
	if len(list) > 0 {
		m.state.Observe(m.appendGroup([]lag.Observation{m.endsOf(group, list)}, group, list)...)
	}
	g, _ := m.state.Group(group)
	return g
}

func (m *Monitor) gatherStandings(ctx context.Context, group string) (all []Standing, missing call.Ranges) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout/2) // the broker that asked for the status waits too
	defer cancel()
	gathered := m.standsCall.Gather(ctx, call.All, group, 0)
	for _, part := range gathered.Parts {
		all = append(all, part.Value...)
	}
	return slices.DeleteFunc(all, func(s Standing) bool { return s.Group != group }), gathered.Missing
}

// Group returns a group's current status from one of its holders. ok is false if the group was not
// found. In either case, the caller must consult lag.GroupStatus.CheckKnown.
func (m *Monitor) Group(ctx context.Context, group string) (_ lag.GroupStatus, ok bool) {
	holders := m.holders(group, m.live())
	if len(call.LedBy(m.cfg.Ring, holders[0])) == 0 { // it may be impaired, and so have lost its ranges (O22)
		slices.Reverse(holders)
	}
	for _, o := range holders {
		g, err := m.groupCall.At(ctx, o, group)
		if err == nil {
			m.markUnknown(&g, call.LedBy(m.cfg.Ring, call.NoLeader), nil) // the holder may not know of the election yet
			return g, g.Status != lag.NotFound
		}
	}
	return lag.GroupStatus{Cluster: m.Cluster(), Group: group, Status: lag.NotFound, Incomplete: true}, false
}

// Intervals is how many commits a full window has.
func (m *Monitor) Intervals() int { return m.state.Intervals() }

// Cluster is the name of the cluster.
func (m *Monitor) Cluster() string { return m.state.Cluster() }

// All are the verdicts on the groups that this broker judges.
func (m *Monitor) All() []lag.GroupStatus {
	live := m.live()
	judged := slices.DeleteFunc(m.state.All(), func(g lag.GroupStatus) bool { return !m.judges(g.Group, live) })
	return m.markOutdated(judged)
}

// Topics lists the topics of which this broker knows ends because groups read them.
func (m *Monitor) Topics() []string { return m.state.Topics() }

// TopicEnds returns the ends of the last samples, and lag.Unknown for those that are outdated.
func (m *Monitor) TopicEnds(topic string) ([]int64, bool) {
	ends, ok := m.state.TopicEnds(topic)
	m.mu.Lock()
	outdated := m.coverage.outdated
	m.mu.Unlock()
	for p := range ends {
		if len(outdated) > 0 && m.isIn(outdated, topic, int32(p)) {
			ends[p] = lag.Unknown
		}
	}
	return ends, ok
}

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
