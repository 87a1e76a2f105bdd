package replication

import (
	"context"
	"errors"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/wait"
)

const (
	// writableAfter is how long a disk must go without a failed write to count as writable (O19). A
	// replica that lacks records retries more often, so its own catch-up probes the disk.
	writableAfter = blockedMost + 2*time.Second
	// handOverWait is for how many failure timeouts writes wait for a full leader's successor.
	handOverWait = 3
	// warnEvery is the interval between warnings about a lasting condition.
	warnEvery = 30 * time.Second
)

// watchedStore records the writes that the disk rejects, for lack of space or with an I/O error.
type watchedStore struct {
	Storage
	now     func() time.Time
	failure atomic.Pointer[writeFailure] // the latest
}

type writeFailure struct {
	err       error
	since, at time.Time // of the first and the latest failure in a series
}

// failing returns the latest failure, or nil if the disk counts as writable.
func (s *watchedStore) failing() *writeFailure {
	if f := s.failure.Load(); f != nil && s.now().Sub(f.at) < writableAfter {
		return f
	}
	return nil
}

func (s *watchedStore) observe(err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, topology.ErrDiskFull) || errors.As(err, new(syscall.Errno)) {
		now := s.now()
		f := &writeFailure{err: err, since: now, at: now}
		if earlier := s.failing(); earlier != nil {
			f.since = earlier.since
		}
		s.failure.Store(f)
	}
	return err
}

func (s *watchedStore) Admit(n int64) error { return s.observe(s.Storage.Admit(n)) }

func (s *watchedStore) Checkpoint() error { return s.observe(s.Storage.Checkpoint()) }

func (s *watchedStore) Commit(round []*data.Append) {
	s.Storage.Commit(round)
	for _, a := range round {
		_ = s.observe(a.Err)
	}
}

func (s *watchedStore) FillFrom(log topology.LogID, batches [][]byte, source topology.Compaction, reserved bool) error {
	return s.observe(s.Storage.FillFrom(log, batches, source, reserved))
}

func (s *watchedStore) Truncate(log topology.LogID, end topology.Offset) error {
	return s.observe(s.Storage.Truncate(log, end))
}

// watchDisk tells the Core whether the disk is full (P5), and ownership whether it is writable (O19).
func (r *Runner) watchDisk(ctx context.Context) {
	full, writable := false, true
	var warned time.Time
	for ok := true; ok; ok = wait.Sleep(ctx, r.core.cfg.FailureTimeout/4) {
		if now := r.cfg.Store.Admit(1) != nil; now != full {
			full = now
			r.step(RoomChanged{Full: full})
		}
		failure := r.watched.failing()
		if failure != nil && (writable || time.Since(warned) >= warnEvery) {
			warned = time.Now()
			r.log.Warn().Err(failure.err).Msg("disk is not writable; this broker cannot store new records or catch up")
		}
		if now := failure == nil; now != writable {
			if writable = now; writable {
				r.log.Info().Msg("disk is writable again")
			}
			r.owner.do(func(context.Context) { r.cfg.Owner.Writable(now) })
		}
	}
}

// awaitHandOver holds back records that the local disk has no space for while a follower is about
// to take over (O19). It reports whether gen has ended, so that they can go to the next leader.
func (r *Runner) awaitHandOver(ctx context.Context, gen topology.GenerationID) bool {
	for {
		failure := r.watched.failing()
		r.mu.Lock()
		g := r.core.gens[gen]
		ended := g == nil || g.sealed
		expected := !ended && failure != nil && r.core.followersHaveSpace(g) &&
			r.cfg.Now().Sub(later(failure.since, g.opened)) < handOverWait*r.core.cfg.FailureTimeout
		r.mu.Unlock()
		if !expected || !wait.Sleep(ctx, 10*roomPause) {
			return ended
		}
	}
}

// watchRepair warns while records are missing and repair fetches none of them (P6).
func (r *Runner) watchRepair(ctx context.Context) {
	var before int64
	for wait.Sleep(ctx, warnEvery) {
		r.repairing.mu.Lock()
		missing := r.repairing.missing
		r.repairing.mu.Unlock()
		if before > 0 && missing >= before {
			r.log.Warn().Int64("missing", missing).Msg("replica cannot catch up: repair is making no progress")
		}
		before = missing
	}
}

// followersHaveSpace reports whether the live followers of g with free space form a majority.
func (c *Core) followersHaveSpace(g *gen) bool {
	able := 0
	for _, f := range g.followers {
		if !f.full && c.now.Sub(later(f.answered, g.opened)) <= c.cfg.Lease {
			able++
		}
	}
	return able >= topology.Majority(len(g.followers)+1)
}
