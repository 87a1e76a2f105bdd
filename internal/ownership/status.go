package ownership

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Route is the open generation of a range and this broker's role in it.
type Route struct {
	Generation topology.Generation
	Here       bool      // this incarnation leads it, and it is not sealed
	Sealed     bool      // it is sealed here and awaits a decision
	PollsFrom  time.Time // if Here, when the leader may serve group polls (P8)
}

// Routes returns the open generations by start.
func (m *Machine) Routes() []Route {
	routes := make([]Route, 0, len(m.history.Open()))
	for _, g := range m.history.Open() {
		sealed := m.registers[g.ID()] != nil
		r := Route{Generation: *g, Here: m.members.leads(g) && !sealed, Sealed: sealed}
		if r.Here {
			r.PollsFrom = m.learner.pollsFrom[g.ID()]
		}
		routes = append(routes, r)
	}
	return routes
}

// RangeInfo is a Route with its status for operators.
type RangeInfo struct {
	Route
	Waits string // the missing replicas, if the range has no quorum (O14)
}

// Info returns the status of every range.
func (m *Machine) Info() (list []RangeInfo) {
	for _, r := range m.Routes() {
		list = append(list, RangeInfo{r, m.members.waitingFor(&r.Generation)})
	}
	return list
}

// Decisions returns the known decisions, parents first. The caller must not modify them.
func (m *Machine) Decisions() []*topology.Decision { return m.history.Decisions() }

// Generations returns the known committed generations, parents first.
func (m *Machine) Generations() (list []topology.Generation) {
	for _, d := range m.Decisions() {
		list = append(list, d.Next...)
	}
	return list
}

// Recoveries returns the decisions that an operator has forced, without their log ends. They are never
// pruned (O13).
func (m *Machine) Recoveries() (list []topology.Decision) {
	for _, d := range m.Decisions() {
		if d.Next[0].Reason == topology.ReasonRecover {
			bare := *d
			bare.Ends = nil
			bare.NoEnds = true
			list = append(list, bare)
		}
	}
	return list
}

// Self describes this broker to its peers.
func (m *Machine) Self() topology.BrokerInfo { return m.members.self() }

// Zones returns the last known zone of each broker (R7).
func (m *Machine) Zones() placement.Zones { return m.planner.zonesOf(m.size.n()) }

// Admit returns nil if a broker may take part in the cluster (O12).
func (m *Machine) Admit(info topology.BrokerInfo) error { return m.members.admit(info) }

// Left reports, after Leave, whether no other broker can take over any more ranges.
func (m *Machine) Left() bool { return m.handover.complete() }

// Released reports whether this broker is decommissioning and no open or pending generation needs it
// (O10). It may exit once other brokers also hold its records (P6).
func (m *Machine) Released() bool {
	return m.history.Formed() && m.size.decommissioning(m.cfg.Self) &&
		!slices.Contains(m.gossiper.pinned(), m.cfg.Self) && m.scaler.releasedByPeers()
}
