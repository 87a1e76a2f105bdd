package producing

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
)

// This file has steps 2 and 3 of idempotent.go.

// attemptHere runs an attempt at this broker, and leaves the outcome in each group. A group whose range
// it does not lead gets errNotHere.
func (p *Producer) attemptHere(ctx context.Context, a *idempotentAttempt) {
	if p.claimAndQueue(ctx, a) == nil {
		p.awaitQueued(ctx, a)
	}
}

// claimAndQueue claims the key of each group, and queues those that are not duplicates. Every other
// group gets its outcome.
//
// In a joint attempt, a transient failure stops only the later writes of its log. Otherwise the first
// failure to claim is returned, and nothing is queued.
func (p *Producer) claimAndQueue(ctx context.Context, a *idempotentAttempt) error {
	co := p.cfg.Coalescer
	groups := a.groups
	if a.isJoint {
		groups = slices.Clone(groups)
		slices.SortStableFunc(groups, compareLogs)
		// A log whose keys are slow to load must not hold up the others.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, minAttemptTime)
		defer cancel()
	}

	var few [4]*write
	claimed := few[:0]
	var generation topology.Version // in which the current log is written
	var blocked error               // fails the remaining groups of the current log
	for i, g := range groups {
		if i == 0 || g.w.log != groups[i-1].w.log {
			generation, blocked = co.ledGeneration(&g.w.destination)
		}
		g.queued = false
		g.w.claim = nil
		g.w.span = span{}
		g.w.pinned = generation
		if blocked != nil {
			g.fail(blocked)
		} else {
			g.setResult(p.claim(ctx, a, g))
		}

		switch {
		case g.w.claim != nil:
			g.w.now = co.now()
			g.w.placedWith = cmp.Or(g.known, placedInitially)
			g.w.finishing = !a.isJoint && g.w.finishesJobs() // the writes of a log must share their batch
			g.w.isLetter = g.w.finishing && !g.w.closesLetters()
			g.w.requests = 0
			if a.isJoint || len(claimed) == 0 {
				g.w.requests = 1
			}
			claimed = append(claimed, &g.w)
		case g.err != nil && !a.isJoint:
			for _, w := range claimed {
				w.claim.Abandon()
			}
			return g.err
		case blocked == nil && blocksSuccessors(g.err):
			blocked = errNotAttempted
			if ctx.Err() != nil && !isUnknown(g.err) {
				g.fail(errNotAttempted)
			}
		}
	}

	err := co.put(claimed...)
	for _, g := range groups {
		g.queued = g.w.span.first != nil
		if g.w.claim != nil && !g.queued {
			g.w.claim.Abandon()
			g.fail(err)
		}
	}
	return nil
}

// compareLogs sorts the groups of a log together, and the logs of a range.
func compareLogs(a, b *partitionGroup) int {
	return cmp.Or(
		cmp.Compare(a.w.start, b.w.start),
		cmp.Compare(a.w.log.Partition, b.w.log.Partition),
		bytes.Compare(a.w.log.Topic[:], b.w.log.Topic[:]),
	)
}

// claim sets g.w.claim, unless it fails, g is a probe, or it returns the result of an earlier attempt.
func (p *Producer) claim(ctx context.Context, a *idempotentAttempt, g *partitionGroup) (idempotentResult, error) {
	w := &g.w
	if g.probe > 0 && !p.learnGrowth(ctx, &topology.Topic{Name: w.name, ID: w.log.Topic}, g.known) {
		return idempotentResult{}, errLearning
	}
	records := len(w.records) + g.probe
	awaitOther := func(done <-chan struct{}) error {
		if a.isJoint {
			return topology.ErrOutcomeUnknown // the other attempt may still commit, so a retry must decide
		}
		return p.waitDone(ctx, a.draining, done)
	}
	keys := p.keysFor(w.mark)
	w.mark.Floor = 0
	entry, claim, err := keys.Claim(ctx, w.log, w.pinned, w.mark, records, awaitOther)
	if entry != nil && w.mark.Shared && p.cfg.PurgedEnd != nil {
		w.mark.Floor, err = p.cfg.PurgedEnd(ctx, w.log)
		if err == nil {
			entry, claim, err = keys.Claim(ctx, w.log, w.pinned, w.mark, records, awaitOther)
		}
	}
	if err != nil {
		return idempotentResult{}, err
	}
	if entry != nil {
		return p.confirmDuplicate(ctx, &w.destination, entry, records)
	}

	// The count is checked after the claim, so a concurrent probe either waits for the claim or causes
	// errGrown (idempotent_growth.go).
	t, _ := p.cfg.Topics.Lookup(w.name)
	if t.ID == w.log.Topic && g.known < knownPartitions(&t) {
		err = errGrown
	} else if g.probe == 0 {
		err = claim.Reserve()
	}
	if err != nil || g.probe > 0 {
		claim.Abandon()
		return idempotentResult{}, err
	}
	if w.mark.Shared { // the window starts now, by the leader's clock
		w.mark.Time = p.cfg.Coalescer.now()
	}
	w.claim = claim
	return idempotentResult{}, nil
}

// confirmDuplicate returns the result of an earlier attempt, once enough replicas store it (P15).
func (p *Producer) confirmDuplicate(ctx context.Context, at *destination, entry *dedup.Entry, records int) (idempotentResult, error) {
	co := p.cfg.Coalescer
	route, ok := co.cfg.Router.Route(at.start)
	if !ok {
		return idempotentResult{}, errMoved
	}
	rule := co.copyRule(at, route.Generation.ID())
	if err := rule.confirm(ctx, entry.Base+topology.Offset(records), entry.Version, time.Now()); err != nil {
		return idempotentResult{}, err
	}
	return idempotentResult{base: entry.Base, version: entry.Version, time: entry.Time, duplicate: true}, nil
}

// awaitQueued waits for the groups that claimAndQueue has queued, and sets their outcomes.
func (p *Producer) awaitQueued(ctx context.Context, a *idempotentAttempt) {
	waiter := spanWaiter{p: p}
	for _, g := range a.groups {
		if !g.queued {
			continue
		}
		s := g.w.span
		if err := waiter.await(ctx, a.draining, s); err != nil {
			g.fail(p.confirmMismatch(ctx, &g.w.destination, err))
			continue
		}
		result := idempotentResult{base: s.offset(), version: s.version(), time: g.w.mark.Time}
		if a.reportsAppendTime {
			result.time = cmp.Or(s.first.appendTime, result.time)
		}
		g.setResult(result, nil)
	}
}
