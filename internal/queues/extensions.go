package queues

import (
	"context"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// extensionLinger is how long a worker's extensions wait for those of others.
const extensionLinger = 50 * time.Millisecond

// extensionKey is what the extensions of a batch have in common.
type extensionKey struct {
	queue string
	lease time.Duration // 0 means the queue's
}

type extensionBatcher = batcher[extensionKey, []receipt, []int]

// settleReceipts returns the indexes of the receipts that are lost. Workers extend all of their jobs every
// second, which would take a call to each leader, so those requests are batched. One with a single receipt
// is not, because its client may be extending its jobs one after the other.
func (s *Service) settleReceipts(ctx context.Context, r *core.SettleRequest, receipts []receipt) (lost []int, _ error) {
	isRoutine := r.Verdict == core.VerdictExtend && !r.AnyDelivery && len(receipts) > 1
	if isRoutine {
		key := extensionKey{queue: r.Queue}
		if r.Delay != nil {
			key.lease = *r.Delay
		}
		lost, ok := s.extensions.do(ctx, key, receipts)
		if ok {
			return lost, nil
		}
	}
	return s.settleAll(ctx, call.Idempotent, settleRequest{Queue: r.Queue, Settlement: r.Settlement}, receipts)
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
