package txnlog

import (
	"context"
	"fmt"
	"sync"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// jobs owns the goroutines that load and save state. They outlive the requests that start them, so
// that an impatient client cannot keep a log from loading.
type jobs struct {
	ctx      context.Context
	cancel   context.CancelFunc
	failures wait.Streak

	mu      sync.Mutex // orders running.Go before running.Wait
	running sync.WaitGroup
}

func (j *jobs) stop() {
	j.mu.Lock()
	j.cancel()
	j.mu.Unlock()
	j.running.Wait()
}

// job is a load or a checkpoint. A log runs one at a time.
type job struct {
	done chan struct{}
	err  error // set before done closes
}

// startJob starts run unless l has a running job, and returns the one that runs. l.mu must be held.
func (s *Service) startJob(l *ledLog, run func(context.Context, *ledLog) error) *job {
	if l.job != nil {
		return l.job
	}
	j := &job{done: make(chan struct{})}
	s.jobs.mu.Lock()
	defer s.jobs.mu.Unlock()
	if s.jobs.ctx.Err() != nil {
		j.err = topology.ErrShuttingDown
		close(j.done)
		return j
	}
	l.job = j
	s.jobs.running.Go(func() {
		if j.err = run(s.jobs.ctx, l); j.err != nil && s.isCurrent(l) {
			s.cfg.Logger.WithLevel(s.jobs.failures.Fail()).Err(j.err).Stringer("log", l.id).Msg("cannot load or save transaction state")
		}
		l.mu.Lock()
		l.job = nil
		l.mu.Unlock()
		close(j.done)
	})
	return j
}

// wait returns nil if j is nil or succeeds in time. Every failure is transient.
func (j *job) wait(ctx context.Context) error {
	if j == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	cause := "it is still loading"
	select {
	case <-j.done:
		if j.err == nil {
			return nil
		}
		cause = j.err.Error() // not wrapped: an unknown outcome is not that of the caller's write
	case <-ctx.Done():
	}
	return fmt.Errorf("%w: the partition's transaction state is not ready: %s", topology.ErrUnavailable, cause)
}
