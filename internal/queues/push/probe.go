package push

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
)

// prober is the state of a sender while its breaker is tripped.
//
// A run of bad records looks like an outage. Probes therefore prefer records that have not failed, and
// alternate between the last and the first of many ready ones.
type prober struct {
	backoff   wait.Backoff
	fromFront bool
	// allFailed means that the last probe found only records that had failed. A new one is then sent at once.
	allFailed bool
}

// probe waits for the longer of its backoff and any Retry-After, and sends one record.
func (s *sender) probe(ctx context.Context, p *prober) {
	s.mu.Lock()
	tripped := s.breaker.tripped()
	pause := max(time.Until(s.retryAt), s.webhook.hold.remaining())
	s.mu.Unlock()
	if !tripped {
		return
	}
	due := time.Now().Add(p.backoff.NextWithin())
	if !p.allFailed {
		pause = max(pause, time.Until(due))
	}
	wait.Sleep(ctx, pause)
	m := s.leaseProbe(ctx, p, due)
	if m == nil {
		return
	}
	p.fromFront = !p.fromFront
	s.send(ctx, []*message{m})
}

// leaseProbe returns the record that has gone longest without failing, or nil once ctx ends. Before due,
// it returns only one that has never failed.
func (s *sender) leaseProbe(ctx context.Context, p *prober, due time.Time) *message {
	for ctx.Err() == nil {
		messages := s.lease(ctx, core.MaxReceipts)
		if len(messages) == 0 {
			continue
		}
		if !p.fromFront {
			slices.Reverse(messages)
		}
		s.mu.Lock()
		failures := s.breaker.failures
		slices.SortStableFunc(messages, func(a, b *message) int { return cmp.Compare(failures[a.id].at, failures[b.id].at) })
		_, p.allFailed = failures[messages[0].id]
		s.mu.Unlock()
		if early := time.Until(due); p.allFailed && early > 0 {
			s.giveBack(ctx, messages, early)
			continue
		}
		s.giveBack(ctx, messages[1:], 0)
		return messages[0]
	}
	return nil
}
