package native

import (
	"bytes"
	"context"
	"encoding/gob"
	"fmt"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/lag"
)

// peerCalls are the calls between monitors. A string is the name of a group.
type peerCalls struct {
	*call.Set
	standingsCall call.Call[call.Raw, call.None]       // gob, which is much cheaper to decode than JSON
	standsCall    call.Query[string, []Standing]       // on the partitions led there
	windowsCall   call.Call[string, *lag.GroupWindows] // nil if the group is not held there
	groupCall     call.Call[string, lag.GroupStatus]
	groupsCall    call.Query[call.None, []string]         // the groups that are held there
	sampledCall   call.Query[[]string, []lag.GroupStatus] // as of the last refresh
}

func newPeerCalls(m *Monitor) peerCalls {
	set := call.NewSet(m.cfg.Self, m.cfg.Peers)
	return peerCalls{
		Set:           set,
		standingsCall: call.New(set, "lag/standings-gob", m.handleStandings).WithTimeout(callTimeout),
		standsCall:    call.NewQuery(set, "lag/stands", m.cfg.Ring, call.InternalLogs, m.handleStands).WithTimeout(callTimeout),
		windowsCall:   call.New(set, "lag/windows", m.handleWindows).WithTimeout(callTimeout),
		groupCall:     call.New(set, "lag/group", m.handleGroup).WithTimeout(callTimeout),
		groupsCall:    call.NewQuery(set, "lag/groups", m.cfg.Ring, call.InternalLogs, m.handleGroups).WithTimeout(callTimeout),
		sampledCall:   call.NewQuery(set, "lag/sampled", m.cfg.Ring, call.InternalLogs, m.handleSampled).WithTimeout(callTimeout),
	}
}

func (m *Monitor) handleStandings(ctx context.Context, body call.Raw) (call.None, error) {
	var list []Standing
	if err := gob.NewDecoder(bytes.NewReader(body)).Decode(&list); err != nil {
		return call.None{}, fmt.Errorf("%w group offsets: %w", topology.ErrInvalid, err)
	}
	m.take(ctx, list)
	return call.None{}, nil
}

func (m *Monitor) handleStands(ctx context.Context, group string, ranges call.Ranges) (list []Standing, err error) {
	if group == "" {
		return nil, fmt.Errorf("%w group name: empty", topology.ErrInvalid)
	}
	err = m.cfg.Look(ctx, group, ranges, func(s Standing) { list = append(list, s) })
	return list, err
}

// handleWindows omits topics that it knows to be deleted, as in a restored snapshot. The caller would take
// their windows for those of a new topic with the same name.
func (m *Monitor) handleWindows(_ context.Context, group string) (*lag.GroupWindows, error) {
	w, ok := m.state.Windows(group)
	if !ok {
		return nil, nil
	}
	for topic := range w.Topics {
		id := m.state.TopicID(topic)
		isKnown := id != [16]byte{} // adopted windows have no id until their topic is reported
		if isKnown && !m.cfg.HasID(topic, id) {
			delete(w.Topics, topic)
			delete(w.Trends, topic)
			delete(w.History, topic)
		}
	}
	return &w, nil
}

// handleGroups returns the groups that this broker holds. Unless the cluster is steady, it adds those
// of its ranges.
func (m *Monitor) handleGroups(ctx context.Context, _ call.None, ranges call.Ranges) ([]string, error) {
	held := m.heldGroups()
	if len(ranges) == 0 || m.isSteady() {
		return held, nil
	}
	led := map[string]bool{}
	err := m.cfg.Names(ctx, ranges, func(group string) { led[group] = true })
	return slices.AppendSeq(held, maps.Keys(led)), err
}

// handleSampled returns a holder's own state. Its ranges only show the caller which leaders are reporting.
func (m *Monitor) handleSampled(_ context.Context, groups []string, _ call.Ranges) ([]lag.GroupStatus, error) {
	return m.markOutdated(m.state.Select(groups)), nil
}
