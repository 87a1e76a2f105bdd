package dlq

import (
	"context"
	"sync"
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

// locks holds a lock for each key. The zero value is ready to use.
type locks struct {
	held sync.Map // lockKey to a chan struct{}, which is closed on release
}

// lock gives up after lockTime, or when ctx ends.
func (l *locks) lock(ctx context.Context, key lockKey) (unlock func(), isLocked bool) {
	ctx, cancel := context.WithTimeout(ctx, lockTime)
	defer cancel()
	released := make(chan struct{})
	for {
		other, isHeld := l.held.LoadOrStore(key, released)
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
		l.held.Delete(key)
		close(released)
	}, true
}
