package producing

import (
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
