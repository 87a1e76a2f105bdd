package replication

import "time"

// A small group commit costs a follower far more in wake-ups and system calls than in bytes, and
// the quorum needs only one follower. With flush=interval, a busy leader therefore combines several
// group commits into one frame for its second follower (P11):
//
//  1. The first follower, which is also the leader's successor, gets each group commit at once.
//  2. The second gets them at the next tick, or when deferBytes or deferCommits are reached.
//  3. It gets them early if one has no quorum after overdueAfter, or if the generation is sealed.
//
// To the protocol this is network delay, so it affects no safety rule. With flush=always nothing is
// deferred: fsync times vary too much to give up the fastest two of three.
const (
	deferBytes   = 128 << 10
	deferCommits = 64
	busyWithin   = 25 * time.Millisecond // the longest gap between the group commits of a busy leader
	overdueAfter = 5 * time.Millisecond
)

// replicate sends r to the followers, or defers it for the second one.
func (ld *leader) replicate(r *groupCommit) {
	g := r.g
	for _, f := range g.lead.followers {
		if ld.isAbsent(f) {
			f.backlog.bytes += r.bytes
		}
		r.refs++
		f.deferred, f.deferredBytes = append(f.deferred, r), f.deferredBytes+r.bytes
		if !ld.mayDefer(f) {
			ld.sendDeferred(f)
		}
	}
	g.lead.appended = ld.step.now
}

// mayDefer reports whether the quorum can be expected promptly without f.
func (ld *leader) mayDefer(f *followerSession) bool {
	g := f.g
	if !ld.cfg.FlushOnSeal || f.index != 1 || len(g.lead.followers) != 2 || ld.step.now.Sub(g.lead.appended) > busyWithin {
		return false
	}
	if !f.inSync() || ld.servesReads(f) || f.deferredBytes >= deferBytes || len(f.deferred) >= deferCommits {
		return false
	}
	first := g.lead.followers[0]
	diskStalled := ld.writes.inflightID != 0 && ld.step.now.Sub(ld.writes.began) > overdueAfter
	return first.inSync() && first.inflight.n == 1 && first.latency <= 2*f.latency && !diskStalled
}

// defers reports whether g, which may be nil, has deferred group commits.
func (g *generation) defers() bool {
	return g != nil && len(g.lead.followers) > 1 && len(g.lead.followers[1].deferred) > 0
}

// stopDeferring sends all that g has deferred.
func (ld *leader) stopDeferring(g *generation) {
	if g.defers() {
		ld.sendDeferred(g.lead.followers[1])
	}
}

// sendDeferred sends f, in one frame, the deferred batches that follow what it was sent before. If
// its window is full, it catches up later instead (P3).
func (ld *leader) sendDeferred(f *followerSession) {
	defer ld.dropDeferred(f)
	if !f.synced {
		return
	}
	full := f.conn.inflightBytes > 0 && f.conn.inflightBytes+f.deferredBytes > ld.cfg.Window
	m := ld.newAppend(f.g)
	var fl *inflight
	for _, r := range f.deferred {
		for i := range r.batches {
			b := &r.batches[i]
			if b.l == nil || b.l.dropped {
				continue
			}
			if p := &b.l.progress[f.index]; full || p.sent != b.base || p.blocked.After(ld.step.now) {
				f.markBehind(b.l)
				continue
			}
			if fl == nil {
				fl = f.inflight.push()
			}
			ld.addEntry(f, m, fl, b.l, b.base, b.next, r.appends[i].Batch)
		}
	}
	if fl != nil {
		s := ld.sendAppend(f, m, fl)
		for _, r := range f.deferred {
			s.hold(r.ref)
		}
	}
}

// dropDeferred releases the group commits that were kept for f.
func (ld *leader) dropDeferred(f *followerSession) {
	for _, r := range f.deferred {
		ld.commits.release(r)
	}
	clear(f.deferred)
	f.deferred, f.deferredBytes = f.deferred[:0], 0
}
