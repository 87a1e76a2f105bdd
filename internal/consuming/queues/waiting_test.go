package queues

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// idleLeader is a peer that keeps every call until its caller gives up.
type idleLeader struct{ calls atomic.Int32 }

func (l *idleLeader) Call(ctx context.Context, _ topology.Ordinal, _ string, _ []byte) ([]byte, error) {
	l.calls.Add(1)
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestLinesBeyondTheirShareOfCallsPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, excess = 100, 50
		var leader idleLeader
		s := new(Service)
		s.lines.calls = fair.NewPool("queue_waits", limit)
		s.await = call.New(call.NewSet(0, &leader), "queues/await", s.handleAwait).WithTimeout(awaitTime)
		var polls atomic.Int32
		startLine := func(principal string) {
			go func() {
				if n, err := s.awaitRecords(t.Context(), lineKey{leader: 1}, principal, 1); err == nil {
					polls.Add(int32(n))
				}
			}()
			synctest.Wait()
		}
		for range limit + excess {
			startLine("greedy")
		}
		startLine("modest")
		if got := leader.calls.Load(); got != limit+1 {
			t.Errorf("the leader has %d calls, want %d and one of the other principal", got, limit)
		}
		time.Sleep(pollInterval)
		synctest.Wait()
		if got := polls.Load(); got != excess {
			t.Errorf("%d lines woke a receiver to poll, want %d", got, excess)
		}
	})
}
