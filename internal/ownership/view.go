package ownership

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership/history"
)

// view is an immutable snapshot of a Machine, which other goroutines read without locking.
type view struct {
	changed     chan struct{} // closed when there is a newer view
	routes      []Route       // by start
	ranges      []RangeInfo
	generations []topology.Generation
	recoveries  []topology.Decision
	self        topology.BrokerInfo
	disks       diskTable
	digest      topology.Digest
	left        bool
	released    bool
	bootstrap   string // what genesis waits for
	placement   *placement.Placement
	zones       placement.Zones
}

// A view is published in order with the effects of the Step that it describes.
func (*view) effect() {}

// newView takes a snapshot. It shares what has not changed with old, which may be nil.
func newView(m *Machine, old *view) *view {
	v := &view{
		changed: make(chan struct{}), routes: m.Routes(), ranges: m.Info(), self: m.Self(), digest: m.gossiper.digest(),
		left: m.Left(), released: m.Released(), bootstrap: m.bootstrapper.waitingFor(),
		disks: maps.Clone(m.disks.known), placement: m.planner.placement(), zones: m.Zones(),
	}
	if old != nil && slices.Equal(old.digest.Open, m.history.OpenIDs()) {
		v.generations = old.generations
		v.recoveries = old.recoveries
	} else {
		v.generations = m.Generations()
		v.recoveries = m.Recoveries()
	}
	return v
}

// publish stores a view and wakes the waiters of the previous one.
func (r *Runner) publish(v *view) {
	old := r.view.Swap(v)
	if old != nil {
		close(old.changed)
	}
	r.metrics.countRanges(v)
}

// stale reports whether the view is outdated in a way that no Changed effect announces.
func (v *view) stale(m *Machine) bool {
	for i := range v.ranges {
		if r := &v.ranges[i]; r.Waits != m.members.waitingFor(&r.Generation) {
			return true
		}
	}
	return v.placement != m.planner.placement() || v.self.Epoch != m.size.current().Epoch || v.left != m.Left() ||
		v.released != m.Released() || v.bootstrap != m.bootstrapper.waitingFor()
}

// Released is Machine.Released.
func (r *Runner) Released() bool { return r.view.Load().released }

// BootstrapStatus describes what genesis waits for. It is empty once the cluster has formed (O11, O14).
func (r *Runner) BootstrapStatus() string { return r.view.Load().bootstrap }

// Route returns the route of the range that contains start, or false before genesis.
func (r *Runner) Route(start token.Token) (Route, bool) {
	routes := r.view.Load().routes
	i, found := slices.BinarySearchFunc(routes, start, func(x Route, t token.Token) int { return cmp.Compare(x.Generation.Start, t) })
	if !found {
		i-- // the preceding range
	}
	if i < 0 {
		i = len(routes) - 1 // the range that wraps
	}
	if i < 0 || !routes[i].Generation.Contains(start) {
		return Route{}, false
	}
	return routes[i], true
}

// Lead returns the version of the generation that contains start, if this broker leads it. It returns
// topology.ErrNotLeader if another broker does, and topology.ErrUnavailable if none does yet.
func (r *Runner) Lead(start token.Token) (topology.Version, error) {
	route, ok := r.Route(start)
	switch {
	case !ok:
		return 0, fmt.Errorf("no leader has been elected yet: %w", topology.ErrUnavailable)
	case route.Here:
		return route.Generation.Version, nil
	case route.Sealed, route.Generation.Leader == r.cfg.Machine.Self:
		return 0, fmt.Errorf("a leader change is in progress: %w", topology.ErrUnavailable)
	}
	return 0, ledByError(route.Generation.Leader)
}

// ledByError names a range's leader. It is formatted lazily, as followers get one for each append.
type ledByError topology.Ordinal

func (e ledByError) Error() string {
	return fmt.Sprintf("broker %d leads the range: %v", int(e), topology.ErrNotLeader)
}

func (ledByError) Unwrap() error { return topology.ErrNotLeader }

// Changed is closed at the next change of Route, Generations or Ranges. Call it before them.
func (r *Runner) Changed() <-chan struct{} { return r.view.Load().changed }

// Routes returns the open generations by start. The caller must not modify them.
func (r *Runner) Routes() []Route { return r.view.Load().routes }

// Zones returns the last known zone of each broker (R7). The caller must not modify it.
func (r *Runner) Zones() placement.Zones { return r.view.Load().zones }

// Pieces divides the ring wherever a range starts now or will start under the current placement. Each
// piece has a single leader before, during and after a rebalance.
func (r *Runner) Pieces() []token.Range {
	v := r.view.Load()
	starts := make([]token.Token, len(v.routes))
	for i := range v.routes {
		starts[i] = v.routes[i].Generation.Start
	}
	return v.placement.Pieces(starts)
}

// Ranges returns the Routes with the brokers that each waits for.
func (r *Runner) Ranges() []RangeInfo { return r.view.Load().ranges }

// Generations returns the committed generations, parents first. The caller must not modify them.
func (r *Runner) Generations() []topology.Generation { return r.view.Load().generations }

// Recoveries is Machine.Recoveries. The caller must not modify them.
func (r *Runner) Recoveries() []topology.Decision { return r.view.Load().recoveries }

// Holders is Machine.Holders.
func (r *Runner) Holders(of token.Range) []topology.Ordinal { return holders(of, r.Generations()) }

// PowerLoss returns when a part of a range last resumed after a power loss (O21), or the zero time.
func (r *Runner) PowerLoss(of token.Range) time.Time {
	for _, g := range slices.Backward(r.view.Load().generations) {
		if g.Reason == topology.ReasonPowerLoss && history.Overlap(g.Range, of) {
			return time.UnixMilli(g.Timestamp).UTC()
		}
	}
	return time.Time{}
}

// AllDisksLost is Machine.AllDisksLost.
func (r *Runner) AllDisksLost(o topology.Ordinal) bool {
	v := r.view.Load()
	return v.disks.allLost(o, v.generations)
}

// ClusterID returns the cluster id, which is zero before genesis.
func (r *Runner) ClusterID() uuid.UUID { return r.view.Load().self.Cluster }

// Self describes this broker to its peers.
func (r *Runner) Self() topology.BrokerInfo { return r.view.Load().self }

// Digest summarizes this broker's state for its peers (O13).
func (r *Runner) Digest() topology.Digest { return r.view.Load().digest }

// Admit returns nil if a broker may join, and otherwise ErrSuperseded, ErrRestoredCopy,
// ErrOtherCluster or ErrSameOrdinal.
func (r *Runner) Admit(info topology.BrokerInfo) error {
	v := r.view.Load()
	return admit(info, v.self.Ordinal, v.self.Cluster, v.disks)
}
