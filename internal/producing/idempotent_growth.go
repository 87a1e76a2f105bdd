package producing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/producing/dedup"
	"github.com/skeinmq/skein/internal/topology"
)

// Adding partitions changes where a request's records belong, but an idempotency key is known only
// in the partitions that stored it. These rules keep all attempts of a request on one partition
// count:
//
//  1. A request probes the partitions that it had under each earlier count within the window. If
//     one has the key, the request uses that count, and writes there whatever is still missing.
//  2. A leader learns the current count before it responds to a probe. It rejects new records from
//     a broker that knows a lower count, so no attempt can land behind a probe that found nothing.
//     That broker refreshes the topic and starts again.
//  3. The stored key depends on the count. Otherwise a probe could match a later attempt whose
//     records went to the same partition.
//
// Routing by the old count until the window ends would need no probes, but it would put a record
// key into different partitions for different clients, and only postpone the problem.

// errGrown means that the sender of a write does not know the topic's current partition count.
var errGrown = fmt.Errorf("%w: partitions were added to the topic", topology.ErrUnavailable)

// knownPartitions returns the count that claimKey compares, or 0 if t has no recorded growth.
func knownPartitions(t *topology.Topic) int {
	if t.Growths == nil {
		return 0
	}
	return t.Partitions
}

// writeIdempotent writes a request with an idempotency key.
func (p *Producer) writeIdempotent(ctx context.Context, req *request) error {
	req.mark.Request, req.mark.Time, req.mark.Owner = dedup.DigestRequest(req.in), req.now, 0
	if req.principal != "" && p.cfg.FeatureLevel() >= topology.Level4 {
		req.mark.Owner = dedup.OwnerOf(req.principal)
	}
	for partial, duplicate := false, false; ; {
		err := p.routeIdempotent(ctx, req)
		if err == nil {
			err = req.place()
		}
		if err == nil {
			err = p.write(ctx, req)
		}
		if partial {
			req.duplicate = duplicate // finding its own records does not make it a duplicate
		}
		if !errors.Is(err, errGrown) || req.inUse || !p.learnGrowth(ctx, &req.topic, req.topic.Partitions+1) {
			if partial && err != nil && !isUnknown(err) {
				return errPartial(err)
			}
			return err
		}
		partial, duplicate = partial || isUnknown(err), req.duplicate
	}
}

// routeIdempotent groups the records by the partition count of an earlier attempt, if there was
// one, and otherwise by the current count.
func (p *Producer) routeIdempotent(ctx context.Context, req *request) error {
	current, history := req.topic, req.topic.GrowthHistory()
	if req.in.HasPartition {
		history = nil
	}
	key := dedup.DigestKey(dedup.ScopeKey(req.principal, req.in.IdempotencyKey))
	route := func(partitions int) {
		req.topic, req.groups, req.mark.Key = current.WithPartitions(partitions), req.groups[:0], key
		req.route()
		req.topic = current
		if len(history) > 0 && partitions > history[0].From {
			req.mark.Key = key.ForPartitions(partitions)
		}
	}
	oldest := time.UnixMilli(req.now).Add(-p.keys.Window() - dedup.ClockSlack)
	for _, g := range history {
		if g.Time.Before(oldest) {
			continue
		}
		route(g.From)
		if found, err := p.probe(ctx, req); found || err != nil {
			return err
		}
	}
	route(current.Partitions)
	return nil
}

// probe reports whether any group of req is stored already.
func (p *Producer) probe(ctx context.Context, req *request) (bool, error) {
	found, errs := make([]bool, len(req.groups)), make([]error, len(req.groups))
	var all sync.WaitGroup
	for i := range req.groups {
		iw := req.idempotentWrite(&req.groups[i])
		iw.probe, iw.records = len(iw.records), nil
		all.Go(func() {
			res, err := p.writeAtLeader(ctx, iw, req.deadline)
			found[i], errs[i] = res.duplicate, err
		})
	}
	all.Wait()
	if slices.Contains(found, true) {
		return true, nil
	}
	return false, cmp.Or(errs...)
}

// learnGrowth updates t to at least the given partition count, and reports whether it could.
func (p *Producer) learnGrowth(ctx context.Context, t *topology.Topic, partitions int) bool {
	now, _ := p.cfg.Topics.Lookup(t.Name)
	if now.Partitions < partitions {
		ctx, cancel := context.WithTimeout(ctx, p.cfg.Coalescer.cfg.ProduceTimeout)
		defer cancel()
		now, _ = p.cfg.Topics.Renew(ctx, t) // a failure leaves no ID
	}
	if now.ID != t.ID || now.Partitions < partitions {
		return false
	}
	*t = now
	return true
}

// claimKey is Keys.Claim for a write whose sender knows the given partition count. The count is
// checked after the claim, so a concurrent probe either waits for the claim or causes errGrown.
func (p *Producer) claimKey(ctx context.Context, at *destination, known int, mark *dedup.Mark, records int,
	draining <-chan struct{}) (*dedup.Entry, *dedup.Claim, error) {
	entry, claim, err := p.keys.Claim(ctx, at.log, at.pinned, mark, records,
		func(done <-chan struct{}) error { return p.waitDone(ctx, draining, done) })
	if claim != nil {
		if t, _ := p.cfg.Topics.Lookup(at.name); t.ID == at.log.Topic && known < knownPartitions(&t) {
			claim.Abandon()
			return nil, nil, errGrown
		}
	}
	if entry != nil {
		route, ok := p.cfg.Coalescer.cfg.Router.Route(at.start)
		if !ok {
			return nil, nil, errMoved
		}
		rule := p.cfg.Coalescer.copyRule(at, route.Generation.ID())
		if err := rule.confirm(ctx, entry.Base+topology.Offset(records), entry.Version, time.Now()); err != nil {
			return nil, nil, err
		}
	}
	return entry, claim, err
}
