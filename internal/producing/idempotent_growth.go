package producing

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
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

// knownPartitions returns the count that a leader compares, or 0 if t has no recorded growth.
func knownPartitions(t *topology.Topic) int {
	if t.Growths == nil {
		return 0
	}
	return t.Partitions
}

// setMark fills in the mark of req, except for the key, which routeFor sets.
func (p *Producer) setMark(req *request) {
	req.mark.Time = req.now
	req.mark.Shared = req.in.SharedKey
	if req.in.SharedKey {
		req.mark.Request = dedup.Digest{}
		req.mark.Owner = dedup.OwnerOf(req.principal)
	} else {
		req.mark.Request = dedup.DigestRequest(req.in)
		req.mark.Owner = dedup.OwnerOfKey(req.principal, req.in.IdempotencyKey)
	}
}

// writeIdempotent writes a request with an idempotency key.
func (p *Producer) writeIdempotent(ctx context.Context, req *request) error {
	p.setMark(req)
	for partial, duplicate := false, false; ; {
		err := p.attemptIdempotent(ctx, req)
		if partial {
			req.duplicate = duplicate // finding its own records does not make it a duplicate
		}
		if !p.updatePlacement(ctx, req, err) {
			if partial && err != nil && !isUnknown(err) {
				return errPartial(err)
			}
			return err
		}
		partial, duplicate = partial || isUnknown(err), req.duplicate
	}
}

// attemptIdempotent writes req under the partition count that this broker knows.
func (p *Producer) attemptIdempotent(ctx context.Context, req *request) error {
	if stored, err := p.findStored(ctx, req); stored || err != nil {
		return err
	}
	counts := p.earlierCounts(req)
	// KeyOrder counts also once the setting is off, because an earlier attempt may have had it. If a
	// shared key expired after its probe, the record must not go to a partition that its group has left.
	if req.topic.KeyOrder != nil || req.in.SharedKey {
		return p.writeAcrossGrowths(ctx, req, counts)
	}
	for _, partitions := range counts {
		req.routeFor(partitions)
		err := p.probeGroups(ctx, req)
		if slices.ContainsFunc(req.groups, func(g partitionGroup) bool { return g.stored }) {
			return p.writeWithCount(ctx, req, partitions)
		}
		if err != nil {
			return err
		}
	}
	return p.writeWithCount(ctx, req, req.topic.Partitions)
}

// writeWithCount routes req by the given partition count, and writes it.
func (p *Producer) writeWithCount(ctx context.Context, req *request, partitions int) error {
	req.routeFor(partitions)
	if err := req.place(); err != nil {
		return err
	}
	return p.write(ctx, req)
}

// earlierCounts returns the former partition counts by which an attempt of req may have been routed.
func (p *Producer) earlierCounts(req *request) (counts []int) {
	oldest := time.UnixMilli(req.now).Add(-p.keysFor(&req.mark).Window() - dedup.ClockSlack)
	for _, g := range req.topic.GrowthHistory() {
		if !req.in.HasPartition && !g.Time.Before(oldest) {
			counts = append(counts, g.From)
		}
	}
	return counts
}

// routeFor groups the records, and sets the stored key, for the given partition count.
func (r *request) routeFor(partitions int) {
	current := r.topic
	r.topic = current.WithPartitions(partitions)
	r.groups = r.groups[:0]
	r.route()
	r.topic = current
	for i := range r.groups {
		r.groups[i].w.mark = &r.mark
		r.groups[i].known = knownPartitions(&current)
	}
	if r.in.SharedKey { // any attempt is a match, so rule 3 does not apply
		r.mark.Key = dedup.DigestSharedKey(r.in.IdempotencyKey)
		return
	}
	r.mark.Key = dedup.DigestKey(dedup.ScopeKey(r.principal, r.in.IdempotencyKey))
	history := current.GrowthHistory()
	if !r.in.HasPartition && len(history) > 0 && partitions > history[0].From {
		r.mark.Key = r.mark.Key.ForPartitions(partitions)
	}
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
