//go:build integration

package queues_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/queues"
	"github.com/skeinmq/skein/internal/replication/statelog"
)

// slowLink carries a hundred calls a second, in order. As on a busy machine, a call takes its turn even if its
// caller has given up.
type slowLink struct {
	call.Transport
	mu     sync.Mutex
	freeAt time.Time
}

// occupy returns the time until the link is free again.
func (l *slowLink) occupy(d time.Duration) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.freeAt = wait.Later(l.freeAt, time.Now()).Add(d)
	return time.Until(l.freeAt)
}

func (l *slowLink) Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error) {
	if !wait.Sleep(ctx, l.occupy(10*time.Millisecond)) {
		return nil, topology.ErrOutcomeUnknown
	}
	return l.Transport.Call(ctx, to, name, body)
}

// The link is too slow for a call for each worker or caller. A pause fails the batches of both.
func TestOverloadEndsWithItsCause(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		const partitions, workers, callers = 3, 100, 600
		f := fixture{nodetest.StartCluster(t, 3).Broker(0), t}
		f.Create("jobs", partitions)
		f.change(core.QueueChange{AddTopics: []string{"jobs"}, Settings: []byte(`{"lease":"1h"}`)})
		var jobs []job
		for p := range partitions {
			f.add(p, "a")
			jobs = append(jobs, f.receive("a")...)
		}
		link := new(slowLink)
		synctest.Wait() // the service is idle
		f.Core.Queues.(*queues.Service).WrapTransport(f.Core.Jobs.(*queues.Jobs), func(next call.Transport) call.Transport {
			link.Transport = next
			return link
		})

		ctx, stop := context.WithCancel(t.Context())
		var clients sync.WaitGroup
		var extensions, waits, failedExtensions atomic.Int64
		for i := range workers {
			clients.Go(func() {
				for next := time.Now().Add(time.Duration(i) * time.Second / workers); wait.Sleep(ctx, time.Until(next)); {
					next = time.Now().Add(time.Second)
					if f.settle(core.Settlement{Verdict: core.VerdictExtend}, jobs...) != nil {
						failedExtensions.Add(1)
					} else {
						extensions.Add(1)
					}
				}
			})
		}
		for i := range callers { // all of their waits end together
			r := core.JobRequest{Queue: "q", Wait: 3 * time.Second}
			r.ID = topology.JobID{Topic: "jobs", Partition: topology.Partition(i % partitions)}
			r.Encoding.New = func(*core.Buffer) core.Encoder { return collector{new([]job)} }
			clients.Go(func() {
				for wait.Sleep(ctx, time.Second) {
					if _, err := f.Core.Jobs.Job(ctx, core.Caller{}, r); err == nil {
						waits.Add(1)
					}
				}
			})
		}

		time.Sleep(3 * time.Second)
		time.Sleep(link.occupy(3*time.Second) + 2*time.Second)
		extensions.Store(0)
		waits.Store(0)
		const seconds = 8
		time.Sleep(seconds * time.Second)
		if got := extensions.Load(); got < workers*(seconds-1) || failedExtensions.Load() > 0 {
			t.Errorf("%d workers made %d extensions in %d s, and %d failed", workers, got, seconds, failedExtensions.Load())
		}
		if got := waits.Load(); got < callers {
			t.Errorf("%d callers got %d responses in %d s", callers, got, seconds)
		}
		stop()
		clients.Wait()
	})
}

func TestStalledPartitionFailsOnlyItsOwnExtensions(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		f := fixture{nodetest.StartCluster(t, 1).Broker(0), t}
		f.Create("jobs", 2)
		held := &heldAppender{holding: make(chan struct{}), released: make(chan struct{}), began: make(chan topology.LogID, 100)}
		synctest.Wait() // the service is idle
		f.Core.Queues.(*queues.Service).WrapAppender(func(a statelog.Appender) statelog.Appender {
			held.Appender = a
			return held
		})
		f.change(core.QueueChange{AddTopics: []string{"jobs"}, Settings: []byte(`{"lease":"1h"}`)})
		extend := core.Settlement{Verdict: core.VerdictExtend}
		f.add(0, "a", "b", "c")
		healthy := f.receive("a", "b", "c")
		f.must(f.settle(core.Settlement{Verdict: core.VerdictAck}, healthy[1]))
		f.must(f.settle(extend, healthy...)) // the next one needs no write
		f.add(1, "d", "e")
		stalled := f.receive("d", "e")

		close(held.holding)
		defer close(held.released)
		stalledErr := make(chan error, 1)
		go func() { stalledErr <- f.settle(extend, stalled...) }()
		r := core.SettleRequest{Queue: "q", Settlement: extend}
		for _, j := range healthy {
			r.Receipts = append(r.Receipts, j.receipt)
		}
		began := time.Now()
		lost, err := f.Core.Queues.Settle(t.Context(), core.Caller{}, r)
		if took := time.Since(began); err != nil || len(lost) != 1 || lost[0] != healthy[1].receipt || took > 2*time.Second {
			t.Errorf("the healthy worker got %v, %v after %s; want only its acknowledged job to be lost", lost, err, took)
		}
		if err := <-stalledErr; !call.Unknown(err) {
			t.Errorf("the stalled worker got %v, want an unknown outcome", err)
		}
	})
}
