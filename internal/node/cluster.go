package node

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/metadata/topics"
	"github.com/skeinmq/skein/internal/producing"
)

// cluster adapts ownership, replication and the gossiper to the interfaces that services declare.
type cluster struct{ n *node }

var (
	_ producing.Router  = cluster{}
	_ topics.Peers      = cluster{}
	_ topics.Leadership = cluster{}
)

// Route implements producing.Router.
func (c cluster) Route(start token.Token) (topology.Route, bool) {
	r, ok := c.n.owner.Route(start)
	return topology.Route{Generation: r.Generation, Here: r.Here, Sealed: r.Sealed}, ok
}

// Changed implements producing.Router.
func (c cluster) Changed() <-chan struct{} { return c.n.owner.Changed() }

// Lead returns the version under which this broker leads the range that contains start.
func (c cluster) Lead(start token.Token) (topology.Version, error) { return c.n.owner.Lead(start) }

// Serve is like Lead but also requires a valid lease (P8).
func (c cluster) Serve(start token.Token) (topology.Version, error) {
	return c.n.leadership.Serve(start)
}

// Confirm returns nil if this broker leads the range that contains start, and has every write that
// was acknowledged before since (P12).
func (c cluster) Confirm(ctx context.Context, start token.Token, since time.Time) error {
	return c.n.replica.Confirm(ctx, start, since)
}

// LogStart implements clusterview.Quorum.
func (c cluster) LogStart(ctx context.Context, log topology.LogID, start token.Token) (topology.Offset, error) {
	return c.n.starts.Highest(ctx, log, start)
}

// InSync implements kafka.Cluster.
func (c cluster) InSync() map[topology.GenerationID][]topology.Ordinal { return c.n.isr.InSync() }

// Leader returns the leader of the range that contains start.
func (c cluster) Leader(start token.Token) (topology.Ordinal, error) {
	r, ok := c.n.owner.Route(start)
	if !ok || r.Sealed {
		return 0, fmt.Errorf("%w: the range has no leader", topology.ErrUnavailable)
	}
	return r.Generation.Leader, nil
}

// Replicas returns the brokers that replicate at least one range, sorted.
func (c cluster) Replicas() []topology.Ordinal {
	var list []topology.Ordinal
	for _, r := range c.n.owner.Routes() {
		for _, p := range r.Generation.Replicas {
			list = append(list, p.Ordinal)
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// Copies reports whether this broker's current disk is a replica of the range that contains start.
func (c cluster) Copies(start token.Token) bool {
	r, ok := c.n.owner.Route(start)
	if !ok {
		return false
	}
	self, ok := r.Generation.Replica(c.n.members.Self())
	return ok && self.Disk == c.n.db.Identity().Disk
}

// Begin returns the first offset of log in the generation that this broker leads, and whether the
// earlier records are present locally.
func (c cluster) Begin(log topology.LogID, start token.Token) (topology.Offset, bool) {
	return c.n.logs.Led().ReplayEnd(log, start)
}

// Live returns the peers that are up, including those being decommissioned.
func (c cluster) Live() []topology.Ordinal {
	var live []topology.Ordinal
	for i := range c.n.members.Cluster().Known() {
		if o := topology.Ordinal(i); o != c.n.members.Self() && c.n.gossip.IsHostUp(o) {
			live = append(live, o)
		}
	}
	return live
}

// Call invokes a named handler on a peer.
func (c cluster) Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error) {
	return c.n.gossip.Call(ctx, to, name, body)
}

// Forward proxies a client request to a peer.
func (c cluster) Forward(ctx context.Context, to topology.Ordinal, r *http.Request) (*http.Response, error) {
	return c.n.proxy(ctx, to, r)
}

// ring implements groupadmin.Ring.
type ring struct {
	call.Ring
	n *node
}

// HoldsAllRecords reports whether this broker replicates a log and has finished copying it.
func (r ring) HoldsAllRecords(log topology.LogID, layout topology.Layout) bool {
	decided, replicates := r.n.replica.DecidedEnd(log, layout)
	return replicates && r.n.replica.Complete(log, data.OffsetRange{From: decided.Start, To: decided.End})
}
