package kafka

import (
	"context"
	"errors"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	leaderWait    = time.Second // per request
	leaderRecheck = 20 * time.Millisecond
)

// awaitLeader repeats lookup until deadline while its partition is unavailable. Consumers validate
// their offsets at a new leader, whose lease (P8) starts sooner than they would retry.
func awaitLeader[T any](ctx context.Context, deadline time.Time, lookup func() (T, error)) (T, error) {
	for {
		result, err := lookup()
		if !errors.Is(err, topology.ErrUnavailable) || !time.Now().Before(deadline) || !wait.Sleep(ctx, leaderRecheck) {
			return result, err
		}
	}
}
