package call

import (
	"context"
	"slices"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Ring is this broker's view of the ranges and their leaders.
type Ring interface {
	// Leaders divides the whole ring into ranges, in a stable order. It does not block.
	Leaders() []Leader
	// Serving returns the generation in which this broker leads exactly r. It fails unless the broker
	// holds the lease (P8) and has what a query needs.
	Serving(ctx context.Context, r token.Range, needs Needs) (topology.Version, error)
	// Confirm returns nil if a quorum confirms that this broker still leads r (P12).
	Confirm(ctx context.Context, r token.Range) error
}

// Leader names the broker that leads a range.
type Leader struct {
	Range  token.Range
	Broker topology.Ordinal // NoLeader during an election, and while the leader is down
}

// NoLeader is the Broker of a range that nobody can be asked about.
const NoLeader topology.Ordinal = -2

// Needs says what a leader must have before it serves a query about a range.
type Needs int

const (
	// Lease suffices for the bounds of logs, which a leader knows from its election on.
	Lease Needs = iota
	// InternalLogs adds the logs of committed offsets and coordinators, which a new leader may still
	// be copying.
	InternalLogs
)

// Ranges is a set of disjoint ranges.
type Ranges []token.Range

// Contains reports whether one of the ranges contains t.
func (rs Ranges) Contains(t token.Token) bool {
	return slices.ContainsFunc(rs, func(r token.Range) bool { return r.Contains(t) })
}

// HoldPartOf reports whether the ranges contain a partition of t.
func (rs Ranges) HoldPartOf(t *topology.Topic) bool {
	if len(rs) == 0 {
		return false
	}
	for p := range topology.Partition(t.Partitions) {
		if rs.Contains(t.PartitionToken(p)) {
			return true
		}
	}
	return false
}

// LedBy returns the ranges that a broker leads. For NoLeader, it returns those without a leader.
func LedBy(ring Ring, broker topology.Ordinal) (led Ranges) {
	for _, l := range ring.Leaders() {
		if l.Broker == broker {
			led = append(led, l.Range)
		}
	}
	return led
}

// Want selects the ranges of a Gather.
type Want func(token.Range) bool

// All wants every range.
func All(token.Range) bool { return true }

// PartitionsOf wants the ranges that contain a partition of the topics.
func PartitionsOf(topics ...topology.Topic) Want {
	return func(r token.Range) bool {
		for i := range topics {
			if (Ranges{r}).HoldPartOf(&topics[i]) {
				return true
			}
		}
		return false
	}
}
