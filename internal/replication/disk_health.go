package replication

import (
	"context"
	"errors"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

const (
	// writableAfter is how long a disk must go without a failed write to count as writable (O19). A
	// replica that lacks records retries more often, so its own catch-up probes the disk.
	writableAfter = maxFailurePause + 2*time.Second
	// handoverTimeouts is for how many failure timeouts writes wait for a full leader's successor.
	handoverTimeouts = 3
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

func (s *watchedStore) Commit(batches []*data.Append) {
	s.Storage.Commit(batches)
	s.spendAllowance(batches)
	for _, a := range batches {
		_ = s.observe(a.Err)
	}
}

func (s *watchedStore) FillFrom(log topology.LogID, batches [][]byte, source topology.Compaction, reserved bool) error {
	return s.observe(s.Storage.FillFrom(log, batches, source, reserved))
}

func (s *watchedStore) Truncate(log topology.LogID, end topology.Offset) error {
	return s.observe(s.Storage.Truncate(log, end))
}

// WriteFailure returns the latest error of an unwritable disk (O19), and when its writes began to
// fail. The error is nil while the disk is writable.
func (r *Runner) WriteFailure() (since time.Time, err error) {
	failure := r.watched.failing()
	if failure == nil {
		return time.Time{}, nil
	}
	return time.Now().Add(-r.cfg.Now().Sub(failure.since)), failure.err
}

// watchDisk reports a full disk to the Core (P5), and an unwritable one to ownership (O19).
func (r *Runner) watchDisk(ctx context.Context) {
	var reported SpaceChanged
	writable := true
	var warned time.Time
	for ok := true; ok; ok = wait.Sleep(ctx, r.core.cfg.FailureTimeout/4) {
		space := r.measureSpace()
		if space != reported {
			reported = space
			r.step(space)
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
