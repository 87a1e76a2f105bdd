package producing

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// checkBatchPartitions validates the options of a request with BatchPartitions.
func (r *request) checkBatchPartitions() error {
	switch in := r.encoded; {
	case in.TopicID == uuid.Nil || !in.WantReceipts:
		return core.Invalid("batchPartitions: requires topicId and Accept: application/json")
	case in.HasPartition || in.IdempotencyKey != "":
		return core.Invalid("batchPartitions: cannot be combined with partition or Idempotency-Key")
	case in.BatchPartitions[0] < 0 || !slices.IsSorted(in.BatchPartitions):
		return core.Invalid("batchPartitions: must be in ascending order")
	}
	return nil
}

// storePartitions makes one attempt to write batches of several partitions, and leaves each outcome
// in its batch. It does not wait for a leader, which would delay the other partitions.
func (p *Producer) storePartitions(ctx context.Context, req *request, body *memory.Buffer) {
	// All local ranges share one attempt. Each remote range needs its own frame.
	type attempt struct {
		route   topology.Route
		batches []*clientBatch
	}
	co := p.cfg.Coalescer
	attempts := make([]attempt, 0, 1)
	var route topology.Route
	var known bool
	for i := range req.batches {
		b := &req.batches[i]
		if i == 0 || b.dest != req.batches[i-1].dest {
			route, known = co.cfg.Router.Route(b.dest.start)
		}
		if !known || route.Sealed || !route.Here && route.Generation.Leader == co.cfg.Self {
			b.err = errBetweenGenerations(b.dest)
			continue
		}
		b.leader, b.sentFor = route.Generation.Leader, route.Generation.Version
		n := slices.IndexFunc(attempts, func(a attempt) bool {
			return a.route.Here && route.Here || a.route.Generation.ID() == route.Generation.ID()
		})
		if n < 0 {
			n, attempts = len(attempts), append(attempts, attempt{route: route})
		}
		attempts[n].batches = append(attempts[n].batches, b)
	}
	if len(attempts) == 0 {
		return
	}
	var others sync.WaitGroup // only the local attempt modifies req.encoded
	for _, a := range attempts[1:] {
		others.Go(func() { p.storeRange(ctx, req, body, a.batches, a.route) })
	}
	p.storeRange(ctx, req, body, attempts[0].batches, attempts[0].route)
	others.Wait()
}

// storeRange writes batches through one leader. It retries only while that leader loads producer
// state, as it does for the first write to a partition.
func (p *Producer) storeRange(ctx context.Context, req *request, body *memory.Buffer, batches []*clientBatch, route topology.Route) {
	deadline := req.deadline
	until := time.Now().Add(min(producerStateWait, time.Until(req.deadline.at)))
	for delay := minRetryDelay; ; delay *= 2 {
		err := p.tryBatches(ctx, req, body, batches, route, delay == minRetryDelay, &deadline)
		batches = slices.DeleteFunc(batches, func(b *clientBatch) bool { return b.stored })
		loading := slices.ContainsFunc(batches, func(b *clientBatch) bool { return b.code == codePending || b.code == codeBehind })
		if loading && delay < time.Until(until) && wait.Sleep(ctx, delay) {
			continue
		}
		for _, b := range batches {
			if b.err = cmp.Or(err, req.batchError(b, b.leader)); b.inDoubt && !isUnknown(b.err) {
				b.err = errRetryFailed(b.err)
			}
		}
		return
	}
}
