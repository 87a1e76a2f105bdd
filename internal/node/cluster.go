package node

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/ageclock"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/discovery/kube"
	"github.com/skeinmq/skein/internal/health"
	"github.com/skeinmq/skein/internal/interbroker"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/metadata/clusterretention"
	"github.com/skeinmq/skein/internal/metadata/margins"
	"github.com/skeinmq/skein/internal/node/lifecycle"
	"github.com/skeinmq/skein/internal/ownership"
	"github.com/skeinmq/skein/internal/replication"
	"github.com/skeinmq/skein/internal/views/logview"
	"github.com/skeinmq/skein/internal/views/reads"
)

// cluster is the second stage: the peers, replication and leadership. Its exported methods implement
// the interfaces that services declare.
type cluster struct {
	storage

	gossip     interbroker.Gossiper
	endpoints  *kube.Endpoints // nil outside Kubernetes
	rejections rejections
	levels     *lifecycle.Levels
	ages       *ageclock.Clock
	replica    *replication.Runner
	skipped    margins.Queue
	owner      *ownership.Runner
	events     owner // for replication; set with owner
	health     *health.Runner
	fitness    fitness
	clockWatch *health.Clock
	quorum     quorumWatch

	clusterRetention *clusterretention.Service

	// namedGroups returns the groups of a caller that a peer needs to know. It is nil if authentication is off.
	namedGroups func(core.Caller) core.UserGroups

	views      *logview.Sources
	leadership *reads.Leadership
	isr        *reads.ISR
	leases     *reads.Leases
	starts     *reads.Starts

	calls     *call.Set // of this package, and of those that have no set of their own
	status    call.Call[call.None, topology.BrokerStatus]
	readClock call.Call[call.None, ageclock.Reading]

	kafkaAddrs   topology.KafkaAddresses // announced to peers; set by openKafka
	kafkaInterim string                  // likewise; see topology.BrokerInfo
	startedEmpty bool                    // the data directory was new at this start

	ignoredKafkaConfigs bool // before this start; see warnAboutStoredRules
}

// makeReads connects the rules for readers and the views of the logs. The catalogue, the cleaner and
// the archiver are built on these views, and add themselves to n.views later.
func (n *cluster) makeReads() error {
	n.status = call.New(n.calls, "cluster/status", func(context.Context, call.None) (topology.BrokerStatus, error) {
		return n.later.brokerStatus(), nil
	})
	cfg := &reads.Config{
		Self: n.members.Self(), Ownership: n.owner, Replication: n.replica, Peers: n.gossip, Calls: n.calls,
		Live: n.Live, Now: n.now,
	}
	n.leadership, n.isr = reads.NewLeadership(cfg), reads.NewISR(cfg)
	n.views = &logview.Sources{
		Self: n.members.Self(), Store: n.store, Ownership: n.owner, Replication: n.replica, Peers: n.gossip,
		HasArchive: n.objects != nil, Serve: n.leadership.Serve,
	}
	n.views.Times = logview.NewTimeIndexes(n.views, n.calls)
	n.views.Retention = logview.NewRetention(n.views, logview.RetentionConfig{
		Calls: n.calls, Incomplete: n.replica.IncompleteLogs, Policy: n.later.policy, Logger: n.component("retention"),
	})
	n.leases = reads.NewLeases(cfg, n.isr, n.Copies)
	n.starts = reads.NewStarts(cfg, n.leases, n.views.Evicted())
	return nil
}

// Route implements producing.Router.
func (n *cluster) Route(start token.Token) (topology.Route, bool) {
	r, ok := n.owner.Route(start)
	return topology.Route{Generation: r.Generation, Here: r.Here, Sealed: r.Sealed}, ok
}

// Changed implements producing.Router.
func (n *cluster) Changed() <-chan struct{} { return n.owner.Changed() }

