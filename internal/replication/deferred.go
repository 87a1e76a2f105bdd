package replication

import "time"

// A small group commit costs a follower far more in wake-ups and system calls than in bytes, and
// the quorum needs only one follower. With flush=interval, a busy leader therefore combines several
// group commits into one frame for its second follower (P11):
//
//  1. The first follower, which is also the leader's successor, gets each group commit at once.
//  2. The second gets them at the next tick, or when deferBytes or deferRounds are reached.
//  3. It gets them early if one has no quorum after overdueAfter, or if the generation is sealed.
//
// To the protocol this is network delay, so it affects no safety rule. With flush=always nothing is
// deferred: fsync times vary too much to give up the fastest two of three.
const (
	deferBytes   = 128 << 10
	deferRounds  = 64
	busyWithin   = 25 * time.Millisecond // the longest gap between the group commits of a busy leader
	overdueAfter = 5 * time.Millisecond
)

// replicate sends r to the followers, or defers it for the second one.
func (c *Core) replicate(r *round) {
	g := r.g
	for _, f := range g.followers {
		r.live++
		f.deferred, f.deferredBytes = append(f.deferred, r), f.deferredBytes+r.bytes
		if !c.mayDefer(f) {
			c.sendDeferred(f)
		}
	}
	g.appended = c.now
}

// mayDefer reports whether the quorum can be expected promptly without f.
func (c *Core) mayDefer(f *follower) bool {
	g := f.g
	if !c.cfg.FlushOnSeal || f.at != 1 || len(g.followers) != 2 || c.now.Sub(g.appended) > busyWithin {
		return false
	}
	if !f.inSync() || c.servesReads(f) || f.deferredBytes >= deferBytes || len(f.deferred) >= deferRounds {
		return false
	}
	first := g.followers[0]
	diskStalled := c.store.flying != 0 && c.now.Sub(c.store.began) > overdueAfter
	return first.inSync() && first.flying.n == 1 && first.latency <= 2*f.latency && !diskStalled
}

// inSync reports whether f is in session and needs no catch-up.
func (f *follower) inSync() bool { return f.synced && len(f.behind) == 0 }

// defers reports whether g, which may be nil, has deferred group commits.
func (g *gen) defers() bool {
	return g != nil && len(g.followers) > 1 && len(g.followers[1].deferred) > 0
}

// stopDeferring sends all that g has deferred.
func (c *Core) stopDeferring(g *gen) {
	if g.defers() {
		c.sendDeferred(g.followers[1])
	}
}

// sendDeferred sends f, in one frame, the deferred batches that follow what it was sent before. If
// its window is full, it catches up later instead (P3).
func (c *Core) sendDeferred(f *follower) {
	defer c.dropDeferred(f)
	if !f.synced {
		return
	}
	full := f.conn.flying > 0 && f.conn.flying+f.deferredBytes > c.cfg.Window
	m := c.message(f.g)
	var fl *flight
	for _, r := range f.deferred {
		for i := range r.chunks {
			ch := &r.chunks[i]
			if ch.l == nil || ch.l.dropped {
				continue
			}
			if p := &ch.l.at[f.at]; full || p.sent != ch.base || p.blocked.After(c.now) {
				f.lag(ch.l)
				continue
			}
			if fl == nil {
				fl = f.flying.push()
				fl.bytes = 0
			}
			c.put(f, m, fl, ch.l, ch.base, ch.next, r.appends[i].Batch)
		}
	}
	if fl != nil {
		s := c.launch(f, m, fl)
		for _, r := range f.deferred {
			s.hold(r.ref)
		}
	}
}

// dropDeferred releases the group commits that were kept for f.
func (c *Core) dropDeferred(f *follower) {
	for _, r := range f.deferred {
		c.releaseRound(r)
	}
	clear(f.deferred)
	f.deferred, f.deferredBytes = f.deferred[:0], 0
}
