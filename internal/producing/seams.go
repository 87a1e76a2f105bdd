package producing

import (
	"context"
	"errors"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// Replicator stores chunks on a majority of the replicas of a generation that this broker leads.
type Replicator interface {
	// Append gives the chunks their offsets, in order, and returns when the fate of each is known or ctx has ended. It sets
	// Base, Version and Err of each, and offset and version in the batches, before it returns. Calls for one log do
	// not overlap.
	//
	// From the call on the batches belong to the Replicator until it hands each to Coalescer.Release, once, before or after
	// it returns; until then their bytes do not change. The rest of the round is the caller's again when it returns, but a
	// chunk with topology.ErrOutcomeUnknown may be looked at until it is released.
	//
	// Errors: nil (on a majority), topology.ErrGenerationClosed (not written, and never will be in this generation),
	// topology.ErrDiskFull, topology.ErrUnavailable (both: not written) and topology.ErrOutcomeUnknown (ctx ended first).
	Append(ctx context.Context, gen topology.GenerationID, round []*data.Append)
}

// Router knows the leaders of ranges.
type Router interface {
	// Route is that of the range that contains start; false when no generation of it is known. It is on the hot path: it
	// must be quick and not block.
	Route(start token.Token) (topology.Route, bool)
	// Changed is closed when some route has changed since the call. nil: routes never change.
	Changed() <-chan struct{}
}

// Forwarder carries frames of this package to other brokers and brings their answers.
type Forwarder interface {
	// Forward sends one frame, in pieces, and waits for the answer. release is called exactly once, before or after it
	// returns, when the pieces are not needed any more; until then they do not change.
	//
	// Errors: ErrNotSent when nothing left this broker; any other means that the frame may have been carried out.
	Forward(ctx context.Context, to topology.Ordinal, frame [][]byte, release func()) (answer []byte, err error)
}

// ErrNotSent means that a frame did not leave this broker: there is no connection to the other one, or its queue is full.
var ErrNotSent = errors.New("not sent")
