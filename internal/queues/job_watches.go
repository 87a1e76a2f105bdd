package queues

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// This file is the leader's side of waiting for a job. job_wait.go describes the mechanism.

const (
	// maxJobWatches is the size of the pool queue_job_watches. A watch takes about 400 bytes.
	maxJobWatches = 100_000
	// maxAwaitedReads is how many reads for waiting callers run at once in a partition. A purge wakes
	// thousands, which would otherwise take all memory for reads.
	maxAwaitedReads = 32
	// maxAwaitedRecordBytes is the largest record in the result of a wait.
	maxAwaitedRecordBytes = 8 << 10
)

// watchRequest asks a leader to wake a caller at another broker, or at itself, when a job may have ended.
type watchRequest struct {
	Broker topology.Ordinal `json:"broker"`
	Waiter uint64           `json:"waiter"`
	For    time.Duration    `json:"for"` // not positive for the last read of a wait, which leaves no watch
}

// jobWatch ends when its caller is woken, or expires. Removing it from jobWatches must release its share.
type jobWatch struct {
	watchRequest
	queue  string
	offset topology.Offset
	share  fair.Lease
	expiry *time.Timer
}

// jobWatches holds the watches of one partition. It is safe for concurrent use, also under the ledger's lock.
type jobWatches struct {
	waker *waker
	reads chan struct{} // semaphore

	mu      sync.Mutex
	byQueue map[string]*queueWatches // none is empty
}

type queueWatches struct {
	byOffset   map[topology.Offset]map[*jobWatch]struct{} // none is empty
	runsLatest bool
}

func newJobWatches(wk *waker) *jobWatches {
	return &jobWatches{waker: wk, reads: make(chan struct{}, maxAwaitedReads), byQueue: map[string]*queueWatches{}}
}

// handleAwaitedJob is handleJob for any request. It leaves the watch before it reads the job's state, so
// that no ending can fall between the two.
func (j *Jobs) handleAwaitedJob(ctx context.Context, reader *jobReader, r jobRequest) (jobResult, error) {
	reader.cursor.readsOneJob = true
	if r.Watch == nil {
		return j.handleJob(ctx, reader, r)
	}
	watches := reader.pt.watches
	watch := watches.add(&r, reader.definition.RunsLatest())
	if watch != nil && reader.isKnownUnfinished(ctx, r.Offset) {
		// The caller responds only after another read, which also checks the id's timestamp.
		return jobResult{WatchedBy: new(j.peers.cfg.Self)}, nil
	}

	result, err := j.readInTurn(ctx, reader, r)
	isUnfinished := err == nil && result.Rejected == "" && !result.Job.Entry.State.IsFinished()
	switch {
	case watch == nil:
	case isUnfinished:
		result.WatchedBy = new(j.peers.cfg.Self)
		result.Job.Record = nil
	default:
		watches.cancel(watch)
	}
	if result.Job.Record.bytes() > maxAwaitedRecordBytes {
		result.Job.Record = nil
	}
	return result, err
}

// readInTurn is handleJob within the limit of maxAwaitedReads.
func (j *Jobs) readInTurn(ctx context.Context, reader *jobReader, r jobRequest) (jobResult, error) {
	reads := reader.pt.watches.reads
	select {
	case reads <- struct{}{}:
		defer func() { <-reads }()
		return j.handleJob(ctx, reader, r)
	case <-ctx.Done():
		return jobResult{}, fmt.Errorf("%w: other waiting callers are reading the partition", topology.ErrUnavailable)
	}
}

// handleAwaitedJobs runs a batch of reads. The result of one that fails is nil.
func (j *Jobs) handleAwaitedJobs(ctx context.Context, requests []jobRequest) ([]*jobResult, error) {
	results := make([]*jobResult, len(requests))
	var reads sync.WaitGroup
	for i, r := range requests {
		reads.Go(func() {
			result, err := j.job.At(ctx, j.peers.cfg.Self, r)
			if err == nil {
				results[i] = &result
			}
		})
	}
	reads.Wait()
	return results, nil
}

// add returns nil if r needs no watch, or its principal has used up its share.
func (ws *jobWatches) add(r *jobRequest, runsLatest bool) *jobWatch {
	if r.Watch.For <= 0 {
		return nil
	}
	w := &jobWatch{watchRequest: *r.Watch, queue: r.Queue, offset: r.Offset, share: ws.waker.watches.Lease(r.Principal)}
	if w.share.Grow(1) != nil {
		return nil
	}

	ws.mu.Lock()
	defer ws.mu.Unlock()
	q := ws.byQueue[w.queue]
	if q == nil {
		q = &queueWatches{byOffset: map[topology.Offset]map[*jobWatch]struct{}{}}
		ws.byQueue[w.queue] = q
	}
	q.runsLatest = runsLatest
	if q.byOffset[w.offset] == nil {
		q.byOffset[w.offset] = map[*jobWatch]struct{}{}
	}
	q.byOffset[w.offset][w] = struct{}{}
	w.expiry = time.AfterFunc(w.For, func() { ws.cancel(w) })
	return w
}

