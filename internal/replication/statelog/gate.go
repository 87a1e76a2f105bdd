package statelog

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

// A Gate delays a broker's decisions to commit transactions, so that a backup can find a moment at
// which none is partly applied (A12). The zero Gate and a nil one are open.
type Gate struct {
	opens atomic.Pointer[<-chan struct{}]
}

// CloseUntil closes g until opens is closed. It replaces an earlier call.
func (g *Gate) CloseUntil(opens <-chan struct{}) { g.opens.Store(&opens) }

// Closed returns nil if g is open, and otherwise a channel that is closed when it opens.
func (g *Gate) Closed() <-chan struct{} {
	if g == nil || g.opens.Load() == nil {
		return nil
	}
	opens := *g.opens.Load()
	select {
	case <-opens:
		return nil
	default:
		return opens
	}
}

var errGateClosed = fmt.Errorf("%w: a backup is delaying commits", topology.ErrUnavailable)

// Decide is Request for a request that may commit a transaction. It waits while Config.Gate is closed.
// It tests the gate under the shard's lock, so a later Drain sees every request that passed.
func Decide[M Machine, T any](ctx context.Context, s *Shard[M], received time.Time, submit func(M, journal.Reply[T])) (zero T, _ error) {
	for {
		var opens <-chan struct{}
		result, err := Request(ctx, s, received, func(m M, reply journal.Reply[T]) {
			if opens = s.cfg.Gate.Closed(); opens != nil {
				reply(zero, errGateClosed)
			} else {
				submit(m, reply)
			}
		})
		if !errors.Is(err, errGateClosed) {
			return result, err
		}
		select {
		case <-opens:
		case <-ctx.Done():
			return zero, err
		}
	}
}

// drainInterval is short, because commits wait during a Drain.
const drainInterval = time.Millisecond

// Drain returns once each machine that this broker leads has been idle.
func (d *Driver[M]) Drain(ctx context.Context, idle func(M) bool) error {
	for _, s := range d.shards {
		for done := !s.IsLeader(); !done; {
			if err := s.With(ctx, func(m M) { done = idle(m) }); err != nil {
				return err
			}
			if !done && !wait.Sleep(ctx, drainInterval) {
				return fmt.Errorf("%s is still being applied", s.spec.Name)
			}
		}
	}
	return nil
}
