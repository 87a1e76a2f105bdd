package producing

import (
	"cmp"
	"context"

	"github.com/skeinmq/skein/internal/core/topology"
)

// jointWrite is one write of a joint attempt, with its outcome.
type jointWrite struct {
	*idempotentWrite
	claimed *write // set at the leader if the write is not a duplicate
	result  idempotentResult
	err     error
}

// attemptJointly makes one attempt for routed writes that have the same leader.
func (p *Producer) attemptJointly(ctx context.Context, leader topology.Ordinal, writes []*independentWrite, deadline *writeDeadline) {
	joint := make([]*jointWrite, len(writes))
	for i, w := range writes {
		joint[i] = &jointWrite{idempotentWrite: w.idempotentWrite(&w.groups[0])}
	}
	co := p.cfg.Coalescer
	if leader == co.cfg.Self {
		p.writeJoint(ctx, joint)
	} else {
		co.forwardJoint(ctx, leader, joint, deadline)
	}
	for i, w := range writes {
		w.err = joint[i].err
		if w.err == nil {
			w.setStored(&w.groups[0], joint[i].result)
			w.duplicate = joint[i].result.duplicate
		}
	}
}

// writeJoint runs a joint attempt at the leader.
func (p *Producer) writeJoint(ctx context.Context, writes []*jointWrite) {
	byLog := map[topology.LogID][]*jointWrite{}
	for _, w := range writes {
		byLog[w.log] = append(byLog[w.log], w)
	}
	// A log whose keys are slow to load must not hold up the others.
	claiming, cancel := context.WithTimeout(ctx, minAttemptTime)
	defer cancel()
	byPipeline := map[*pipeline][][]*write{}
	for _, ofLog := range byLog {
		run := p.claimRun(claiming, ofLog)
		if len(run) > 0 {
			pl := p.cfg.Coalescer.pipeline(run[0].start)
			byPipeline[pl] = append(byPipeline[pl], run)
		}
	}
	for pl, runs := range byPipeline {
		pl.putRuns(runs)
	}
	for _, w := range writes {
		if w.claimed != nil && w.claimed.span.first == nil {
			w.claimed.claim.Abandon()
			w.claimed = nil
			w.err = errMoved
		}
	}

	waiter := spanWaiter{p: p}
	for _, w := range writes {
		if w.claimed == nil {
			continue
		}
		s := w.claimed.span
		w.err = waiter.await(ctx, w.draining, s)
		if w.err == nil {
			w.result = idempotentResult{base: s.offset(), version: s.version(), time: cmp.Or(s.first.appendTime, w.mark.Time)}
		}
	}
}

// claimRun claims the idempotency keys of one log's writes, and returns those that must be written.
// It stops at a key that another attempt holds: waiting for it while holding claims could deadlock.
// That attempt may still commit, so the outcome of the write is unknown until a retry decides it.
func (p *Producer) claimRun(ctx context.Context, writes []*jointWrite) (run []*write) {
	co := p.cfg.Coalescer
	at := writes[0].destination
	route, ok := co.cfg.Router.Route(at.start)
	if !ok || !route.Here || route.Sealed {
		failAll(writes, errNotHere)
		return nil
	}
	at.pinned = route.Generation.Version
	neverWait := func(<-chan struct{}) error { return topology.ErrOutcomeUnknown }
	for i, w := range writes {
		entry, claim, err := p.claimKey(ctx, &at, w.known, &w.mark, len(w.records), neverWait)
		if claim != nil {
			claim, err = p.admitClaim(claim, &w.mark)
		}
		if blocksSuccessors(err) && !isUnknown(err) && ctx.Err() != nil {
			err = errNotAttempted
		}
		w.err = err
		switch {
		case blocksSuccessors(err):
			failAll(writes[i+1:], errNotAttempted)
			return run
		case entry != nil:
			w.result = duplicateOf(entry)
		case claim != nil:
			w.claimed = co.claimedWrite(at, w.idempotentWrite, &w.mark, claim)
			run = append(run, w.claimed)
		}
	}
	return run
}

func failAll(writes []*jointWrite, err error) {
	for _, w := range writes {
		w.err = err
	}
}

// putRuns adds the runs to one group commit. The writes of a run have the same destination, and go
// into the same batch. If the pipeline has ended, their spans stay empty.
func (pl *pipeline) putRuns(runs [][]*write) {
	pl.mu.Lock()
	gc, err := pl.openFor(runs[0][0].isForwarded)
	if err != nil {
		pl.mu.Unlock()
		return
	}
	lists := make([]*logBatches, len(runs))
	wake := false
	for i, run := range runs {
		lists[i] = pl.batchesOf(gc, &run[0].destination)
		for _, w := range run {
			wake = pl.admit(gc, w)
		}
	}
	pl.mu.Unlock()
	for i, run := range runs {
		pl.startSealing(gc, lists[i].appendRun(gc, run, pl.c.cfg.BatchBytes))
		gc.writers.Add(-len(run))
	}
	if wake {
		pl.signal()
	}
}
