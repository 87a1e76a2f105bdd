package queues

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// A caller waits for the end of a job at the broker that it has contacted (Q12):
//
//  1. That broker reads the job at its leader. If it is unfinished, the read leaves a watch there
//     (job_watches.go). No call stays open for it.
//  2. When the ledger reports that the job may have ended, the leader drops the watch and wakes the caller.
//  3. The caller reads the job again. It also does so when the partition's leader changes, and for the last
//     time when its wait ends.
//
// A response always comes from a read that leaves no watch, and that waits for a quorum.
// A wake-up is only a hint: a needless one costs a read, and a lost one delays the response until the wait ends.
//
// Waiting callers share the connections between brokers, and their processors, with the workers. However many
// of them are due at once, a broker therefore has only a few calls in flight for them, and the callers queue.
//
// A long poll at the leader would need no second call. But it would hold a stream between the brokers for
// each caller, and could not be ended early by the caller's broker.

const (
	// manyWaiters is the number of callers from which a broker batches their reads.
	manyWaiters = 256
	// readLinger is how long such a read waits for others.
	readLinger = 100 * time.Millisecond
	// maxBatchReads is the size of a batch of them.
	maxBatchReads = 128
	// maxSingleReads is the size of the pool queue_job_wait_reads.
	maxSingleReads = 16
)

// readBatcher batches reads by their leader.
type readBatcher = batcher[topology.Ordinal, jobRequest, *jobResult]

// jobWaiters holds the callers that wait at this broker. It is safe for concurrent use.
type jobWaiters struct {
	pool *fair.Pool

	mu     sync.Mutex
	lastID uint64 // starts at random, because watches outlast a restart of this broker; it may wrap
	byID   map[uint64]*jobWaiter
}

type jobWaiter struct {
	id    uint64
	share fair.Lease
	woken chan struct{}
}

func newJobWaiters(pool *fair.Pool) *jobWaiters {
	return &jobWaiters{pool: pool, lastID: rand.Uint64(), byID: map[uint64]*jobWaiter{}}
}

// join returns nil if the principal has used up its share. Otherwise the caller must leave.
func (ws *jobWaiters) join(principal string) *jobWaiter {
	w := &jobWaiter{share: ws.pool.Lease(principal), woken: make(chan struct{}, 1)}
	if w.share.Grow(1) != nil {
		return nil
	}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.lastID++
	w.id = ws.lastID
	ws.byID[w.id] = w
	return w
}

func (ws *jobWaiters) leave(w *jobWaiter) {
	w.share.Release()
	ws.mu.Lock()
	defer ws.mu.Unlock()
	delete(ws.byID, w.id)
}

func (ws *jobWaiters) handleWake(_ context.Context, ids []uint64) (call.None, error) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for _, id := range ids {
		if w := ws.byID[id]; w != nil {
			wait.Signal(w.woken)
		}
	}
	return call.None{}, nil
}

// await returns a job once it has finished, or when the wait ends. It returns at once if either broker has
// no capacity for the wait, or the leader ignores watches.
func (j *Jobs) await(ctx context.Context, c core.Caller, r *core.JobRequest) (topology.Job, error) {
	cfg := &j.peers.cfg
	watch := watchRequest{Broker: cfg.Self}
	deadline := time.Now()
	w := j.waiters.join(c.Principal)
	if w != nil {
		defer j.waiters.leave(w)
		watch.Waiter = w.id
		deadline = deadline.Add(min(r.Wait, cfg.Reads.Limits.Wait))
	}

	for {
		watch.For = time.Until(deadline)
		if isClosed(c.Draining) {
			watch.For = 0
		}
		request := jobRequest{Listed: true, Watch: new(watch)}
		t, result, err := j.readAwaited(ctx, r, request)
		if err != nil {
			return topology.Job{}, err
		}
		if result.WatchedBy == nil {
			return j.interpret(ctx, t, r.ID.Partition, &request, result, &r.Encoding)
		}

		parked, cancel := context.WithDeadline(ctx, deadline)
		j.park(parked, w, c.Draining, t.PartitionToken(r.ID.Partition), *result.WatchedBy)
		cancel()
		if err := ctx.Err(); err != nil {
			return topology.Job{}, err
		}
	}
}

// readAwaited is like ask. A batched read also spares the queue's coordinator, because a ledger has a queue
// only while that reads its topic.
func (j *Jobs) readAwaited(ctx context.Context, r *core.JobRequest, request jobRequest) (*topology.Topic, *jobResult, error) {
	if j.waiters.pool.Used() < manyWaiters {
		return j.ask(ctx, call.Read, r.Queue, r.ID, request)
	}
	t, result := j.readInBatch(ctx, r, request)
	if result != nil && result.Rejected == "" {
		return t, result, nil
	}

	// Only a read of its own waits for an election, and finds the precise error.
	principal := core.CallerFrom(ctx).Principal
	if err := j.singleReads.Wait(ctx, principal, 1, call.Timeout+leaderWait); err != nil {
		return nil, nil, err
	}
	defer j.singleReads.Release(principal, 1)
	return j.ask(ctx, call.Read, r.Queue, r.ID, request)
}

// readInBatch returns no result after any failure.
func (j *Jobs) readInBatch(ctx context.Context, r *core.JobRequest, request jobRequest) (*topology.Topic, *jobResult) {
	cfg := &j.peers.cfg
	t, exists := cfg.Topics.Lookup(r.ID.Topic)
	if !exists || int(r.ID.Partition) >= t.Partitions {
		return nil, nil
	}
	leader, err := cfg.Cluster.Leader(t.PartitionToken(r.ID.Partition))
	if err != nil {
		return nil, nil
	}
	request.address(ctx, r.Queue, &t, r.ID)
	read := j.reads.add(leader, request, 1)
	result, _ := read()
	return &t, result
}

func (j *Jobs) sendReads(ctx context.Context, leader topology.Ordinal, requests []jobRequest) ([]*jobResult, error) {
	ctx, cancel := context.WithTimeout(ctx, batchTimeout)
	defer cancel()
	results, err := j.awaited.At(ctx, leader, requests)
	if err == nil && len(results) != len(requests) {
		return nil, fmt.Errorf("broker %d returned %d results for %d reads", leader, len(results), len(requests))
	}
	return results, err
}

// park returns when w is woken, when leader no longer leads the partition, or when draining or ctx ends.
func (j *Jobs) park(ctx context.Context, w *jobWaiter, draining <-chan struct{}, partition token.Token, leader topology.Ordinal) {
	cluster := j.peers.cfg.Cluster
	for {
		changed := cluster.Changed()
		current, err := cluster.Leader(partition)
		if err != nil || current != leader {
			return
		}
		select {
		case <-changed:
		case <-w.woken:
			return
		case <-draining:
			return
		case <-ctx.Done():
			return
		}
	}
}
