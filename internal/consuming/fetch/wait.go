package fetch

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// WaitFor blocks until log has a record at from, wait elapses, the server drains or this broker is no
// longer a replica of the log. It fails only if ctx ends.
func (rd *Reader) WaitFor(ctx context.Context, log topology.LogID, from topology.Offset, wait time.Duration) error {
	if wait <= 0 || rd.cfg.Logs.Info(log).HighWatermark > from {
		return nil
	}
	wake, stop := rd.logWaiters.watch(log)
	defer stop()
	t := time.NewTimer(wait)
	defer t.Stop()
	for rd.cfg.Logs.Info(log).HighWatermark <= from && rd.cfg.Replicates(log) {
		select {
		case <-wake:
		case <-t.C:
			return nil
		case <-core.CallerFrom(ctx).Draining:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// waiters wakes the readers that wait for new records, by log or by topic.
type waiters[K comparable] struct {
	waiting atomic.Int64 // lets advanced skip the lock when there are no waiters
	mu      sync.Mutex
	byKey   map[K]map[chan struct{}]struct{} // under mu
}

// watch returns a channel that is signaled when key advances, until stop is called.
func (w *waiters[K]) watch(key K) (wake <-chan struct{}, stop func()) {
	c := make(chan struct{}, 1)
	w.waiting.Add(1)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byKey == nil {
		w.byKey = map[K]map[chan struct{}]struct{}{}
	}
	set := w.byKey[key]
	if set == nil {
		set = map[chan struct{}]struct{}{}
		w.byKey[key] = set
	}
	set[c] = struct{}{}
	return c, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if delete(set, c); len(set) == 0 {
			delete(w.byKey, key)
		}
		w.waiting.Add(-1)
	}
}

func (w *waiters[K]) advanced(key K) {
	if w.waiting.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for c := range w.byKey[key] {
		wait.Signal(c)
	}
}

func (w *waiters[K]) wakeAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, set := range w.byKey {
		for c := range set {
			wait.Signal(c)
		}
	}
}

// Advanced wakes the readers of a log whose high watermark or start has moved.
func (rd *Reader) Advanced(log topology.LogID) {
	rd.watches.changed(log)
	rd.logWaiters.advanced(log)
	rd.topicWaiters.advanced(log.Topic)
}

// WakeAll wakes every waiting reader, so that it notices a new route or a deleted topic.
func (rd *Reader) WakeAll() {
	rd.watches.changedAll()
	rd.logWaiters.wakeAll()
	rd.topicWaiters.wakeAll()
}

// WatchTopic returns a channel that is signaled when any partition advances, until stop is called.
func (rd *Reader) WatchTopic(topic uuid.UUID) (wake <-chan struct{}, stop func()) {
	return rd.topicWaiters.watch(topic)
}

// Waiting returns the number of calls blocked in WaitFor, and of the logs that they wait for.
func (rd *Reader) Waiting() (calls int64, logs int) {
	rd.logWaiters.mu.Lock()
	defer rd.logWaiters.mu.Unlock()
	return rd.logWaiters.waiting.Load(), len(rd.logWaiters.byKey)
}
