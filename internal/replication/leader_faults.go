package replication

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// A leader records which followers do not keep up (P22):
//
//  1. At each check, it notes the high watermark of every active log.
//  2. A connected follower that has not stored that much by the next check has a fault. So has one
//     that rejects a batch because its write failed.
//  3. The fault ends after several checks without another miss. If it was lasting, the follower must
//     have been connected for them. A brief one may have been a crash that the connection showed late.
//
// A fault belongs to the broker, not to a generation. A new generation turns a follower's backlog
// into a gap, and would otherwise make it look healthy.
//
// Lag counts from the commit, not from the append. A follower that the quorum waits for therefore
// never lags, and neither does one in an idle range or in a cluster that is slow throughout.
const (
	// clearingIntervals is for how many check intervals a follower must keep up to end its fault.
	clearingIntervals = 5
	// lastingTimeouts is over how many failure timeouts the misses of a lasting fault are spread.
	lastingTimeouts = 3
)

// followerFault is the record of a follower that has missed a check or failed a write.
type followerFault struct {
	topology.ReplicaFault
	cleanFrom time.Time // when the wait of step 3 began
}

// checkInterval is how long a follower may take to store a committed record. A broker that needs more
// than a lease for that could not keep one as the leader. Less than a second is ordinary jitter.
func (ld *leader) checkInterval() time.Duration {
	return max(min(ld.cfg.Lease, ld.cfg.FailureTimeout), time.Second)
}

// checkFollowers performs steps 1 and 2 for g, if a check is due.
func (ld *leader) checkFollowers(g *generation) {
	now := ld.step.now
	elapsed := now.Sub(g.lead.checked)
	if len(g.lead.followers) == 0 || elapsed < ld.checkInterval()+g.quorumLatency() {
		return
	}
	g.lead.checked = now
	wasPaused := now.Sub(ld.step.lastTick) > ld.checkInterval()/2 // acknowledgements may be unread
	for _, f := range g.lead.followers {
		stayedConnected := f.conn != nil && f.conn == f.checkedConn
		f.checkedConn = f.conn
		fault := ld.faults[f.ordinal]
		switch {
		case stayedConnected && !wasPaused:
			ld.checkFollower(f)
		case fault != nil && fault.Lasting:
			fault.cleanFrom = now
		}
	}
	for _, l := range g.active {
		l.due = l.hw
	}
}

// quorumLatency returns how long the fastest follower of g needs for a batch. An equally slow one may
// trail it by that much.
func (g *generation) quorumLatency() time.Duration {
	latency := g.lead.followers[0].latency
	for _, f := range g.lead.followers[1:] {
		latency = min(latency, f.latency)
	}
	return latency
}

func (ld *leader) checkFollower(f *followerSession) {
	var overdue topology.Offset
	for _, l := range f.g.active {
		if l.isRejectedBy(f) {
			ld.recordFailedWrite(f)
			return
		}
		if !l.dropped {
			overdue += max(0, l.due-max(l.progress[f.index].acked, l.start))
		}
	}
	if overdue > 0 {
		detail := fmt.Sprintf("it had not stored %d of broker %d's records %v after their commit", overdue, ld.cfg.Self, ld.checkInterval())
		ld.recordFault(f.ordinal, topology.FaultLagging, detail)
	}
}

// isRejectedBy reports whether f lacks records of l because its latest write of them failed.
func (l *span) isRejectedBy(f *followerSession) bool {
	p := &l.progress[f.index]
	return !l.dropped && p.pause > 0 && max(p.acked, l.start) < l.next
}

func (ld *leader) recordFailedWrite(f *followerSession) {
	ld.recordFault(f.ordinal, topology.FaultFailing, fmt.Sprintf("it fails to write the records that broker %d sends", ld.cfg.Self))
}

func (ld *leader) recordFault(o topology.Ordinal, cause topology.ReplicaFaultCause, detail string) {
	now := ld.step.now
	fault, known := ld.faults[o]
	if !known {
		fault = &followerFault{}
		fault.Since = now
		ld.faults[o] = fault
	}
	wasLasting := fault.Lasting
	fault.Cause = cause
	fault.Detail = detail
	fault.Lasting = now.Sub(fault.Since) >= lastingTimeouts*max(ld.cfg.FailureTimeout, time.Second)
	fault.cleanFrom = now
	if !known || fault.Lasting != wasLasting {
		ld.reportFaults()
	}
}

// clearFaults performs step 3. It also forgets the brokers that no longer follow this one.
func (ld *leader) clearFaults() {
	before := len(ld.faults)
	maps.DeleteFunc(ld.faults, func(o topology.Ordinal, fault *followerFault) bool {
		return ld.step.now.Sub(fault.cleanFrom) >= clearingIntervals*ld.checkInterval() && !ld.awaitsCheck(o, fault)
	})
	if len(ld.faults) != before {
		ld.reportFaults()
	}
}

// awaitsCheck reports whether a generation that a broker follows is so slow that it has had no check
// since the fault was last seen.
func (ld *leader) awaitsCheck(o topology.Ordinal, fault *followerFault) bool {
	return slices.ContainsFunc(ld.gens.sorted, func(g *generation) bool {
		_, follows := g.desc.Replica(o)
		return follows && g.role == roleLeader && !g.lead.checked.After(fault.cleanFrom)
	})
}

func (ld *leader) reportFaults() {
	var report FaultsChanged
	for _, o := range slices.Sorted(maps.Keys(ld.faults)) {
		report.Followers = append(report.Followers, topology.FaultyFollower{Ordinal: o, Lasting: ld.faults[o].Lasting})
	}
	ld.step.emit(report)
}

// faultOf returns a copy of a follower's fault, or nil if it keeps up.
func (ld *leader) faultOf(o topology.Ordinal) *topology.ReplicaFault {
	fault := ld.faults[o]
	if fault == nil {
		return nil
	}
	return new(fault.ReplicaFault)
}
