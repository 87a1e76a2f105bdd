package producing

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Only the leader of a partition knows its idempotency keys. A request with a key is split into one
// partitionGroup per partition, and every group is written by an attempt at its leader:
//
//  1. If another broker leads, the attempt goes there in one frame (idempotent_forward.go).
//  2. The leader claims the key in the group's log, or finds that an earlier attempt has stored the
//     group (claimAndQueue).
//  3. It queues the claimed groups. Their group commit resolves each claim before it reports the
//     outcome.
//  4. If the failure is transient or the response was lost, the group is retried alone until the
//     request's deadline (writeAlone). The key makes that safe.
//
// The first attempt of a request has all groups that this broker leads, so a reused key leaves none
// of them written. A joint attempt has the independent writes for one leader (writes.go). Any other
// attempt has one group.
//
// Invariants:
//   - A claim is valid in one generation. Its records are written in that generation or not at all,
//     because the next leader may have stored the key meanwhile.
//   - A group is one record batch, so a failover keeps all of it or none (write.isAtomic). So are the
//     writes of a joint attempt for one log.
//   - Claims never wait for each other in a circle. A request takes them in partition order. A joint
//     attempt has several keys in no such order, so it does not wait for a claim.
//   - A leader never forwards an attempt, and serves it from a memory pool of its own (memory.go).
//   - After a lost response, only a success or a reused key decides the outcome. Any other failure
//     leaves it unknown.
//
// The pipeline could forward these records like any others. But its retries cross generations, and
// so would outlive the claim.

// idempotentAttempt is one try to write groups that have idempotency keys and the same leader.
type idempotentAttempt struct {
	groups   []*partitionGroup
	isJoint  bool            // the groups are independent writes, and not parts of one request
	draining <-chan struct{} // see core.Caller
	sender   core.Sender     // may be nil
	frame    []byte          // encoded when it is first sent

	// reportsAppendTime puts the batch's append time into a result, if the topic uses append times.
	// Otherwise a result has the time of its mark, as that of a duplicate always does.
	reportsAppendTime bool
}

// idempotentResult is the location of a group that has an idempotency key.
type idempotentResult struct {
	base      topology.Offset
	version   topology.Version
	time      int64 // timestamp given to records without one, in ms
	duplicate bool
}

// setResult records the outcome of an attempt for g.
func (g *partitionGroup) setResult(result idempotentResult, err error) {
	g.result = result
	g.err = err
	g.code = codeOf(err)
	g.stored = err == nil && (result.duplicate || g.probe == 0)
}

// fail records the failure of an attempt for g.
func (g *partitionGroup) fail(err error) { g.setResult(idempotentResult{}, err) }

// writeIdempotentGroups writes the groups of req, and leaves the outcome in each. It returns an error
// only if it has written nothing.
func (p *Producer) writeIdempotentGroups(ctx context.Context, req *request) error {
	if req.in.SharedKey || req.in.ExpectedOffset != nil { // these have one group
		p.writeAlone(ctx, req, &req.groups[0])
		return nil
	}
	var few [4]*partitionGroup
	local := few[:0]
	var remote []*partitionGroup
	err := p.cfg.Coalescer.retry(ctx, &req.deadline, func() (again bool, err error) {
		local, remote, err = p.splitByLeader(ctx, req, local[:0])
		if err != nil {
			return false, err
		}
		err = p.claimAndQueue(ctx, &idempotentAttempt{groups: local, draining: req.draining})
		return codeOf(err).retry(), err
	})
	if err != nil {
		return err
	}
	if len(local) > 0 && local[0].queued {
		req.in.Reserved = 0 // the group commit releases it
	}
	if len(remote) > 0 {
		p.writeEachAlone(ctx, req, remote)
	}
	p.awaitQueued(ctx, &idempotentAttempt{groups: local, draining: req.draining, reportsAppendTime: true})
	for _, g := range local {
		if g.queued && g.code.retry() {
			p.writeAlone(ctx, req, g)
		}
	}
	return nil
}

// splitByLeader waits until each group of req has a leader. It appends those that this broker leads
// to local, and lets them take the request's memory into their group commits.
func (p *Producer) splitByLeader(ctx context.Context, req *request, local []*partitionGroup) (_, remote []*partitionGroup, _ error) {
	for i := range req.groups {
		g := &req.groups[i]
		route, err := p.cfg.Coalescer.awaitLeader(ctx, g.w.start, req.deadline.at)
		if errors.Is(err, topology.ErrNotLeader) {
			return nil, nil, errNoLeader(err, int64(g.token))
		}
		if err != nil {
			return nil, nil, err
		}
		if !route.Here {
			remote = append(remote, g)
			continue
		}
		if req.topic.Config.UsesAppendTime() {
			req.stamp(g, req.now)
		}
		req.lendMemory(g, len(local) == 0)
		local = append(local, g)
	}
	return local, remote, nil
}

// writeEachAlone runs writeAlone for the groups concurrently.
func (p *Producer) writeEachAlone(ctx context.Context, req *request, groups []*partitionGroup) {
	var running sync.WaitGroup
	for _, g := range groups {
		running.Go(func() { p.writeAlone(ctx, req, g) })
	}
	running.Wait()
}

// writeAlone writes g through its current leader, with retries, and leaves the outcome in g. It does
// not modify req, so it may run for several groups at once.
func (p *Producer) writeAlone(ctx context.Context, req *request, g *partitionGroup) {
	co := p.cfg.Coalescer
	g.w.mark = new(req.mark.Clone())
	g.w.held = 0
	g.w.source = nil
	a := idempotentAttempt{groups: []*partitionGroup{g}, draining: req.draining, sender: req.in.Sender}
	deadline := req.deadline
	inDoubt := false
	err := co.retry(ctx, &deadline, func() (again bool, _ error) {
		route, err := co.awaitLeader(ctx, g.w.start, deadline.at)
		if err != nil {
			return false, err
		}
		if route.Here {
			p.attemptHere(ctx, &a)
			return g.code.retry(), g.err
		}
		co.forwardIdempotent(ctx, route.Generation.Leader, &a, &deadline)
		isLost := g.code == codeUnknown
		inDoubt = inDoubt || (isLost && g.probe == 0)
		return g.code.retry() || isLost, g.err
	})
	if inDoubt {
		err = afterLostResponse(err)
	}
	if err != nil {
		g.fail(err)
	}
}

// afterLostResponse returns the outcome of a write whose retry has ended with err, which may be nil.
func afterLostResponse(err error) error {
	isDecided := err == nil || errors.Is(err, core.ErrKeyReused)
	if isDecided || isUnknown(err) {
		return err
	}
	return errRetryFailed(err)
}

// retry calls try once, and repeats it on request until the deadline passes or ctx ends. It returns the
// last error. try may move the deadline.
func (c *Coalescer) retry(ctx context.Context, deadline *writeDeadline, try func() (again bool, _ error)) error {
	for delay := minRetryDelay; ; delay = min(2*delay, maxRetryDelay) {
		changed := c.cfg.Router.Changed()
		again, err := try()
		if !again {
			return err
		}
		left := time.Until(deadline.at)
		if left <= 0 || ctx.Err() != nil {
			return err
		}
		c.metrics.retried.Inc()
		wait.For(changed, min(delay, left))
	}
}
