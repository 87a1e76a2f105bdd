package producing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Independent writes each have their own outcome and idempotency key, but travel together (P18):
//
//  1. Each write is validated and routed as if it had come alone.
//  2. The writes for one leader get a joint attempt (idempotent.go). It puts those of a partition
//     into one record batch, so none is stored without its predecessors.
//  3. A write that this attempt leaves unsettled continues alone, with the usual retries. In an
//     ordered request it first waits for its predecessor, and fails if that one did.
//
// Step 2 is skipped while a key may be stored under an earlier partition count or in another
// partition. A write of several records skips it too (writes_batches.go).

// independentWrite is a valid write of a core.WritesRequest.
type independentWrite struct {
	*request
	index int   // in the request
	err   error // the outcome so far
}

var errNotAttempted = fmt.Errorf("%w: an earlier write of the request failed or took too long", topology.ErrUnavailable)

// AppendWrites implements core.Appender.
func (p *Producer) AppendWrites(ctx context.Context, c core.Caller, r core.WritesRequest) []core.WriteResult {
	hasKey := func(in *core.AppendRequest) bool { return in.IdempotencyKey != "" }
	idempotent := r.Ordered || slices.ContainsFunc(r.Writes, hasKey)

	results := make([]core.WriteResult, 0, len(r.Writes))
	var writes []*independentWrite
	for i, in := range r.Writes {
		if idempotent && !hasKey(in) {
			in.IdempotencyKey = core.NewIdempotencyKey() // on another path, it could overtake the others
		}
		req := requests.Get().(*request)
		defer req.free()
		req.in, req.principal, req.draining = in, c.Principal, c.Draining
		err := p.prepare(ctx, req)
		isSequence := in.SharedKey || r.StopAtInvalid
		endsSequence := isSequence && err != nil
		if endsSequence || blocksSuccessors(err) { // after the latter, each would also wait for the topic or for memory
			results = core.FailWrites(results, len(r.Writes), err)
			break
		}
		results = append(results, core.WriteResult{Err: err})
		if err == nil {
			writes = append(writes, &independentWrite{request: req, index: i, err: errNotAttempted})
		}
	}

	deadline := time.Now().Add(p.cfg.Coalescer.cfg.ProduceTimeout)
	switch {
	case slices.ContainsFunc(writes, (*independentWrite).isBatch):
		p.writeWithBatches(ctx, writes, r.Ordered, deadline)
	case idempotent:
		p.writeByLeader(ctx, writes, r.Ordered, deadline)
	default:
		p.writePlain(ctx, writes)
	}
	for _, w := range writes {
		result := &results[w.index]
		result.Err = p.explain(ctx, w.request, w.err)
		if w.err == nil {
			stored := (*receipts)(w.request)
			result.Receipt = stored.At(0)
			for i := 1; i < stored.Len(); i++ {
				result.Following = append(result.Following, stored.At(i))
			}
			result.Duplicate = w.duplicate
		}
	}
	return results
}

// blocksSuccessors reports whether err is a failure for which the write's own content is not at fault.
func blocksSuccessors(err error) bool {
	isFinal := errors.Is(err, topology.ErrInvalid) || errors.Is(err, topology.ErrTooLarge) || errors.Is(err, core.ErrKeyReused)
	return err != nil && !isFinal
}

// writePlain writes records without idempotency keys, which the pipelines forward and retry in order.
func (p *Producer) writePlain(ctx context.Context, writes []*independentWrite) {
	for _, w := range writes {
		// A growth may have ended while the request was prepared. All its writes must use one count.
		if latest := &writes[len(writes)-1].topic; latest.KeyOrder != nil && latest.ID == w.topic.ID {
			w.topic = *latest
		}
		w.route()
		w.err = p.cfg.Coalescer.checkLeader(&w.groups[0])
		if w.err == nil {
			p.queuePlain(w.request)
		}
	}
	waiter := spanWaiter{p: p}
	for _, w := range writes {
		if w.err == nil {
			waiter.awaitPlain(ctx, w.request)
			w.err = w.outcome()
		}
	}
	var pauseEnd time.Time // shared, so that the waits do not add up
	for _, w := range writes {
		w.pausedUntil = pauseEnd
		w.err = p.writeRejected(ctx, w.request, w.err)
		pauseEnd = w.pausedUntil
	}
}

