package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

const maxCarriedAcks = 500

// jobSlots holds a worker's jobs until their results are reported, and extends their leases meanwhile.
//
// The next receive carries the acks of finished jobs. While the receiver waits for anything but a slot,
// acks go in a request of their own. Failures always do. The end of a method's context does not cancel
// these requests, but limits their retries to Config.RequestTimeout.
type jobSlots struct {
	source       *jobSource
	tasks        sync.WaitGroup // running jobs and reports
	changed      chan struct{}  // wakes the receiver
	modesChanged chan struct{}  // wakes keepLeases

	mu           sync.Mutex
	held         map[*Job]*heldJob
	acks         []*Job // held jobs whose ack is in no request yet
	carrying     bool   // the receiver will take acks soon
	acking       bool
	backOffUntil time.Time

	// These decide how and when the leases are extended.
	stopping  bool
	suspect   *Job // waits for its turn; may be nil
	lastRound time.Time
}

func newJobSlots(source *jobSource) *jobSlots {
	return &jobSlots{
		source: source, held: map[*Job]*heldJob{},
		changed: make(chan struct{}, 1), modesChanged: make(chan struct{}, 1),
	}
}

// awaitFree returns the acks for the next receive, and how many slots are free with them. That is 0
// only if ctx has ended. No slot is free while the worker backs off.
func (s *jobSlots) awaitFree(ctx context.Context, concurrency int) (free int, acks []*Job) {
	for ctx.Err() == nil {
		if left := s.backOffLeft(); left > 0 {
			s.stopCarrying(ctx)
			_ = pause(ctx, left)
			continue
		}

		s.mu.Lock()
		s.carrying = true
		acks = s.takeAcks(maxCarriedAcks)
		free = concurrency - len(s.held) + len(acks)
		if free <= 0 && len(acks) > 0 { // unconfirmed acks hold the slots, so no receive can carry these
			s.acks = slices.Concat(acks, s.acks)
			acks = nil
			s.carrying = false
			s.flushAcks(ctx)
		}
		s.mu.Unlock()

		if free > 0 {
			if len(acks) == 0 { // this receive may wait
				s.stopCarrying(ctx)
			}
			return free, acks
		}
		select {
		case <-s.changed:
		case <-ctx.Done():
		}
	}
	return 0, nil
}

// takeAcks requires s.mu.
func (s *jobSlots) takeAcks(limit int) []*Job {
	taken := s.acks[:min(len(s.acks), limit)]
	s.acks = s.acks[len(taken):]
	return taken
}

// backOff keeps the worker from taking jobs for at least d.
func (s *jobSlots) backOff(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d > time.Until(s.backOffUntil) {
		s.backOffUntil = time.Now().Add(d)
	}
}

func (s *jobSlots) backOffLeft() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Until(s.backOffUntil)
}

// add holds a job. If its lease is lost, cancel is called.
func (s *jobSlots) add(job *Job, cancel context.CancelCauseFunc) {
	job.slots = s
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held[job] = &heldJob{since: time.Now(), cancel: cancel}
	s.carrying = true
}

// giveBack releases jobs, which need not be held, and returns them to the queue in the background.
func (s *jobSlots) giveBack(ctx context.Context, jobs ...*Job) {
	s.release(jobs...)
	s.tasks.Go(func() { s.source.giveBack(context.WithoutCancel(ctx), jobs) })
}

// drain waits until all jobs have ended and are reported.
func (s *jobSlots) drain(ctx context.Context) {
	s.stopCarrying(ctx)
	s.tasks.Wait()
}

// finish settles a job by its handler's result, unless the handler has settled it.
func (s *jobSlots) finish(ctx context.Context, job *Job, failure error) {
	interrupted := errors.Is(failure, errWorkStopped)
	if own := job.verdict.Load(); own != nil {
		if own.err == nil {
			s.release(job)
			return
		}
		// A plain nack would retry a dead letter, or use up a delivery of a postponed job. A failed
		// Ack is not repeated, because the handler may have undone its work.
		blamesStop := interrupted && own.result.Verdict == JobNacked
		if own.result.Verdict != JobAcked && !blamesStop && !errors.Is(own.err, ErrInvalid) {
			s.report(ctx, job, "nack", nackOptions(own.result))
			return
		}
		failure = cmp.Or(failure, own.err) // an ack now would drop the outputs of a failed Ack
	}
	if interrupted && !s.source.atMostOnce.Load() {
		job.logger().Warn("the stop interrupted a job; it will be delivered again")
		s.report(ctx, job, "nack", settleOptions{Count: new(false)})
		return
	}
	if failure != nil {
		job.logger().Warn("job failed", "reason", failure.Error())
		s.report(ctx, job, "nack", failureOptions(failure))
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.acks = append(s.acks, job)
	s.flushAcks(ctx)
	trySend(s.changed, struct{}{})
}

func (s *jobSlots) stopCarrying(ctx context.Context) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.carrying = false
	s.flushAcks(ctx)
}

// flushAcks requires s.mu.
func (s *jobSlots) flushAcks(ctx context.Context) {
	if len(s.acks) == 0 || s.carrying || s.acking {
		return
	}
	s.acking = true
	jobs := s.takeAcks(maxReceipts)
	s.tasks.Go(func() {
		lost, err := s.source.settle(context.WithoutCancel(ctx), "ack", jobs, settleOptions{})
		s.acked(ctx, jobs, lost, err)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.acking = false
		s.flushAcks(ctx)
	})
}

// acked takes the outcome of a request with acks. After a failure it repeats each of them alone, so
// that one partition holds up no other.
func (s *jobSlots) acked(ctx context.Context, jobs, lost []*Job, err error) {
	if err != nil {
		for _, job := range jobs {
			s.tasks.Go(func() { s.report(ctx, job, "ack", settleOptions{}) })
		}
		return
	}
	for _, job := range lost {
		warnUnsettled(job, ErrLeaseLost)
	}
	s.release(jobs...)
}

// report sends a result, through any outage unless the worker is stopping.
func (s *jobSlots) report(ctx context.Context, job *Job, verb string, o settleOptions) {
	defer s.release(job)
	var retries backoff
	for giveUpAt := (time.Time{}); ; {
		if ctx.Err() == nil || giveUpAt.IsZero() {
			giveUpAt = time.Now().Add(job.c.cfg.RequestTimeout)
		}
		lost, err := s.source.settle(context.WithoutCancel(ctx), verb, []*Job{job}, o)
		if len(lost) > 0 {
			err = ErrLeaseLost
		}
		if err == nil {
			return
		}
		mayPass := errors.Is(err, ErrUnavailable) || isFromProxy(err)
		outOfTime := ctx.Err() != nil && time.Now().After(giveUpAt)
		if !mayPass || outOfTime || retries.wait(job.c.tasks.ctx, err) != nil {
			warnUnsettled(job, err)
			return
		}
	}
}

func warnUnsettled(job *Job, err error) {
	job.logger().Warn("failed to settle a job; it may run again", "error", err)
}

func (s *jobSlots) release(jobs ...*Job) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, job := range jobs {
		delete(s.held, job)
	}
	trySend(s.changed, struct{}{})
}