// cancel ends a watch without waking its caller, unless it has ended already.
func (ws *jobWatches) cancel(w *jobWatch) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	q := ws.byQueue[w.queue]
	if q == nil {
		return
	}
	if _, exists := q.byOffset[w.offset][w]; exists {
		ws.remove(q, w)
		w.share.Release()
	}
}

// remove requires ws.mu.
func (ws *jobWatches) remove(q *queueWatches, w *jobWatch) {
	w.expiry.Stop()
	delete(q.byOffset[w.offset], w)
	if len(q.byOffset[w.offset]) == 0 {
		delete(q.byOffset, w.offset)
	}
	if len(q.byOffset) == 0 {
		delete(ws.byQueue, w.queue)
	}
}

// wake implements ledger.Config.OnEnd.
func (ws *jobWatches) wake(queue string, from, to topology.Offset) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if q := ws.byQueue[queue]; q != nil {
		ws.wakeRange(q, from, to)
	}
}

// wakeAll wakes the callers of all queues.
func (ws *jobWatches) wakeAll() {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for _, q := range ws.byQueue {
		ws.wakeRange(q, 0, math.MaxInt64)
	}
}

// wakeRange requires ws.mu, as wakeJob does.
func (ws *jobWatches) wakeRange(q *queueWatches, from, to topology.Offset) {
	if to == from+1 {
		ws.wakeJob(q, from)
		return
	}
	for offset := range q.byOffset {
		if from <= offset && offset < to {
			ws.wakeJob(q, offset)
		}
	}
}

func (ws *jobWatches) wakeJob(q *queueWatches, offset topology.Offset) {
	for w := range q.byOffset[offset] {
		ws.remove(q, w)
		ws.waker.add(w)
	}
}

// latestQueues returns the watched queues that run only the latest job of each key.
func (ws *jobWatches) latestQueues() (queues []string) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for name, q := range ws.byQueue {
		if q.runsLatest {
			queues = append(queues, name)
		}
	}
	return queues
}

// findWatchedSuccessors scans for the callers who wait in a partition. Only a scan replaces a job (Q17),
// and no worker may be asking for one.
func (ld *Leader) findWatchedSuccessors(ctx context.Context, pt *partition, t *topology.Topic) {
	for _, queue := range pt.watches.latestQueues() {
		ctx, cancel := context.WithTimeout(ctx, call.Timeout)
		_, _, _ = ld.scan(ctx, pt, t, queue, 1) // the next round continues
		cancel()
	}
}

// waker sends the ended watches of all partitions to their brokers, with one call at a time to each.
type waker struct {
	peers   *peers
	watches *fair.Pool

	mu      sync.Mutex
	pending map[topology.Ordinal][]*jobWatch // a broker has a key while a goroutine sends to it
}

func newWaker(pr *peers) *waker {
	return &waker{peers: pr, watches: pr.cfg.newPool("queue_job_watches", maxJobWatches), pending: map[topology.Ordinal][]*jobWatch{}}
}

func (wk *waker) add(w *jobWatch) {
	wk.mu.Lock()
	defer wk.mu.Unlock()
	_, isSending := wk.pending[w.Broker]
	wk.pending[w.Broker] = append(wk.pending[w.Broker], w)
	if !isSending {
		wk.peers.tasks.start(func(ctx context.Context) { wk.send(ctx, w.Broker) })
	}
}

// take returns the pending watches of a broker. If there are none, its goroutine must end.
func (wk *waker) take(broker topology.Ordinal) []*jobWatch {
	wk.mu.Lock()
	defer wk.mu.Unlock()
	watches := wk.pending[broker]
	wk.pending[broker] = nil
	if len(watches) == 0 {
		delete(wk.pending, broker)
	}
	return watches
}

func (wk *waker) send(ctx context.Context, broker topology.Ordinal) {
	for watches := wk.take(broker); len(watches) > 0; watches = wk.take(broker) {
		var waiters []uint64
		for _, w := range watches {
			waiters = append(waiters, w.Waiter)
		}
		// After a failure, the callers learn of the endings when their waits end.
		_ = call.Retry(ctx, call.Read, leaderWait, func(bool) error {
			_, err := wk.peers.wake.At(ctx, broker, waiters)
			return err
		})
		for _, w := range watches {
			w.share.Release()
		}
	}
}
