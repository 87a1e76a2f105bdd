package ownership

import (
	"cmp"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// maxYieldDoublings bounds the wait after promising another broker's ballot.
const maxYieldDoublings = 4

// backoff spaces out attempts, so that competing proposers do not preempt each other forever (O7).
type backoff struct {
	*knowledge

	timers byGeneration[retryTimers] // an entry is dropped when its generation is closed
	idleAt time.Time                 // this broker starts no voluntary change earlier
}

type retryTimers struct {
	failures  int       // this broker's failed attempts
	yields    int       // promises to other proposers
	notBefore time.Time // this broker starts no attempt earlier
	sealedAt  time.Time // of this incarnation's first promise
	finishAt  time.Time // when this replica completes a sealed generation that has no decision
	openedAt  time.Time // zero if an earlier incarnation learned of the generation
	settledAt time.Time // this broker starts no voluntary change of the generation earlier
}

func (b *backoff) failures(id topology.GenerationID) int { return b.timers[id].failures }
func (b *backoff) waiting(id topology.GenerationID) bool { return b.now.Before(b.timers[id].notBefore) }
func (b *backoff) forget(id topology.GenerationID)       { delete(b.timers, id) }

// opened delays voluntary changes. On slow disks, a change of another range would slow down the opening
// of g, and the next change of g's range would extend its pause. Only the latter needs a long delay.
func (b *backoff) opened(g *topology.Generation) {
	if _, named := g.Replica(b.cfg.Self); !named {
		return
	}
	settleTime := settleVotes * b.voteTime()
	idleTime := b.openTime()
	if reasons[g.Reason].is(scalingStep) {
		pause := b.sealedFor(g.Parents)
		settleTime = max(settleTime, minSettleTime+settlePauses*pause)
		idleTime = max(idleTime, pause)
	}
	t := b.timers[g.ID()]
	t.openedAt = b.now
	t.settledAt = b.now.Add(min(settleTime, maxSettleTime))
	b.timers[g.ID()] = t
	b.idleAt = b.now.Add(min(idleTime, maxOpenTime))
}

// sealedFor returns how long ago this broker sealed the first of the generations, or 0 if it did not.
// Unlike voteTime, that includes the network and the wait for a processor.
func (b *backoff) sealedFor(ids []topology.GenerationID) time.Duration {
	var longest time.Duration
	for _, id := range ids {
		sealedAt := b.timers[id].sealedAt
		if !sealedAt.IsZero() {
			longest = max(longest, b.since(sealedAt))
		}
	}
	return longest
}

// settled reports whether this broker may start a voluntary change of a generation.
func (b *backoff) settled(id topology.GenerationID) bool {
	for _, earliest := range [...]time.Time{b.idleAt, b.timers[id].settledAt, b.size.resizedAt} {
		if b.since(earliest) < b.stagger() {
			return false
		}
	}
	return !b.votesInAnotherChange()
}

// votesInAnotherChange reports whether a peer's first attempt on some generation is running. Concurrent
// changes wait for each other's writes. A change that keeps failing must not hold back the others.
func (b *backoff) votesInAnotherChange() bool {
	for id := range b.registers {
		t := b.timers[id]
		if t.yields == 1 && t.failures == 0 && b.waiting(id) {
			return true
		}
	}
	return false
}

// age returns how long this incarnation has known a generation.
func (b *backoff) age(id topology.GenerationID) time.Duration {
	return min(b.since(b.timers[id].openedAt), b.since(b.started))
}

// jitter returns a random time between scale*lo and scale*hi from now.
func (b *backoff) jitter(lo, hi time.Duration, scale int) time.Time {
	return b.now.Add((lo + time.Duration(b.cfg.Rand.Int64N(int64(hi-lo)))) * time.Duration(scale))
}

// failed delays the next attempt, for longer after each failure.
func (b *backoff) failed(id topology.GenerationID) {
	t := b.timers[id]
	t.failures++
	t.notBefore = b.jitter(b.cfg.BackOff, 6*b.cfg.BackOff, min(t.failures, 6))
	b.timers[id] = t
	b.scheduleFinish(id)
}

// yield leaves a generation to another proposer, for twice as long each time. Many logs or busy
// brokers can make an attempt slow.
func (b *backoff) yield(id topology.GenerationID) {
	t := b.timers[id]
	t.notBefore = b.jitter(b.cfg.FinishWait, 3*b.cfg.FinishWait, 1<<min(t.yields, maxYieldDoublings)).Add(b.slack())
	t.yields++
	b.timers[id] = t
}

// sawProgress delays this broker's own attempts on the generations for which it promised a ballot.
func (b *backoff) sawProgress(ballot topology.Ballot) {
	until := b.now.Add(b.roundTimeout())
	for id, r := range b.registers {
		if t := b.timers[id]; r.Promised == ballot && ballot.Ordinal != b.cfg.Self && t.notBefore.Before(until) {
			t.notBefore = until
			b.timers[id] = t
		}
	}
}

// proposerDown shortens the waits for a proposer that has failed.
func (b *backoff) proposerDown(o topology.Ordinal) {
	soon := b.now.Add(3 * b.cfg.FinishWait)
	for id, r := range b.registers {
		if t := b.timers[id]; r.Promised.Ordinal == o && t.notBefore.After(soon) {
			t.notBefore = soon
			b.timers[id] = t
		}
	}
}

// scheduleFinish restarts the wait after which this replica completes a sealed generation.
func (b *backoff) scheduleFinish(id topology.GenerationID) {
	if t := b.timers[id]; b.registers[id] != nil {
		t.sealedAt = cmp.Or(t.sealedAt, b.now)
		t.finishAt = b.jitter(b.cfg.FinishWait, 3*b.cfg.FinishWait, 1+min(t.failures, 4))
		b.timers[id] = t
	}
}

// shouldFinish reports whether that wait is over. A proposer that is up gets one more round.
func (b *backoff) shouldFinish(r *register) bool {
	at := b.timers[r.Closing.ID()].finishAt
	if p := b.members.livePeer(r.Promised.Ordinal); p != nil && p.info.Run == r.Promised.Run {
		at = at.Add(b.roundTimeout())
	}
	return !b.now.Before(at)
}
