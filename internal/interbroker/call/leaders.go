package call

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// nonLeaderWait is how long AtLeaders waits for a peer that leads no range. The peer is still asked,
// because it may have taken over a range a moment ago.
const nonLeaderWait = 50 * time.Millisecond

var errNotNeeded = errors.New("the peer leads no range")

// Leadership is implemented by a Transport that knows the leaders of the ranges. With any other
// Transport, every peer counts as a leader.
type Leadership interface {
	// MayLead reports whether a peer leads a range, or some range has no known leader. It must not block.
	MayLead(peer topology.Ordinal) bool
}

// AtLeaders is like AtEach, for a read of state that only the leaders of ranges have. It omits the
// peers that are slow and lead nothing. An impaired broker loses its ranges (O22), so it does not
// delay such a read.
func (c Call[Req, Resp]) AtLeaders(ctx context.Context, brokers []topology.Ordinal, req Req) []Result[Resp] {
	results := Each(brokers, func(broker topology.Ordinal) (Resp, error) { return c.AtIfNeeded(ctx, broker, req) })
	return slices.DeleteFunc(results, func(r Result[Resp]) bool { return errors.Is(r.Err, errNotNeeded) })
}

// AtIfNeeded is like At for a read, but fails early at a peer that is slow and leads no range.
func (c Call[Req, Resp]) AtIfNeeded(ctx context.Context, broker topology.Ordinal, req Req) (Resp, error) {
	leadership, known := c.set.transport.(Leadership)
	if !known || broker == c.set.self {
		return c.At(ctx, broker, req)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(nonLeaderWait, func() {
		if !leadership.MayLead(broker) {
			cancel(errNotNeeded)
		}
	})
	defer timer.Stop()

	resp, err := c.At(ctx, broker, req)
	if err != nil && errors.Is(context.Cause(ctx), errNotNeeded) {
		return resp, errNotNeeded
	}
	return resp, err
}
