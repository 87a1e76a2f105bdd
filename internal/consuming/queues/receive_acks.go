package queues

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/skeinmq/skein/internal/consuming/queues/dispatch"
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
	receipts []receipt
	claimed  atomic.Bool
	outcome  chan ackOutcome // gets one value from whoever has claimed them
}

type ackOutcome struct {
	lost []int // indexes in the request
	err  error
}

// claim reports whether there are acks, and the caller is the one that must send them.
func (a *pendingAcks) claim() bool {
	return len(a.receipts) > 0 && a.claimed.CompareAndSwap(false, true)
}

// ackSources returns the sources of the acknowledged jobs, as far as this broker knows them.
func (rc *receiver) ackSources() (sources []dispatch.Source) {
	var previous topology.LogID
	for _, ack := range rc.acks.receipts {
		if ack.log == previous {
			continue
		}
		previous = ack.log
		t, known := rc.s.cfg.Topics.ByID(ack.log.Topic)
		if !known {
			continue
		}
		routes, _ := rc.s.feeds.get(&t, "")
		source := dispatch.Source{Key: dispatchKey(rc.Queue, &t), Leader: routes.leaderOf(ack.log.Partition)}
		if !slices.Contains(sources, source) {
			sources = append(sources, source)
		}
	}
	return sources
}

// leaseWithAcks calls a leader, and returns its result once all acks have an outcome.
func (rc *receiver) leaseWithAcks(ctx context.Context, t *topology.Topic, leader topology.Ordinal, r leaseRequest) (leaseResult, error) {
	routes, _ := rc.s.feeds.get(t, "")
	var elsewhere []receipt
	for _, ack := range rc.acks.receipts {
		p := ack.log.Partition
		if ack.log.Topic != r.TopicID || routes.leaderOf(p) != leader {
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

	var settling sync.WaitGroup
	defer settling.Wait()
	if len(r.Acks) == 0 { // the outcome must not wait for this leader
		settling.Go(func() { rc.acks.outcome <- rc.settleAcks(ctx, elsewhere) })
		return rc.s.lease.At(ctx, leader, r)
	}
	var outcome ackOutcome
	if len(elsewhere) > 0 {
		settling.Go(func() { outcome = rc.settleAcks(ctx, elsewhere) })
	}
	result, err := rc.s.lease.At(ctx, leader, r)
	settling.Wait()
	confirmed := result.Acked && len(outcome.lost) == 0
	if !confirmed && outcome.err == nil {
		outcome = rc.settleAcks(ctx, rc.acks.receipts)
	}
	rc.acks.outcome <- outcome
	return result, err
}

func (rc *receiver) settleAcks(ctx context.Context, acks []receipt) ackOutcome {
	lost, err := rc.s.settleAll(ctx, call.Idempotent, settleRequest{Queue: rc.Queue}, acks)
	return ackOutcome{lost, err}
}

// finishAcks returns the indexes of the lost acks. It sends them if no call for leases has.
func (rc *receiver) finishAcks(ctx context.Context) (lost []int, _ error) {
	if len(rc.acks.receipts) == 0 {
		return nil, nil
	}
	if rc.acks.claim() {
		rc.acks.outcome <- rc.settleAcks(ctx, rc.acks.receipts)
	}
	outcome := <-rc.acks.outcome
	return outcome.lost, outcome.err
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