// Lead returns the version under which this broker leads the range that contains start.
func (n *cluster) Lead(start token.Token) (topology.Version, error) { return n.owner.Lead(start) }

// Serve is like Lead but also requires a valid lease (P8).
func (n *cluster) Serve(start token.Token) (topology.Version, error) {
	return n.leadership.Serve(start)
}

// Confirm returns nil if this broker leads the range that contains start, and has every write that
// was acknowledged before since (P12).
func (n *cluster) Confirm(ctx context.Context, start token.Token, since time.Time) error {
	return n.replica.Confirm(ctx, start, since)
}

// LogStart implements clusterview.Quorum.
func (n *cluster) LogStart(ctx context.Context, log topology.LogID, start token.Token) (topology.Offset, error) {
	return n.starts.Highest(ctx, log, start)
}

// InSync implements kafka.Cluster.
func (n *cluster) InSync() map[topology.GenerationID][]topology.Ordinal { return n.isr.InSync() }

// Leader returns the leader of the range that contains start.
func (n *cluster) Leader(start token.Token) (topology.Ordinal, error) {
	r, ok := n.owner.Route(start)
	if !ok || r.Sealed {
		return 0, fmt.Errorf("%w: the range has no leader", topology.ErrUnavailable)
	}
	return r.Generation.Leader, nil
}

// Replicas returns the brokers that replicate at least one range, sorted.
func (n *cluster) Replicas() []topology.Ordinal {
	var list []topology.Ordinal
	for _, r := range n.owner.Routes() {
		list = append(list, r.Generation.Ordinals()...)
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// Copies reports whether this broker's current disk is a replica of the range that contains start.
func (n *cluster) Copies(start token.Token) bool {
	r, ok := n.owner.Route(start)
	if !ok {
		return false
	}
	self, ok := r.Generation.Replica(n.members.Self())
	return ok && self.Disk == n.db.Identity().Disk
}

// Begin returns the first offset of log in the generation that this broker leads, and whether the
// earlier records are present locally.
func (n *cluster) Begin(log topology.LogID, start token.Token) (topology.Offset, bool) {
	return n.views.Led().ReplayEnd(log, start)
}

// Live returns the peers that are up, including those being decommissioned.
func (n *cluster) Live() []topology.Ordinal {
	var live []topology.Ordinal
	for i := range n.members.Cluster().Known() {
		if o := topology.Ordinal(i); o != n.members.Self() && n.gossip.IsHostUp(o) {
			live = append(live, o)
		}
	}
	return live
}

// Call invokes a named handler on a peer.
func (n *cluster) Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error) {
	return n.gossip.Call(ctx, to, name, body)
}

// Forward proxies a client request to a peer, on behalf of the caller in ctx.
func (n *cluster) Forward(ctx context.Context, to topology.Ordinal, r *http.Request) (*http.Response, error) {
	caller := core.CallerFrom(ctx)
	if n.namedGroups != nil {
		caller.Origin.Groups = n.namedGroups(caller)
	}
	return n.gossip.Forward(ctx, to, forPeer(ctx, r, caller))
}

// ring implements groupadmin.Ring.
type ring struct {
	call.Ring
	n *cluster
}

// HoldsAllRecords reports whether this broker replicates a log and has finished copying it.
func (r ring) HoldsAllRecords(log topology.LogID, layout topology.Layout) bool {
	decided, replicates := r.n.replica.DecidedEnd(log, layout)
	return replicates && r.n.replica.Complete(log, data.OffsetRange{From: decided.Start, To: decided.End})
}

func (n *cluster) admitTransaction(start token.Token, bytes int64, finishing bool) error {
	route, _ := n.owner.Route(start) // without one, only the local disk is checked
	return n.replica.AdmitTransaction(route.Generation.ID(), bytes, finishing)
}

// isFull reports whether a range that this broker leads rejects records for lack of disk space.
func (n *cluster) isFull(start token.Token) bool { return n.admitTransaction(start, 1, false) != nil }
