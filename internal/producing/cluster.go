package producing

import (
	"context"
	"errors"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// Replicator stores batches on a quorum of the replicas of a generation that this broker leads.
type Replicator interface {
	// Append assigns offsets in order, and returns when every outcome is known or ctx ends. It sets
	// Base, Version and Err of each append, and the offset and version inside each batch.
	//
	// If every append gets an offset, it may call ordered, unless that is nil, before it returns.
	// ordered does not block. Only after that call may another Append for the same logs begin. A batch
	// commits only if all batches with lower offsets in its log and generation do.
	//
	// The Replicator owns each batch until it passes it to Coalescer.Release, exactly once, before
	// or after returning. The bytes do not change until then. The appends revert to the caller on
	// return, but one with an unknown outcome may be read until its batch is released.
	//
	// Err is nil (on a quorum), topology.ErrGenerationClosed (never written in this generation),
	// ErrDiskFull or ErrUnavailable (not written), or ErrOutcomeUnknown (ctx ended).
	Append(ctx context.Context, gen topology.GenerationID, appends []*data.Append, ordered func())
}

// Router finds the leaders of ranges.
type Router interface {
	// Route returns the route of the range that contains start, or false if no generation is known.
	// It is on the hot path and must not block.
	Route(start token.Token) (topology.Route, bool)
	// Changed returns a channel that closes at the next route change, or nil if routes never
	// change.
	Changed() <-chan struct{}
}

// Forwarder sends this package's frames to other brokers.
type Forwarder interface {
	// Forward sends the pieces of one frame and waits for the response. It calls release exactly
	// once, before or after returning, when it no longer needs the pieces. They do not change until
	// then.
	//
	// After any error but ErrNotSent, the peer may have executed the frame.
	Forward(ctx context.Context, to topology.Ordinal, frame [][]byte, release func()) (response []byte, err error)
}

// ErrNotSent means that a frame never left this broker: the peer is disconnected or its queue is
// full.
var ErrNotSent = errors.New("not sent")
