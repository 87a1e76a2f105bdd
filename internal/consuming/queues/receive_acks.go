package queues

import (
	"context"
	"slices"
	"sync"

	"github.com/skeinmq/skein/internal/consuming/queues/ledger"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// A receive can carry the acks of finished jobs, so that a busy worker waits for one commit per round:
//
//  1. The first call for leases carries the acks of that leader. The others go to their leaders at the
//     same time.
//  2. The leader applies its acks in memory, which frees their keys and their places under maxLeased.
//     Writing them now would start a commit that the leases just miss.
//  3. It takes the leases. Their ledger records include the acks of the same partitions, so such
//     receives stay at one partition for a moment.
//  4. It settles the acks as usual, which writes the remaining ones.
//  5. Unless that was a plain success, the receiver repeats the acks on their own. Repeating is harmless
//     (Q2), waits for an election, and tells which leases are lost.

// pendingAcks are the acks of a receive.
type pendingAcks struct {
	unsent []receipt
	lost   []int // indexes in the request
	err    error
}

// leaseWithAcks calls a leader, and returns its result once rc.acks has the outcome of all acks.
func (rc *receiver) leaseWithAcks(ctx context.Context, routes *routes, leader topology.Ordinal, r leaseRequest) (leaseResult, error) {
	all := rc.acks.unsent
	rc.acks.unsent = nil
	var elsewhere []receipt
	for _, ack := range all {
		p := ack.log.Partition
		if ack.log.Topic != r.TopicID || int(p) >= len(routes.of) || routes.of[p] != leader {
			elsewhere = append(elsewhere, ack)
			continue
		}
		i := slices.IndexFunc(r.Acks, func(g partitionRefs) bool { return g.Partition == p })
		if i < 0 {
			i = len(r.Acks)
			r.Acks = append(r.Acks, partitionRefs{topicRef: r.topicRef, Partition: p})
		}
		r.Acks[i].Refs = append(r.Acks[i].Refs, ack.Ref)
	}

	settle := func(acks []receipt) {
		rc.acks.lost, rc.acks.err = rc.s.settleAll(ctx, call.Idempotent, settleRequest{Queue: rc.Queue}, acks)
	}
	var settling sync.WaitGroup
	if len(elsewhere) > 0 {
		settling.Go(func() { settle(elsewhere) })
	}
	result, err := rc.s.lease.At(ctx, leader, r)
	settling.Wait()
	confirmed := result.Acked && len(rc.acks.lost) == 0
	if !confirmed && rc.acks.err == nil {
		settle(all)
	}
	return result, err
}

// stageAcks is step 2. If it fails, storeAcks does all of the work.
func (s *Service) stageAcks(ctx context.Context, t *topology.Topic, r *leaseRequest) {
	for _, g := range r.Acks {
		if pt, err := s.open(t, g.Partition); err == nil {
			_ = pt.with(ctx, r.Queue, func(q *ledger.Queue) { q.StageAcks(g.Refs) })
		}
	}
}

// storeAcks is step 4. It reports whether every ack has succeeded.
func (s *Service) storeAcks(ctx context.Context, r *leaseRequest) bool {
	lost, err := s.handleSettle(ctx, settleRequest{Queue: r.Queue, Partitions: r.Acks})
	return err == nil && len(lost) == 0
}
