package client

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// suspectTurns is shared by the workers of a client, because a crash ends the jobs of them all.
type suspectTurns struct {
	current atomic.Pointer[Job] // the suspect that has its turn, or nil
	workers sync.Map            // the keys are *jobSlots
}

// modesAreConfirmed reports whether the brokers know the mode of every worker's jobs.
func (t *suspectTurns) modesAreConfirmed() bool {
	for s := range t.workers.Range {
		if !s.(*jobSlots).modesAreConfirmed() {
			return false
		}
	}
	return true
}

// isolate gives a turn to a suspect, which is a job that may have crashed its workers. If it crashes this
// one too, that must count against no other job. The worker receives nothing until isolate returns.
//
//  1. The suspect waits until each other job has ended, or has run for the length of a turn. It is
//     exempt meanwhile; see [leaseMode].
//  2. The jobs that still run in any of the client's workers become exempt, and the suspect ceases to be.
//  3. Once the broker has confirmed that, the suspect starts.
//  4. The turn ends with the suspect, or after its length. All jobs are then extended normally.
//
// Both waits are bounded, so a hung job cannot stop the worker, even if it is the suspect.
func (w *worker) isolate(ctx context.Context, suspect *Job, turn time.Duration) {
	w.source.log.Warn("a job may have crashed a worker; no other starts until its turn is over", "job", suspect.ID(), "turn", turn)
	s := w.slots
	waiting, endWait := context.WithCancelCause(ctx)
	defer endWait(nil)
	s.add(suspect, endWait)
	s.stopCarrying(ctx)
	s.setSuspect(suspect)
	defer s.setSuspect(nil)

	turns := &w.c.turns
	takeTurn := func() bool { return s.othersHaveRunFor(turn) && turns.current.CompareAndSwap(nil, suspect) }
	if !s.await(waiting, takeTurn) {
		s.giveBack(ctx, suspect)
		return
	}
	defer turns.current.Store(nil)
	s.setSuspect(nil) // it no longer waits

	// The other workers notice the turn at their next tick.
	confirming, cancel := context.WithTimeout(waiting, w.c.cfg.RequestTimeout)
	defer cancel()
	confirmed := s.await(confirming, turns.modesAreConfirmed)
	if !confirmed || !w.takesJobs(waiting) {
		s.giveBack(ctx, suspect)
		return
	}

	w.start(ctx, suspect) // holds it anew, in the normal mode that the broker has just confirmed
	s.stopCarrying(ctx)
	running, cancel := context.WithTimeout(ctx, turn)
	defer cancel()
	s.await(running, func() bool { return !s.holds(suspect) })
}

// setSuspect makes a held job wait for its turn. With nil, it ends the wait.
func (s *jobSlots) setSuspect(job *Job) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.suspect = job
	trySend(s.modesChanged, struct{}{})
}

// othersHaveRunFor reports whether every held job but the suspect has run for d.
func (s *jobSlots) othersHaveRunFor(d time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for job, held := range s.held {
		if job != s.suspect && time.Since(held.since) < d {
			return false
		}
	}
	return true
}

func (s *jobSlots) holds(job *Job) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.held[job] != nil
}

// await reports whether done became true before ctx ended. Only the receiver may call it.
func (s *jobSlots) await(ctx context.Context, done func() bool) bool {
	for ctx.Err() == nil {
		if done() {
			return true
		}
		select {
		case <-s.changed:
		case <-time.After(workTick):
		case <-ctx.Done():
		}
	}
	return false
}
