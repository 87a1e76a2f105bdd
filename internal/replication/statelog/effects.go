package statelog

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

// callTimeout bounds one attempt at the Call of a journal.Effect.
const callTimeout = 8 * time.Second

// maxAttempts bounds the effects that a shard performs at once. An effect gives up its slot between
// attempts, so those with an unavailable target cannot block the others for long.
const maxAttempts = 256

// settle follows every change to the loaded machine: it starts the effects that are ready and
// publishes the machine's size. The caller holds mu.
func (s *Shard[M]) settle() {
	ctx, machine := s.lifetime, s.machine
	for _, e := range (*machine).Journal().Effects() {
		s.effects.Go(func() { s.perform(ctx, machine, e) })
	}
	s.bytes.Store(int64((*machine).Bytes()))
}

// perform repeats an effect until it succeeds or ctx, the lifetime of machine, ends.
func (s *Shard[M]) perform(ctx context.Context, machine *M, e journal.Effect) {
	backoff := wait.Backoff{Min: retryInterval, Max: time.Second}
	warnAt := time.Now().Add(time.Minute)
	for err := s.attempt(ctx, e.Call); err != nil; err = s.attempt(ctx, e.Call) {
		if !wait.Sleep(ctx, backoff.Next(0)) {
			return
		}
		if time.Now().After(warnAt) {
			warnAt = time.Now().Add(10 * time.Minute)
			s.sampled.Warn().Err(err).Stringer("log", s.log).Msg("a coordinator cannot complete a stored decision; retrying")
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.machine == machine {
		s.change(func(M) { e.Done(time.Now()) })
	}
}

func (s *Shard[M]) attempt(ctx context.Context, call any) error {
	select {
	case s.attempts <- struct{}{}:
		defer func() { <-s.attempts }()
	case <-ctx.Done():
		return ctx.Err()
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return s.spec.Perform(ctx, call)
}
