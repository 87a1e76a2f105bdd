package queues

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/dispatch"
	"github.com/skeinmq/skein/internal/queues/ledger"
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
//  6. The response waits for that outcome. With AsyncAcks, it waits only for dispatch.Patience after the
//     search, and then leaves it to the worker to repeat the acks.

// pendingAcks are the acks of a receive.
type pendingAcks struct {
	receipts []receipt
	claimed  atomic.Bool
	late     atomic.Bool   // the search went on before they had an outcome
	done     chan struct{} // closed when outcome is set
	outcome  ackOutcome
	giveUp   time.Time // see step 6; only finishAcks uses it
}

type ackOutcome struct {
	lost    []int // indexes in the request
	err     error
	pending bool // see step 6
}

// claim reports whether there are acks, and the caller is the one that must send them.
func (a *pendingAcks) claim() bool {
	return len(a.receipts) > 0 && a.claimed.CompareAndSwap(false, true)
}

func (a *pendingAcks) resolve(outcome ackOutcome) {
	a.outcome = outcome
	close(a.done)
}

// await reports whether the acks have an outcome within the timeout.
func (a *pendingAcks) await(timeout time.Duration) bool {
	return wait.For(a.done, timeout) || isClosed(a.done) // both may be ready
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
		routes := rc.s.Leader.routesOf(&t)
		source := dispatch.Source{Key: dispatchKey(rc.Queue, &t), Leader: routes.leaderOf(ack.log.Partition)}
		if !slices.Contains(sources, source) {
			sources = append(sources, source)
		}
	}
	return sources
}

// leaseWithAcks calls a leader, and starts to settle the acks.
func (rc *receiver) leaseWithAcks(ctx context.Context, t *topology.Topic, leader topology.Ordinal, r leaseRequest) (leaseResult, error) {
	routes := rc.s.Leader.routesOf(t)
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

	carried := len(r.Acks) > 0
	leaderAcked := make(chan bool, 1)
	switch {
	case !carried: // the outcome must not wait for this leader
		rc.startAcks(rc.settleAllAcks)
	case len(elsewhere) > 0:
		rc.startAcks(func(ctx context.Context) ackOutcome {
			outcome := rc.settleAcks(ctx, elsewhere)
			confirmed := <-leaderAcked && len(outcome.lost) == 0
			if confirmed || outcome.err != nil {
				return outcome
			}
			return rc.settleAllAcks(ctx)
		})
	}
	result, err := rc.s.lease.At(ctx, leader, r)
	switch {
	case len(elsewhere) > 0:
		leaderAcked <- result.Acked
	case result.Acked:
		rc.acks.resolve(ackOutcome{})
	default:
		rc.startAcks(rc.settleAllAcks)
	}
	if len(result.Partitions) == 0 {
		// The acks may free jobs at the leaders that come next. A longer wait would make this one seem slow.
		inTime := rc.acks.await(moveWait)
		rc.acks.late.Store(!inTime)
	}
	return result, err
}

// startAcks resolves the acks with the result of settle, which may outlast the receive.
func (rc *receiver) startAcks(settle func(context.Context) ackOutcome) {
	started := rc.s.tasks.start(func(ctx context.Context) {
		rc.acks.resolve(settle(core.WithCaller(ctx, rc.caller)))
	})
	if !started {
		rc.acks.resolve(ackOutcome{err: topology.ErrShuttingDown})
	}
}

func (rc *receiver) settleAllAcks(ctx context.Context) ackOutcome {
	return rc.settleAcks(ctx, rc.acks.receipts)
}

func (rc *receiver) settleAcks(ctx context.Context, acks []receipt) ackOutcome {
	lost, err := rc.s.settleAll(ctx, call.Idempotent, settleRequest{Queue: rc.Queue}, acks)
	return ackOutcome{lost: lost, err: err}
}

// finishAcks is step 6. It sends the acks if no call for leases has.
func (rc *receiver) finishAcks() ackOutcome {
	acks := &rc.acks
	if len(acks.receipts) == 0 {
		return ackOutcome{}
	}
	unsent := acks.claim()
	if unsent {
		rc.startAcks(rc.settleAllAcks)
	}
	if !rc.AsyncAcks {
		<-acks.done
		return acks.outcome
	}
	if acks.giveUp.IsZero() {
		acks.giveUp = time.Now().Add(dispatch.Patience)
	}
	inTime := acks.await(time.Until(acks.giveUp))
	if !inTime || call.Retryable(acks.outcome.err) {
		return ackOutcome{pending: true}
	}
	return acks.outcome
}

// stageAcks is step 2. If it fails, storeAcks does all of the work.
func (ld *Leader) stageAcks(ctx context.Context, t *topology.Topic, r *leaseRequest) {
	for _, g := range r.Acks {
		pt, err := ld.openServed(t, g.Partition)
		if err == nil {
			_ = pt.with(ctx, r.Queue, func(q *ledger.Queue) { q.StageAcks(g.Refs) })
		}
	}
}

// storeAcks is step 4. It reports whether every ack has succeeded.
func (ld *Leader) storeAcks(ctx context.Context, t *topology.Topic, r *leaseRequest) bool {
	began := time.Now()
	settled := 0
	changes := make(map[*partition]pending, len(r.Acks))
	for _, g := range r.Acks {
		pt, err := ld.openServed(t, g.Partition)
		if err != nil {
			continue
		}
		changes[pt] = pt.submit(ctx, r.Queue, func(_ *ledger.Machine, q *ledger.Queue) {
			if q == nil {
				return
			}
			lost := q.Settle(g.Refs, core.Settlement{Verdict: core.VerdictAck})
			if len(lost) == 0 {
				settled++
			}
		})
	}
	for pt, change := range changes {
		err := ld.awaitUnlessMoving(ctx, change, pt.token, began)
		if err != nil {
			return false
		}
	}
	return settled == len(r.Acks)
}
