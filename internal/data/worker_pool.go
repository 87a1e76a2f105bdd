package data

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// A flush of at most smallFlushBytes that takes longer than slowFlush is limited by the latency of
	// the disk, not by its bandwidth. More syncs at once then shorten it without delaying the journal.
	smallFlushBytes  = 8 << 20
	slowFlush        = 100 * time.Millisecond
	slowFlushWorkers = 64
)

// workerPool runs the parts of a commit, or the syncs of a checkpoint. Fills and truncations wait for
// the latter, and so does the leader change that needs them.
type workerPool struct {
	workers     int // at the start
	slowWorkers int // after slowFlush, if that is more
}

// run calls job for each index below n, and waits for all calls.
func (p workerPool) run(n int, job func(i int)) {
	var next atomic.Int64
	drained := make(chan struct{})
	signalDrained := sync.OnceFunc(func() { close(drained) })
	work := func() {
		for i := next.Add(1) - 1; i < int64(n); i = next.Add(1) - 1 {
			job(int(i))
		}
		signalDrained()
	}

	var running sync.WaitGroup
	defer running.Wait()
	for range min(n, p.workers) {
		running.Go(work)
	}
	extra := min(n, p.slowWorkers) - p.workers
	if extra <= 0 {
		return
	}
	select {
	case <-drained:
	case <-time.After(slowFlush):
		for range extra {
			running.Go(work)
		}
	}
}
