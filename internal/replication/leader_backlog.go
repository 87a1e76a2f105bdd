package replication

import (
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// backlog tracks the records that a follower missed while it was absent. A large backlog is handed
// to repair (P3):
//
//  1. When the follower is back, the leader asks ownership for a new generation.
//  2. Meanwhile it sends none of the backlog, unless the quorum needs this follower.
//  3. The follower starts the new generation at the decided ends, and counts toward the quorum at once.
//  4. The backlog is now a gap, which repair fills at its rate (P6).
//
// Throttling the catch-up instead would keep the follower out of the quorum until it had finished,
// and for ever if producers were faster than the rate. A follower that is merely slow has no backlog,
// so load causes no elections.
type backlog struct {
	bytes     int64
	heldUntil time.Time // catch-up resumes then if the generation is still open; zero before step 1
}

// isAbsent reports whether f is disconnected, silent or out of space.
func (ld *leader) isAbsent(f *followerSession) bool {
	silence := ld.step.now.Sub(wait.Later(f.heard, f.g.opened))
	return f.conn == nil || f.full || silence > maxLagTimeouts*ld.cfg.FailureTimeout
}

// checkBacklog asks for a new generation if f has returned with a large backlog.
func (ld *leader) checkBacklog(f *followerSession) {
	switch {
	case f.backlog.bytes == 0 || !f.synced || ld.isAbsent(f):
	case f.inSync():
		f.backlog = backlog{}
	case f.backlog.heldUntil.IsZero() && f.backlog.bytes > ld.cfg.MaxBacklog():
		f.backlog.heldUntil = ld.step.now.Add(maxLagTimeouts * ld.cfg.FailureTimeout)
		ld.step.emit(LongCatchUp{Gen: f.g.id})
	}
}

// holdsBack reports whether the catch-up of a log waits for the next generation.
func (ld *leader) holdsBack(f *followerSession, l *span) bool {
	if internal(l.log) || !ld.step.now.Before(f.backlog.heldUntil) {
		return false
	}
	return ld.responsive(f.g, ld.step.now) >= topology.Majority(len(f.g.desc.Replicas))
}
