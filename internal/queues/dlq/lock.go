package dlq

import (
	"context"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// lockTime is how long a call waits for another batch. It then returns without progress, which leaves a
// call that gets the lock the time for its own batch.
const lockTime = time.Second

// lockKey names the letters of one queue in one partition.
type lockKey struct {
	topic     uuid.UUID
	partition topology.Partition
	queue     string
}

// lock gives up after lockTime, or when ctx ends.
func (l *leader) lock(ctx context.Context, key lockKey) (unlock func(), isLocked bool) {
	ctx, cancel := context.WithTimeout(ctx, lockTime)
	defer cancel()
	released := make(chan struct{})
	for {
		other, isHeld := l.resolving.LoadOrStore(key, released)
		if !isHeld {
			break
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, false
		}
	}
	return func() {
		l.resolving.Delete(key)
		close(released)
	}, true
}
