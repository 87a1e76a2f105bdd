package replication

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Lease is the period in which a leader may serve groups (P8). It may be read during a Step.
type Lease struct {
	// Unix nanoseconds on the clock of Step.
	from, until atomic.Int64
	contact     atomic.Int64 // CoreConfig.Lease after the latest message that a majority responded to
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

// requestTerm returns the term for the next heartbeat to f.
func (ld *leader) requestTerm(f *followerSession) time.Duration {
	f.g.lead.usesTerms = true
	t := &f.term
	if t.renewed.IsZero() {
		t.renewed = ld.step.now
	}
	needed := max(minTermHeartbeats*ld.cfg.Heartbeat, 2*ld.step.now.Sub(t.renewed))
	t.length = min(ld.cfg.Lease, max(needed, t.length-t.length/termDecay))
	return t.length
}

// grantLease records the grant that a follower's response implies, and returns the term to report.
// requested is 0 for a message without a term.
func (fo *follower) grantLease(g *generation, requested time.Duration) time.Duration {
	term := min(requested, fo.cfg.Lease) // after a restart, this replica assumes no longer grant
	g.follow.usesTerms = g.follow.usesTerms || term > 0
	length := fo.cfg.Lease
	if g.follow.usesTerms {
		length = term
	}
	g.follow.grantedUntil = wait.Later(g.follow.grantedUntil, grantExpiry(fo.step.now, length))
	return term
}

// grantExpiry adds a tenth to a grant, because the leader's clock may be slower.
func grantExpiry(at time.Time, length time.Duration) time.Time { return at.Add(length + length/10) }

// inheritedLease returns how long an earlier lease may still run if a generation must still wait for
// it so long. The wait includes a tenth for clock drift, which the next proposer adds again. Reporting
// the wait itself would make it grow exponentially over a quick series of generations.
func inheritedLease(remaining time.Duration) time.Duration {
	remaining = max(0, remaining)
	return remaining - remaining/11
}

// grant records f's response to a message that was sent at the given time.
func (f *followerSession) grant(sent time.Time) { f.contact = wait.Later(f.contact, sent) }

// extend records the term that was granted for a heartbeat.
func (t *leaseTerm) extend(sent time.Time, term time.Duration) {
	t.renewed, t.expires = wait.Later(t.renewed, sent), wait.Later(t.expires, sent.Add(term))
}

// publishLease publishes the lease of a generation that this broker leads.
func (ld *leader) publishLease(g *generation) {
	contact := ld.quorumContact(g)
	if g.sealed || contact.IsZero() {
		return
	}
	until := contact.Add(ld.cfg.Lease)
	g.lease.from.Store(g.pollsFrom.UnixNano())
	g.lease.contact.Store(until.UnixNano())
	if g.lead.usesTerms {
		until = ld.majorityTime(g, func(f *followerSession) time.Time { return f.term.expires })
	}
	if !until.IsZero() && until.UnixNano() > g.lease.until.Load() {
		g.lease.until.Store(until.UnixNano())
	}
}

// quorumContact returns the send time of the latest message that a majority has responded to.
func (ld *leader) quorumContact(g *generation) time.Time {
	return ld.majorityTime(g, func(f *followerSession) time.Time { return f.contact })
}

// majorityTime returns the latest time that enough followers have reached to form a majority with
// the leader. Without followers, that is now.
func (ld *leader) majorityTime(g *generation, timeOf func(*followerSession) time.Time) (latest time.Time) {
	need := topology.Majority(len(g.lead.followers)+1) - 1
	if need == 0 {
		return ld.step.now
	}
	for _, f := range g.lead.followers {
		n := 0
		for _, other := range g.lead.followers {
			if !timeOf(other).Before(timeOf(f)) {
				n++
			}
		}
		if n >= need {
			latest = wait.Later(latest, timeOf(f))
		}
	}
	return latest
}

// Lease reports whether this broker may now serve groups on the range that contains start (P8).
func (r *Runner) Lease(start token.Token) bool { return r.checkLease(start, (*Lease).Valid) }

// LeaseRenewable is like Lease, but tolerates a late renewal: see [Lease.Renewable].
func (r *Runner) LeaseRenewable(start token.Token) bool {
	return r.checkLease(start, (*Lease).Renewable)
}

func (r *Runner) checkLease(start token.Token, check func(*Lease, time.Time) bool) bool {
	v := r.ledAt(start)
	return v != nil && check(v.lease, r.cfg.Now())
}

// A lease does not prove that a leader has every acknowledged write, because its successor accepts
// writes before the lease expires (P8). A report of absence therefore needs a confirmation (P12):
//
//  1. The leader sends a heartbeat, unless it has sent one since the request arrived.
//  2. It waits until a majority has responded to a message that was sent after that arrival.
//
// Sealed replicas do not respond, and a successor needs a sealed majority. No successor can thus
// have acknowledged a write before the request arrived.
func (ld *leader) probe(ev Probe) {
	g := ld.gens.byID[ev.Gen]
	if g == nil || g.role != roleLeader || g.sealed {
		return
	}
	for _, f := range g.lead.followers {
		if f.synced && f.lastHeartbeat.Before(ev.Since) {
			ld.heartbeat(f)
		}
	}
	g.pruneChanged()
	ld.publishLease(g)
}

// confirmedSince reports whether a majority has responded to a message sent at or after since.
func (l *Lease) confirmedSince(since time.Time, length time.Duration) bool {
	return l.contact.Load() >= since.Add(length).UnixNano()
}

var errUnconfirmed = fmt.Errorf("%w: no quorum has confirmed that this broker leads the range", topology.ErrUnavailable)

// Confirm returns nil if this broker leads the range that contains start, and no successor had been
// elected at the given time. It waits until at most one lease after that time. All errors match
// topology.ErrUnavailable.
//
// Only the generation that this broker leads at the time of the call can confirm. If the broker
// loses the range and regains it, the caller's state may lack the writes of the leader in between.
func (r *Runner) Confirm(ctx context.Context, start token.Token, since time.Time) error {
	age := time.Since(since)
	since = r.cfg.Now().Add(-age)
	length := r.core.cfg.Lease // constant
	var first *view
	for pause := 200 * time.Microsecond; ; pause = min(2*pause, 20*time.Millisecond) {
		v := r.ledAt(start)
		if first = cmp.Or(first, v); v == nil || v.id != first.id {
			return errUnconfirmed
		}
		if !v.lease.confirmedSince(since, length) {
			r.step(Probe{Gen: v.id, Since: since})
		}
		if v.lease.confirmedSince(since, length) {
			return nil
		}
		if r.cfg.Now().Sub(since) > length || !wait.Sleep(ctx, pause) {
			return errUnconfirmed
		}
	}
}
