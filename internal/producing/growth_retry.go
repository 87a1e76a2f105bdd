package producing

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// This file is the sender's side of growth_fence.go. A request waits while its topic is growing. If a
// leader rejects some of its records all the same, it places those again.

const (
	// placedInitially is the placedWith of a batch whose sender knows of no growth that keeps key order.
	// It needs no field in a frame.
	placedInitially = -1

	// maxPause is how long a request waits for growths to end.
	maxPause       = topology.GrowthTimeout + time.Second
	pausePollEvery = 10 * time.Millisecond
)

// placedWith returns batch.placedWith for the records that this broker places by t.
func placedWith(t *topology.Topic) int {
	if t.Growths == nil || !t.Config.KeepsKeyOrder() {
		return placedInitially
	}
	return t.Partitions
}

// mustPlaceAgain reports whether a leader rejected records because of a growth.
func mustPlaceAgain(err error) bool { return errors.Is(err, errGrown) || errors.Is(err, errPaused) }

// holdWhileGrowing delays a request until its topic is not growing, unless the client chooses partitions
// for reasons of its own.
func (p *Producer) holdWhileGrowing(ctx context.Context, req *request) error {
	isManual := req.encoded != nil && req.encoded.PlacedWith == 0
	if !req.topic.IsGrowing() || isManual {
		return nil
	}
	return p.awaitGrowth(ctx, &req.topic, time.Now().Add(maxPause))
}

// awaitGrowth updates t until it is not growing. It returns errPaused at the deadline.
func (p *Producer) awaitGrowth(ctx context.Context, t *topology.Topic, deadline time.Time) error {
	for t.IsGrowing() {
		if err := p.pollTopic(ctx, t, deadline); err != nil {
			return err
		}
	}
	return nil
}

// pollTopic updates t after a short wait.
func (p *Producer) pollTopic(ctx context.Context, t *topology.Topic, deadline time.Time) error {
	p.fence.refresh(t)
	if !time.Now().Before(deadline) || !wait.Sleep(ctx, pausePollEvery) {
		return errPaused
	}
	now, _ := p.cfg.Topics.Lookup(t.Name)
	if now.ID != t.ID {
		return topology.ErrUnknownTopic
	}
	*t = now
	return nil
}

// pauseEnd returns when r stops waiting for growths. The time counts from the first call.
func (r *request) pauseEnd() time.Time {
	if r.pausedUntil.IsZero() {
		r.pausedUntil = time.Now().Add(maxPause)
	}
	return r.pausedUntil
}

// updatePlacement updates the topic of a request that failed with err, and reports whether its records
// should be placed again.
func (p *Producer) updatePlacement(ctx context.Context, req *request, err error) bool {
	if req.inUse || !mustPlaceAgain(err) {
		return false
	}
	if errors.Is(err, errGrown) {
		if !p.learnPlacement(ctx, &req.topic) {
			return false
		}
	} else if p.pollTopic(ctx, &req.topic, req.pauseEnd()) != nil {
		return false
	}
	if p.awaitGrowth(ctx, &req.topic, req.pauseEnd()) != nil {
		return false
	}
	if req.topic.Config.KeepsKeyOrder() { // the pause does not count against the write
		req.deadline = newWriteDeadline(time.Now().Add(p.cfg.Coalescer.cfg.ProduceTimeout))
	}
	return true
}

// learnPlacement updates t after errGrown, and reports whether another attempt would differ.
func (p *Producer) learnPlacement(ctx context.Context, t *topology.Topic) bool {
	if p.learnGrowth(ctx, t, t.Partitions+1) {
		return true
	}
	// The count may be right, and the setting new.
	now, _ := p.cfg.Topics.Lookup(t.Name)
	if now.ID != t.ID || placedWith(&now) == placedWith(t) {
		return false
	}
	*t = now
	return true
}

// writeRejected completes a request without an idempotency key, whose write has returned err.
func (p *Producer) writeRejected(ctx context.Context, req *request, err error) error {
	if req.inUse || !mustPlaceAgain(err) {
		return err
	}
	for i := range req.groups {
		g := &req.groups[i]
		if !g.queued {
			return err
		}
		failure := g.w.span.err()
		canContinue := failure == nil || mustPlaceAgain(failure)
		if !canContinue || isUnknown(failure) {
			return err
		}
	}
	if !p.updatePlacement(ctx, req, err) {
		return err
	}
	isWritten := func(g *partitionGroup) bool { return g.w.span.err() == nil }
	return req.writeRest(isWritten, func(rest *request) error {
		rest.route()
		return p.writeRejected(ctx, rest, p.write(ctx, rest))
	})
}

// writeAcrossGrowths writes a request with an idempotency key, of which earlier attempts may have stored
// parts under the given partition counts. Unlike T5, it writes nothing under those. Their stored parts
// are final, so every attempt arrives at the same remainder for the next count.
func (p *Producer) writeAcrossGrowths(ctx context.Context, req *request, counts []int) error {
	if len(counts) == 0 {
		return p.writeWithCount(ctx, req, req.topic.Partitions)
	}
	req.routeFor(counts[0])
	_ = p.probeGroups(ctx, req) // the groups have its failures too
	if err := req.outcome(); err != nil {
		return err
	}
	isStored := func(g *partitionGroup) bool { return g.stored }
	return req.writeRest(isStored, func(rest *request) error { return p.writeAcrossGrowths(ctx, rest, counts[1:]) })
}

// writeRest calls write with a request for the records whose groups are not done, if there are any.
// write must route them. Afterwards, r locates all its records.
func (r *request) writeRest(isDone func(*partitionGroup) bool, write func(rest *request) error) error {
	done := make([]bool, len(r.groups))
	for i := range r.groups {
		done[i] = isDone(&r.groups[i])
	}
	if !slices.Contains(done, false) {
		return nil
	}
	if !slices.Contains(done, true) {
		r.groups = r.groups[:0]
		return write(r)
	}

	rest := &request{
		recordList: recordList{workspace: r.workspace},
		in:         r.in, principal: r.principal, draining: r.draining,
		topic: r.topic, now: r.now, deadline: r.deadline, pausedUntil: r.pausedUntil, mark: r.mark.Clone(),
	}
	var indexes []int // in r, of each record of rest
	for i, s := range r.slots {
		if !done[s.group] {
			rest.records = append(rest.records, r.records[i])
			indexes = append(indexes, i)
		}
	}
	err := write(rest)
	r.inUse = r.inUse || rest.inUse
	r.duplicate = r.duplicate || rest.duplicate
	if isUnknown(err) {
		return err
	}
	if err != nil {
		return errPartial(err)
	}
	for i, original := range indexes {
		at := slot{index: int32(i)}
		if len(rest.groups) > 1 {
			at = rest.slots[i]
		}
		at.group += int32(len(r.groups))
		r.slots[original] = at
	}
	r.groups = append(r.groups, rest.groups...)
	return nil
}
