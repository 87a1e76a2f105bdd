package client

import (
	"context"
	"slices"
	"time"
)

// An extension also tells the broker whether a crash of this worker would count against the job.
//
//  1. [jobSlots.modeOf] decides that for each held job, from the state of the worker.
//  2. One goroutine sends all extensions, one request at a time, so that none overtakes an earlier one.
//  3. It extends a job at once if the broker has not confirmed its mode, and otherwise in rounds. A
//     request that has timed out may still arrive late, and the next round corrects that.
//
// The rounds are frequent because they are how a worker learns of a forced cancel. They leave out the
// jobs that have only just started, so short jobs cause no request.
type leaseMode int

const (
	modeNormal  leaseMode = iota // the expiry of the lease is a crash
	modeExempt                   // extended with started=false: the expiry costs the job nothing
	modeUnknown                  // a request has failed, or is changing the mode
)

// A heldJob is the state of a job's lease. jobSlots.mu guards it.
type heldJob struct {
	since  time.Time // when the job started, or began to wait for its turn
	cancel context.CancelCauseFunc
	mode   leaseMode // as the broker knows it
	lost   bool
}

// isOpen reports whether the lease still needs extensions.
func (h *heldJob) isOpen(job *Job) bool { return !h.lost && job.verdict.Load() == nil }

// modeOf returns how a job must be extended. It requires s.mu.
func (s *jobSlots) modeOf(job *Job) leaseMode {
	inTurn := s.source.c.turns.current.Load()
	isWaitingSuspect := job == s.suspect
	isBesideSuspect := inTurn != nil && job != inTurn
	isBlameless := s.stopping || isBesideSuspect
	mayRepeat := !s.source.atMostOnce.Load()
	if isWaitingSuspect || (isBlameless && mayRepeat) {
		return modeExempt
	}
	return modeNormal
}

// beginStop exempts the jobs, because a SIGKILL may follow.
func (s *jobSlots) beginStop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopping = true
	trySend(s.modesChanged, struct{}{})
}

// modesAreConfirmed reports whether the broker knows the mode of every job.
func (s *jobSlots) modesAreConfirmed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for job, held := range s.held {
		if held.isOpen(job) && held.mode != s.modeOf(job) {
			return false
		}
	}
	return true
}

// keepLeases extends the leases until ctx ends.
func (s *jobSlots) keepLeases(ctx context.Context) {
	workers := &s.source.c.turns.workers
	workers.Store(s, nil)
	defer workers.Delete(s)

	ticker := time.NewTicker(workTick)
	defer ticker.Stop()
	failing := false
	for {
		select {
		case <-ticker.C:
		case <-s.modesChanged:
		case <-ctx.Done():
			return
		}
		due := s.takeDue()
		for _, mode := range []leaseMode{modeExempt, modeNormal} {
			for jobs := range slices.Chunk(due[mode], maxReceipts) {
				lost, err := s.source.extend(ctx, jobs, mode)
				if err != nil && !failing && ctx.Err() == nil {
					s.source.log.Warn("failed to extend a lease", "error", err)
				}
				failing = err != nil
				if failing {
					s.extended(jobs, nil, modeUnknown)
				} else {
					s.extended(jobs, lost, mode)
				}
			}
		}
	}
}

// takeDue returns the jobs that must be extended now, indexed by mode.
func (s *jobSlots) takeDue() (due [modeUnknown][]*Job) {
	// A job may just miss a round, so its first extension comes within a quarter of the lease.
	interval := min(time.Second, s.source.currentLease()/8)

	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	isRound := now.Sub(s.lastRound) >= interval
	for job, held := range s.held {
		if !held.isOpen(job) {
			continue
		}
		mode := s.modeOf(job)
		switch {
		case held.mode != mode:
			held.mode = modeUnknown
		case isRound && now.Sub(held.since) >= interval:
			s.lastRound = now
		default:
			continue
		}
		due[mode] = append(due[mode], job)
	}
	return due
}

// extended records the outcome of an extension, and interrupts the handlers of the lost jobs.
func (s *jobSlots) extended(jobs, lost []*Job, mode leaseMode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, job := range jobs {
		if held := s.held[job]; held != nil {
			held.mode = mode
		}
	}
	for _, job := range lost {
		// A lease that the handler has ended is not lost.
		if held := s.held[job]; held != nil && held.isOpen(job) {
			held.lost = true
			held.cancel(ErrLeaseLost)
		}
	}
	trySend(s.changed, struct{}{})
}