// writeByLeader runs steps 2 and 3 for all leaders concurrently.
func (p *Producer) writeByLeader(ctx context.Context, writes []*independentWrite, ordered bool, deadline time.Time) {
	co := p.cfg.Coalescer
	needsProbes := slices.ContainsFunc(writes, func(w *independentWrite) bool {
		return w.in.UnstableKeys || len(p.earlierCounts(w.request)) > 0
	})
	if needsProbes {
		p.writeSeparately(ctx, writes, ordered, newWriteDeadline(deadline))
		return
	}

	leaders := map[topology.Partition]topology.Ordinal{} // so that a leader change cannot split a partition's writes
	byLeader := map[topology.Ordinal][]*independentWrite{}
	for _, w := range writes {
		p.setMark(w.request)
		w.routeFor(w.topic.Partitions)
		at := &w.groups[0].w.destination
		leader, known := leaders[at.log.Partition]
		if !known {
			leader = co.leaderOrSelf(at)
			leaders[at.log.Partition] = leader
		}
		byLeader[leader] = append(byLeader[leader], w)
	}
	writeAt := func(leader topology.Ordinal) {
		extended := newWriteDeadline(deadline)
		p.attemptJointly(ctx, leader, byLeader[leader], &extended)
		p.writeSeparately(ctx, byLeader[leader], ordered, extended)
	}
	var forwarded sync.WaitGroup
	for leader := range byLeader {
		if leader != co.cfg.Self {
			forwarded.Go(func() { writeAt(leader) })
		}
	}
	writeAt(co.cfg.Self)
	forwarded.Wait()
}

// attemptJointly makes one attempt for routed writes that have the same leader.
func (p *Producer) attemptJointly(ctx context.Context, leader topology.Ordinal, writes []*independentWrite, deadline *writeDeadline) {
	if len(writes) == 0 {
		return
	}
	a := idempotentAttempt{isJoint: true, reportsAppendTime: true, draining: writes[0].draining, sender: writes[0].in.Sender}
	a.groups = make([]*partitionGroup, len(writes))
	for i, w := range writes {
		a.groups[i] = &w.groups[0]
	}
	if co := p.cfg.Coalescer; leader == co.cfg.Self {
		p.attemptHere(ctx, &a)
	} else {
		co.forwardIdempotent(ctx, leader, &a, deadline)
	}
	for _, w := range writes {
		w.err = w.outcome()
	}
}

// leaderOrSelf returns the leader of a destination. Without one it returns this broker, where an
// attempt fails at once.
func (c *Coalescer) leaderOrSelf(at *destination) topology.Ordinal {
	route, ok := c.cfg.Router.Route(at.start)
	if !ok || route.Here || route.Sealed {
		return c.cfg.Self
	}
	return route.Generation.Leader
}

// orderKey is equal for writes that must keep their order.
type orderKey struct {
	key       string
	partition topology.Partition
	unordered *independentWrite
}

// orderKey returns the order key of the record with the given index.
func (w *independentWrite) orderKey(record int, ordered bool) orderKey {
	key := w.records[record].Key
	switch {
	case w.in.SharedKey: // of two writes with the same one, the first must win
		return orderKey{}
	case ordered && key != nil:
		return orderKey{key: string(key), partition: -1}
	case ordered && w.in.HasPartition:
		return orderKey{partition: w.in.Partition}
	}
	return orderKey{unordered: w}
}

// writeSeparately is step 3.
func (p *Producer) writeSeparately(ctx context.Context, writes []*independentWrite, ordered bool, deadline writeDeadline) {
	chains := map[orderKey][]*independentWrite{}
	for _, w := range writes {
		if w.err != nil {
			key := w.orderKey(0, ordered)
			chains[key] = append(chains[key], w)
		}
	}
	var running sync.WaitGroup
	for _, chain := range chains {
		running.Go(func() {
			deadline := deadline
			for _, w := range chain {
				p.retryAlone(ctx, w, deadline)
				if blocksSuccessors(w.err) {
					return
				}
				if w.err == nil { // its successors have waited behind it, as in a queue
					deadline.extend(time.Now().Add(p.cfg.Coalescer.cfg.ProduceTimeout))
				}
			}
		})
	}
	running.Wait()
}

// retryAlone writes w, unless its failure is final, the deadline has passed or it is still queued.
func (p *Producer) retryAlone(ctx context.Context, w *independentWrite, deadline writeDeadline) {
	code := codeOf(w.err)
	inDoubt := code == codeUnknown
	mayPass := code.retry() || inDoubt || mustPlaceAgain(w.err)
	if !mayPass || w.inUse || !time.Now().Before(deadline.at) {
		return
	}
	w.deadline = deadline
	w.err = p.writeIdempotent(ctx, w.request)
	if inDoubt {
		w.err = afterLostResponse(w.err)
	}
}
