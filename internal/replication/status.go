package replication

import (
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// RangeStatus is how replication of one open generation stands at this broker.
type RangeStatus struct {
	Generation topology.Generation `json:"generation"`
	Role       string              `json:"role"` // leader, follower or none
	Sealed     bool                `json:"sealed"`
	Stopped    bool                `json:"stopped,omitempty"` // an own write failed
	Lease      bool                `json:"lease"`             // of the leader
	Logs       int                 `json:"logs"`
	Pending    int64               `json:"pendingBytes"` // of rounds that wait for a majority
	Behind     int64               `json:"behind"`       // records that are not on a majority yet, as far as this broker knows
	Whole      bool                `json:"whole"`        // nothing is missing of the internal logs
	Missing    int64               `json:"missing"`      // records of earlier generations that are missing here (P6); -1: not looked at yet
	Heard      time.Duration       `json:"heard"`        // since the leader was heard, at a follower
	Followers  []FollowerStatus    `json:"followers,omitempty"`
}

// FollowerStatus is what a leader knows of a follower.
type FollowerStatus struct {
	Ordinal   topology.Ordinal `json:"ordinal"`
	Connected bool             `json:"connected"`
	InStep    bool             `json:"inStep"`   // it was sent all there is
	KeepsUp   bool             `json:"keepsUp"`  // it had stored all records recently (P13)
	Lag       int64            `json:"lag"`      // records that it has not confirmed
	LagBytes  int64            `json:"lagBytes"` // of those, what is in flight
	Heard     time.Duration    `json:"heard"`    // since it was heard; -1: never in this generation
	Why       string           `json:"why,omitempty"`
}

// Status describes the open generations, by start and version.
func (r *Runner) Status() []RangeStatus {
	now := r.cfg.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	list := make([]RangeStatus, 0, len(r.core.order))
	for _, g := range r.core.order {
		s := g.status(now)
		for i, f := range g.followers {
			s.Followers[i].KeepsUp = r.core.keepsUp(f, now)
		}
		list = append(list, s)
	}
	r.repairing.mu.Lock()
	defer r.repairing.mu.Unlock()
	for i := range list {
		id := list[i].Generation.ID()
		list[i].Whole, list[i].Missing = r.repairing.whole[id], -1
		if n, ok := r.repairing.lacks[id]; ok && (n > 0 || len(r.core.uncut) == 0) { // untruncated logs are not scanned
			list[i].Missing = n
		}
	}
	return list
}

func (g *gen) status(now time.Time) RangeStatus {
	s := RangeStatus{
		Generation: g.g, Role: [...]string{"none", "leader", "follower"}[g.role], Sealed: g.sealed, Stopped: g.stopped,
		Lease: g.lease.Renewable(now), Logs: len(g.idle), Pending: g.held,
	}
	for _, l := range g.list {
		if !l.listed {
			s.Logs++
		}
		if !l.dropped { // of a topic that was deleted: nobody misses it
			s.Behind += int64(max(0, max(l.next, l.durable)-l.hw))
		}
	}
	if g.role == roleFollower {
		s.Heard = now.Sub(g.heard)
	}
	for _, f := range g.followers {
		fs := FollowerStatus{Ordinal: f.ordinal, Connected: f.conn != nil, InStep: f.inSync(), Heard: -1}
		for _, l := range g.list {
			if !l.dropped {
				// Records below the start are never sent, so they are never acknowledged (P9).
				fs.Lag += int64(max(0, l.next-max(l.at[f.at].acked, l.start)))
			}
		}
		if f.conn != nil {
			fs.LagBytes = f.conn.flying
		}
		if !f.heard.IsZero() {
			fs.Heard = now.Sub(f.heard)
		}
		if f.why != ReasonNone {
			fs.Why = f.why.String()
		}
		s.Followers = append(s.Followers, fs)
	}
	return s
}

// Leads tells whether this broker leads the open generation that a log belongs to: only then retention moves its start (P9).
func (r *Runner) Leads(log topology.LogID) bool {
	n := r.layoutOf(log.Topic)
	if !n.Places(log.Partition) {
		return false
	}
	t := n.Token(log.Partition)
	for _, v := range *r.views.Load() {
		if v.of.Contains(t) {
			return true
		}
	}
	return false
}
