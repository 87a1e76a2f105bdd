package topics

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// Peers carries calls to the other brokers. Errors of Call keep their identity (errors.Is) where they are those of package
// topology; with any other error nobody knows whether the other broker has carried the call out.
type Peers interface {
	Live() []topology.Ordinal // the other brokers that are up, as far as this one knows
	Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error)
}

// Leadership tells who leads the partitions of the log of topics. start is the start token of one.
type Leadership interface {
	// Lead is the version under which this broker leads the range that contains start. Errors: topology.ErrNotLeader,
	// topology.ErrUnavailable.
	Lead(start token.Token) (topology.Version, error)
	// Confirm returns nil if this broker still led the range at since, as confirmed by a quorum (P12).
	Confirm(ctx context.Context, start token.Token, since time.Time) error
	// Leader is who leads it; topology.ErrUnavailable while nobody does.
	Leader(start token.Token) (topology.Ordinal, error)
	// Begin is where the stretch of log begins that this broker leads now, by the decision before it. whole tells that this
	// broker holds all of log below that, or that what it lacks is lost for good.
	Begin(log topology.LogID, start token.Token) (begin topology.Offset, whole bool)
}

// Handler answers a call of another broker.
type Handler = func(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error)
