package producing

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/producing/dedup"
)

// checkSharedKey validates a request with core.AppendRequest.SharedKey, once it is decoded.
func (r *request) checkSharedKey() error {
	if !r.in.SharedKey {
		return nil
	}
	if r.in.IdempotencyKey == "" || len(r.records) != 1 || r.in.ExpectedOffset != nil {
		return core.Invalid("request: SharedKey requires IdempotencyKey and a single record, and excludes ExpectedOffset")
	}
	return nil
}

// keysFor returns the table for the kind of key in mark.
func (p *Producer) keysFor(mark *dedup.Mark) *dedup.Keys {
	if mark.Shared {
		return p.sharedKeys
	}
	return p.keys
}

// admitClaim prepares a claim for its write. If a shared key does not fit, it abandons the claim and returns nil.
func (p *Producer) admitClaim(claim *dedup.Claim, mark *dedup.Mark) (*dedup.Claim, error) {
	err := claim.Reserve()
	if err != nil {
		claim.Abandon()
		return nil, err
	}
	if mark.Shared { // the window starts now, by the leader's clock
		mark.Time = p.cfg.Coalescer.now()
	}
	return claim, nil
}

// writeShared writes the only record of req, unless its partition has the shared key. After partitions
// were added, it first asks those that the record had before (T5).
func (p *Producer) writeShared(ctx context.Context, req *request) error {
	for _, partitions := range p.earlierCounts(req) {
		req.routeFor(partitions)
		if err := p.probeGroups(ctx, req); err != nil {
			return err
		}
		// The probe's result is final. If the key expired before a second look, the record would go
		// to a partition that its group has left.
		if g := &req.groups[0]; g.stored {
			req.stamp(g, g.earlier.Time)
			req.duplicate = true
			return nil
		}
	}
	req.routeFor(req.topic.Partitions)
	g := &req.groups[0]
	if err := p.cfg.Coalescer.checkLeader(g); err != nil {
		return err
	}
	p.sendGroup(ctx, req, g)
	req.duplicate = g.duplicate
	return g.failed
}
