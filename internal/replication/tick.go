package replication

import (
	"fmt"
	"time"
)

// hear takes note that the leader of g is there.
func (c *Core) hear(g *gen) {
	g.heard = c.now
	if g.silent {
		g.silent = false
		c.emit(&Silent{Gen: g.id, Silent: false})
	}
}

func (c *Core) tick() {
	c.work()
	c.cutAgain()
	c.forgetDeleted()
	c.sweep()
	c.announceOpening()
	// A paused process hears nothing. That is no evidence against its leaders (O8).
	paused := !c.ticked.IsZero() && c.now.Sub(c.ticked) > c.cfg.FailureTimeout/2
	for _, g := range c.order {
		if g.sealed {
			if len(g.seals) > 0 {
				c.seal(g)
			}
			continue
		}
		switch g.role {
		case roleLeader:
			c.tickLeader(g)
		case roleFollower:
			if paused {
				g.heard = c.now
			}
			if g.g.Leader != c.cfg.Self && !g.silent && c.now.Sub(g.heard) >= c.cfg.FailureTimeout {
				g.silent = true
				c.emit(&Silent{Gen: g.id, Silent: true})
			}
		}
	}
	c.ticked = c.now
}

// hungAfter is how many failure timeouts a write may take before its disk counts as one that cannot be written.
const hungAfter = 5

// hung gives up leading a generation while a write does not end: others can write (F22).
func (c *Core) hung(g *gen) {
	took := c.now.Sub(c.store.began)
	if g.stopped || len(g.followers) == 0 || g.storing == 0 || c.store.flying == 0 || took < hungAfter*c.cfg.FailureTimeout {
		return
	}
	g.stopped = true
	c.emit(CannotWrite{Gen: g.id, Why: fmt.Sprintf("a write has been stalled for %v", took)})
}

// mayBeOpening reports whether a replica that began to open a generation at the given time still
// counts as alive (O8).
func (c *Core) mayBeOpening(since time.Time) bool {
	return c.now.Sub(since) < hungAfter*c.cfg.FailureTimeout
}

// announceOpening keeps followers from reporting this broker as silent while it opens a generation
// that it will lead. Their responses match no session and are ignored.
func (c *Core) announceOpening() {
	for _, ev := range c.todo {
		o, ok := ev.(Opened)
		if !ok || o.Gen.Leader != c.cfg.Self || o.Gen.Run != c.cfg.Run || !c.mayBeOpening(o.asked) {
			continue
		}
		for _, r := range o.Gen.Replicas[1:] {
			if cn := c.dialed(r.Ordinal); cn != nil {
				c.send(cn, &Begin{Gen: o.Gen.ID(), Run: c.cfg.Run, Session: c.nextID()})
			}
		}
	}
}

// slowAfter is the slowness, in failure timeouts, at which a leader asks to be replaced.
const slowAfter = 5

// watchSpeed reports a persistently slow leader (O8). The time since the previous tick counts as
// slow if the process was stalled, or if the local disk trails both followers. One long pause counts
// as a single failure timeout.
func (c *Core) watchSpeed(g *gen) {
	limit := c.cfg.FailureTimeout / 2
	elapsed := min(c.now.Sub(c.ticked), c.cfg.FailureTimeout)
	trails := len(g.rounds) > 0 && g.rounds[0].open == 0 && c.now.Sub(g.rounds[0].resolved) > limit
	if !trails && elapsed <= limit {
		g.slowness = max(0, g.slowness-elapsed)
		return
	}
	if g.slowness += elapsed; g.slowness >= slowAfter*c.cfg.FailureTimeout && len(g.followers) > 0 && !g.stopped {
		g.slowness = 0
		c.emit(Slow{Gen: g.id})
	}
}

func (c *Core) tickLeader(g *gen) {
	c.lease(g)
	c.stopDeferring(g)
	c.hung(g)
	c.watchSpeed(g)
	beat := false
	for _, f := range g.followers {
		f.trackLag(c.now)
		switch {
		case f.conn == nil:
		case !f.synced:
			if c.now.Sub(f.asked) >= c.cfg.Heartbeat {
				c.ask(f)
			}
		default:
			if c.now.Sub(f.beat) >= c.cfg.Heartbeat {
				c.heartbeat(f)
				beat = true
			}
			c.pump(f)
		}
	}
	if beat {
		c.settleChanged(g)
	}
	if c.alone(g) > c.cfg.Lease && c.now.Sub(g.lost) > c.cfg.Lease {
		g.lost = c.now
		c.emit(LostMajority{Gen: g.id})
	}
}

// heartbeat tells a follower that this leader is there, and the marks that no chunk has told it.
func (c *Core) heartbeat(f *follower) {
	m := c.beats.take()
	m.Gen, m.Run, m.Sent, m.Marks = f.g.id, c.cfg.Run, c.now.UnixNano(), m.Marks[:0]
	for _, l := range f.g.changed {
		if p := &l.at[f.at]; p.told != l.hw || p.toldAt != l.start {
			p.told, p.toldAt = l.hw, l.start
			m.Marks = append(m.Marks, Mark{Log: l.log, HighWatermark: l.hw, Start: l.start})
		}
	}
	f.beat, m.Term = c.now, c.requestTerm(f)
	c.send(f.conn, m)
}

// settleChanged forgets what all followers in session were told. The others are told when their session begins.
func (c *Core) settleChanged(g *gen) {
	rest := g.changed[:0]
	for _, l := range g.changed {
		told := true
		for _, f := range g.followers {
			if p := &l.at[f.at]; f.synced && (p.told != l.hw || p.toldAt != l.start) {
				told = false
			}
		}
		if told {
			l.changed = false
		} else {
			rest = append(rest, l)
		}
	}
	clear(g.changed[len(rest):])
	g.changed = rest
}

// heartbeatCame answers a leader.
func (c *Core) heartbeatCame(cn *conn, m *Heartbeat) {
	a := c.beatAcks.take()
	g, why := c.followed(m.Gen, m.Run)
	*a = HeartbeatAck{Gen: m.Gen, Sent: m.Sent, Why: why, Full: c.full}
	if why == ReasonNone {
		c.hear(g)
		a.Term = c.grantLease(g, m.Term)
		for _, mark := range m.Marks {
			if l := c.activate(g, mark.Log); l != nil {
				c.take(l, mark.HighWatermark, mark.Start)
			}
		}
	}
	c.send(cn, a)
}

// beatAcked takes a grant of the lease, counted from when the heartbeat was sent (F20).
func (c *Core) beatAcked(f *follower, m *HeartbeatAck) {
	if f.g.sealed {
		return
	}
	if m.Why != ReasonNone {
		c.refused(f, m.Why)
		return
	}
	f.heard, f.full = c.now, m.Full
	if sent := time.Unix(0, m.Sent); !sent.After(c.now) {
		f.grant(sent)
		f.term.extend(sent, m.Term)
		c.lease(f.g)
	}
}
