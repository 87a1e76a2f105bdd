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
		if req.groups[0].stored {
			return req.outcome()
		}
	}
	req.routeFor(req.topic.Partitions)
	return p.write(ctx, req)
}
