package replication

import (
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// Lease is the period in which a leader may serve groups (P8). It may be read during a Step.
type Lease struct {
	// Unix nanoseconds on the clock of Step.
	from, until atomic.Int64
	contact     atomic.Int64 // CoreConfig.Lease after the latest message that a majority answered
}

// Valid reports whether no other leader can be serving at now.
func (l *Lease) Valid(now time.Time) bool {
	t := now.UnixNano()
	return t < l.until.Load() && t >= l.from.Load()
}

// Renewable reports whether the lease is valid or only awaits a late renewal. It excludes no other
// leader.
func (l *Lease) Renewable(now time.Time) bool {
	t := now.UnixNano()
	return t < l.contact.Load() && t >= l.from.Load()
}

func (l *Lease) revoke() {
	l.until.Store(0)
	l.contact.Store(0)
}

// leaseTerm is a leader's record of the terms that it negotiates with one follower.
type leaseTerm struct {
	length  time.Duration // last requested
	renewed time.Time     // when the last granted request, or else the first request, was sent
	expires time.Time
}

const (
	minTermHeartbeats = 3
	termDecay         = 32 // each request is at most 1/termDecay shorter than the previous one
)

// requestTerm returns the term for the next heartbeat to f, or 0 below feature level 3.
func (c *Core) requestTerm(f *follower) time.Duration {
	if !f.g.usesTerms && c.cfg.Level() < topology.Level3 {
		return 0
	}
	f.g.usesTerms = true
	t := &f.term
	if t.renewed.IsZero() {
		t.renewed = c.now
	}
	needed := max(minTermHeartbeats*c.cfg.Heartbeat, 2*c.now.Sub(t.renewed))
	t.length = min(c.cfg.Lease, max(needed, t.length-t.length/termDecay))
	return t.length
}

// grantLease records the grant that a follower's response implies, and returns the term to report.
// requested is 0 for a message without a term.
func (c *Core) grantLease(g *gen, requested time.Duration) time.Duration {
	term := min(requested, c.cfg.Lease) // after a restart, this replica assumes no longer grant
	g.usesTerms = g.usesTerms || term > 0
	length := c.cfg.Lease
	if g.usesTerms {
		length = term
	}
	g.grantedUntil = later(g.grantedUntil, grantExpiry(c.now, length))
	return term
}

// grantExpiry adds a tenth to a grant, because the leader's clock may be slower.
func grantExpiry(at time.Time, length time.Duration) time.Time { return at.Add(length + length/10) }

// grant records f's response to a message that was sent at the given time.
func (f *follower) grant(sent time.Time) { f.answered = later(f.answered, sent) }

// extend records the term that was granted for a heartbeat.
func (t *leaseTerm) extend(sent time.Time, term time.Duration) {
	t.renewed, t.expires = later(t.renewed, sent), later(t.expires, sent.Add(term))
}

// lease publishes the lease of a generation that this broker leads.
func (c *Core) lease(g *gen) {
	answered := c.quorum(g)
	if g.sealed || answered.IsZero() {
		return
	}
	until := answered.Add(c.cfg.Lease)
	g.lease.from.Store(g.pollsFrom.UnixNano())
	g.lease.contact.Store(until.UnixNano())
	if g.usesTerms {
		until = c.majorityTime(g, func(f *follower) time.Time { return f.term.expires })
	}
	if !until.IsZero() && until.UnixNano() > g.lease.until.Load() {
		g.lease.until.Store(until.UnixNano())
	}
}

// quorum returns the send time of the latest message that a majority has answered.
func (c *Core) quorum(g *gen) time.Time {
	return c.majorityTime(g, func(f *follower) time.Time { return f.answered })
}

// majorityTime returns the latest time that enough followers have reached to form a majority with
// the leader. Without followers, that is now.
func (c *Core) majorityTime(g *gen, timeOf func(*follower) time.Time) (latest time.Time) {
	need := topology.Majority(len(g.followers)+1) - 1
	if need == 0 {
		return c.now
	}
	for _, f := range g.followers {
		n := 0
		for _, other := range g.followers {
			if !timeOf(other).Before(timeOf(f)) {
				n++
			}
		}
		if n >= need {
			latest = later(latest, timeOf(f))
		}
	}
	return latest
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
