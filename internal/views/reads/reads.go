// Package reads decides what a broker may tell a reader. Packages ownership and replication elect a
// leader and copy its logs. The rules here need both, and calls to peers besides:
//
//   - Leadership: whether this broker holds the lease (P8), and may report an absence (P12).
//   - Starts: where a log begins, and when a deletion of records is acknowledged (P9).
//   - ISR: which replicas are in sync (P13), and how many a write needs (P15).
//   - Leases: when a follower may serve fetches (P14).
//
// None of them has a goroutine. They call peers when a request needs it, and are safe for
// concurrent use.
package reads

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/ownership"
	"github.com/skeinmq/skein/internal/replication"
)

// Config holds the dependencies of all rules. Every field is required.
type Config struct {
	Self        topology.Ordinal
	Ownership   Ownership
	Replication Replication
	Peers       Peers
	Calls       *call.Set                 // receives the calls between brokers
	Live        func() []topology.Ordinal // the peers that are up
	Now         func() time.Time          // also advances during suspend
}

// Ownership is implemented by *ownership.Runner.
type Ownership interface {
	Route(start token.Token) (ownership.Route, bool)
	Routes() []ownership.Route
	Lead(start token.Token) (topology.Version, error)
	Changed() <-chan struct{}
}

// Replication is implemented by *replication.Runner.
type Replication interface {
	Lease(start token.Token) bool
	LeaseRenewable(start token.Token) bool
	Confirm(ctx context.Context, start token.Token, since time.Time) error
	HasInternalLogs(start token.Token) bool
	Status() []replication.RangeStatus
	ServesReads(follower topology.Ordinal)
	Followed(log topology.LogID, layout topology.Layout) (_ topology.GenerationID, decided topology.LogEnd, ok bool)
	StoreStart(req replication.StartRequest) error
}

// Peers is the failure detector. It reports this broker as up.
type Peers interface {
	Peer(o topology.Ordinal) (_ topology.BrokerInfo, up bool)
	// IsHostStopped reports whether a broker's process is known not to run.
	IsHostStopped(o topology.Ordinal) bool
}

// null is the JSON null that brokers send in place of a body.
type null = *struct{}

// leads reports whether this broker leads the given generation.
func (c *Config) leads(id topology.GenerationID) bool {
	v, err := c.Ownership.Lead(id.Start)
	return err == nil && v == id.Version
}
