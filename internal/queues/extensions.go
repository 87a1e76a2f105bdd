package queues

import (
	"context"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

const (
	// extensionLinger is how long a worker's extensions wait for those of others.
	extensionLinger = 100 * time.Millisecond
	// maxBatchReceipts keeps a call below 1 MiB, from which calls between brokers take turns.
	maxBatchReceipts = 4096
)

// extensionKey is what the extensions of a batch have in common.
type extensionKey struct {
	queue string
	lease time.Duration  // 0 means the queue's
	log   topology.LogID // only in extender.byPartition
}

// An extender batches the extensions of workers, each of which would take a call to every leader once a second.
//
// A queue's extensions first share one call to each leader. One unavailable partition fails that batch, so they
// are then repeated in a batch for each partition. A worker thus gets only the errors of its own partitions,
// and the number of calls never depends on the number of workers.
type extender struct {
	byQueue     extensionBatcher
	byPartition extensionBatcher
}

type extensionBatcher = batcher[extensionKey, []receipt, []int]

func newExtender(pr *peers) *extender {
	withTimeout := func(timeout time.Duration) extensionBatcher {
		return extensionBatcher{tasks: &pr.tasks, linger: extensionLinger, timeout: timeout, maxSize: maxBatchReceipts, run: pr.extendAll}
	}
	return &extender{byQueue: withTimeout(batchTimeout), byPartition: withTimeout(call.Timeout + leaderWait)}
}

// settleReceipts returns the indexes of the receipts that are lost. An extension of a single receipt is not
// batched, because its client may be extending its jobs one after the other.
func (s *Service) settleReceipts(ctx context.Context, r *core.SettleRequest, receipts []receipt) (lost []int, _ error) {
	isRoutine := r.Verdict == core.VerdictExtend && !r.AnyDelivery && len(receipts) > 1
	if !isRoutine {
		return s.settleAll(ctx, call.Idempotent, settleRequest{Queue: r.Queue, Settlement: r.Settlement}, receipts)
	}

	key := extensionKey{queue: r.Queue}
	if r.Delay != nil {
		key.lease = *r.Delay
	}
	result := s.extender.byQueue.add(key, receipts, len(receipts))
	lost, err := result()
	if err != nil {
		return s.extender.extendByPartition(key, receipts)
	}
	return lost, nil
}

// extendByPartition returns the indexes of the receipts that are lost.
func (e *extender) extendByPartition(key extensionKey, receipts []receipt) (lost []int, failure error) {
	results := make([]func() ([]int, error), len(receipts))
	for i, r := range receipts {
		key.log = r.log
		results[i] = e.byPartition.add(key, receipts[i:i+1], 1)
	}

	applied := false
	for i, result := range results {
		gone, err := result()
		if len(gone) > 0 {
			lost = append(lost, i)
		}
		failure = worse(failure, err)
		applied = applied || err == nil
	}
	if applied {
		failure = partlyApplied(failure)
	}
	return lost, failure
}

// extendAll returns the indexes of each request's lost receipts.
func (pr *peers) extendAll(ctx context.Context, key extensionKey, requests [][]receipt) ([][]int, error) {
	r := settleRequest{Queue: key.queue, Settlement: core.Settlement{Verdict: core.VerdictExtend}}
	if key.lease != 0 {
		r.Delay = &key.lease
	}
	allLost, err := pr.settleAll(ctx, call.Idempotent, r, slices.Concat(requests...))
	if err != nil {
		return nil, err
	}

	lost := make([][]int, len(requests))
	request := 0
	first := 0 // the index of that request's first receipt
	for _, index := range allLost {
		for index >= first+len(requests[request]) {
			first += len(requests[request])
			request++
		}
		lost[request] = append(lost[request], index-first)
	}
	return lost, nil
}
