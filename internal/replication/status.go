package replication

import (
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/wire"
)

// RangeStatus is the replication state of one open generation on this broker.
type RangeStatus struct {
	Generation      topology.Generation `json:"generation"`
	Role            string              `json:"role"` // leader, follower or none
	Sealed          bool                `json:"sealed"`
	Stopped         bool                `json:"stopped,omitempty"` // a local write failed
	Lease           bool                `json:"lease"`             // of the leader
	Logs            int                 `json:"logs"`
	Pending         int64               `json:"pendingBytes"` // of pending group commits
	Behind          int64               `json:"behind"`       // records that are not on a majority yet, as far as this broker knows
	HasInternalLogs bool                `json:"whole"`        // the internal logs have no gaps
	Missing         int64               `json:"missing"`      // records of earlier generations that are missing here (P6); -1: not scanned yet
	Heard           time.Duration       `json:"heard"`        // on a follower: since the leader was heard
	Followers       []FollowerStatus    `json:"followers,omitempty"`
}

// FollowerStatus is a leader's view of a follower.
type FollowerStatus struct {
	Ordinal   topology.Ordinal `json:"ordinal"`
	Connected bool             `json:"connected"`
	InSync    bool             `json:"inStep"`   // it needs no catch-up
	KeepsUp   bool             `json:"keepsUp"`  // it had stored all records recently (P13)
	Lag       int64            `json:"lag"`      // records that it has not confirmed
	LagBytes  int64            `json:"lagBytes"` // in flight on its connection
	Heard     time.Duration    `json:"heard"`    // since it was heard; -1: never in this generation
	Reason    string           `json:"why,omitempty"`

	// Fault is nil unless it has recently lagged or failed a write (P22).
	Fault *topology.ReplicaFault `json:"fault,omitempty"`
}

// Status describes the open generations, by start and version.
func (r *Runner) Status() []RangeStatus {
	now := r.cfg.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	list := r.core.Status(now)
	scan := r.repair.lastScan()
	for i := range list {
		id := list[i].Generation.ID()
		list[i].HasInternalLogs, list[i].Missing = scan.complete[id], -1
		if n, ok := scan.missingBy[id]; ok && (n > 0 || len(r.core.untruncated) == 0) { // untruncated logs are not scanned
			list[i].Missing = n
		}
		for _, f := range list[i].Followers {
			if f.Fault != nil { // Config.Now is no wall clock
				f.Fault.Since = time.Now().Add(f.Fault.Since.Sub(now)).UTC()
			}
		}
	}
	return list
}

// Status is Runner.Status without the results of repair, HasInternalLogs and Missing.
func (c *Core) Status(now time.Time) []RangeStatus {
	list := make([]RangeStatus, 0, len(c.gens.sorted))
	for _, g := range c.gens.sorted {
		s := g.status(now)
		for i, f := range g.lead.followers {
			s.Followers[i].KeepsUp = c.leader.keepsUp(f, now)
			s.Followers[i].Fault = c.leader.faultOf(f.ordinal)
		}
		list = append(list, s)
	}
	return list
}

func (g *generation) status(now time.Time) RangeStatus {
	s := RangeStatus{
		Generation: g.desc, Role: [...]string{"none", "leader", "follower"}[g.role], Sealed: g.sealed, Stopped: g.lead.stopped,
		Lease: g.lease.Renewable(now), Logs: len(g.idle), Pending: g.lead.pendingBytes,
	}
	for _, l := range g.active {
		if !l.listed {
			s.Logs++
		}
		if !l.dropped { // a deleted topic has no lag
			s.Behind += int64(max(0, max(l.next, l.durable)-l.hw))
		}
	}
	if g.role == roleFollower {
		s.Heard = now.Sub(g.follow.heard)
	}
	for _, f := range g.lead.followers {
		fs := FollowerStatus{Ordinal: f.ordinal, Connected: f.conn != nil, InSync: f.inSync(), Heard: -1}
		for _, l := range g.active {
			if !l.dropped {
				// Records below the start are never sent, so they are never acknowledged (P9).
				fs.Lag += int64(max(0, l.next-max(l.progress[f.index].acked, l.start)))
			}
		}
		if f.conn != nil {
			fs.LagBytes = f.conn.inflightBytes
		}
		if !f.heard.IsZero() {
			fs.Heard = now.Sub(f.heard)
		}
		if f.rejection != wire.ReasonNone {
			fs.Reason = f.rejection.String()
		}
		s.Followers = append(s.Followers, fs)
	}
	return s
}
