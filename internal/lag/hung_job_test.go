package lag

import (
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// run adds a job that has been running for the given time.
func (o *QueueSample) run(d time.Duration) {
	o.Backlog++
	o.Runnable++
	o.Leased++
	o.OldestSeconds = d.Seconds()
	o.OldestLease = &topology.OldestLease{Offset: 17, Worker: "host:7", Seconds: d.Seconds()}
}

// succeed makes a partition acknowledge short jobs all the time.
func (o *QueueSample) succeed(running time.Duration) {
	o.Acked = 1 + int64(running.Seconds())
	o.LongestRunSeconds = 2
}

// In each case, one job runs from the first sample on. The queue is OK until the limit.
func TestHungJobs(t *testing.T) {
	const hour = 3600
	for name, c := range map[string]struct {
		set    func(running time.Duration, a, b *QueueSample)
		limit  time.Duration
		status Status
		cause  string
	}{
		"other jobs succeed": {func(running time.Duration, _, b *QueueSample) {
			b.succeed(running)
			b.Backlog = 3
		}, 10 * time.Minute, Warn, "job t:0:17 has been running for 10m10s at worker host:7, but others took at most 2s"},
		"its key waits": {func(running time.Duration, a, _ *QueueSample) {
			a.succeed(running)
			a.Backlog++
			a.OldestLease.BlocksKey = true
		}, 10 * time.Minute, Stall, "later jobs of its key wait for it"},
		"it has the only slot": {func(_ time.Duration, a, b *QueueSample) {
			a.succeed(0)
			a.Backlog, a.Runnable = 10, 10
			a.LastReceive, b.LastReceive = time.Time{}, time.Time{}
		}, 10 * time.Minute, Stall, "no other job succeeds, while 9 wait"},
		"it has a partition's only lease": {func(running time.Duration, a, b *QueueSample) {
			a.Backlog, a.Limit = 50, "maxLeased"
			b.succeed(running)
		}, 10 * time.Minute, Warn, "job t:0:17"},
		"the queue is otherwise idle": {func(_ time.Duration, a, _ *QueueSample) {
			a.succeed(0)
		}, 10 * time.Minute, Warn, "job t:0:17"},
		"short and long jobs": {func(running time.Duration, a, b *QueueSample) {
			a.succeed(running)
			b.Acked, b.LongestRunSeconds = 1, hour/2
		}, 2 * time.Hour, Warn, "others took at most 30m0s"},
		"long jobs at maxLeased": {func(_ time.Duration, a, _ *QueueSample) {
			a.Acked, a.LongestRunSeconds = 1, hour
			a.Backlog, a.Limit = 10, "maxLeased"
		}, 4 * time.Hour, Stall, "while 9 wait"},
		"no job has finished yet": {func(_ time.Duration, a, b *QueueSample) {
			a.Backlog, a.Runnable = 10, 10
			a.LastReceive, b.LastReceive = time.Time{}, time.Time{}
		}, 4 * time.Hour, Stall, "for 4h0m10s at worker host:7; no other job succeeds"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, Config{})
			var running time.Duration
			sample := func(_ int64, a, b *QueueSample) {
				a.run(running)
				c.set(running, a, b)
				running += 10 * time.Second
			}
			for running <= c.limit {
				w.sampleQueue(1, sample)
				w.expect(OK, "the job has run for less than "+running.String())
			}
			w.sampleQueue(1, sample)
			if g := w.expect(c.status, "the job is hung"); !strings.Contains(g.Cause, c.cause) {
				t.Errorf("cause %q, want %q", g.Cause, c.cause)
			}
		})
	}
}
