package ownership

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/placement"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// view is what a Machine knows, as others may read it without waiting. It never changes.
type view struct {
	number      uint64
	changed     chan struct{} // closed when there is a newer view
	routes      []Route       // by start
	ranges      []RangeInfo
	generations []topology.Generation
	self        topology.BrokerInfo
	disks       map[uuid.UUID]DiskInfo
	digest      topology.Digest
	left        bool
	released    bool
	founding    string // what the first decision waits for
	placement   *placement.Placement
	zones       placement.Zones
}

// publish makes a new view and wakes those that wait for it. It runs in the goroutine of Run, after the effects of a step
// were handed over: nobody sees a generation that replication was not told of.
func (r *Runner) publish() {
	m, old := r.machine, r.view.Load()
	v := &view{
		changed: make(chan struct{}), routes: m.Routes(), ranges: m.Info(), self: m.Self(), digest: m.digest(), left: m.Left(), released: m.Released(), founding: m.founding(),
		disks: map[uuid.UUID]DiskInfo{}, placement: m.placement(), zones: m.Zones(),
	}
	for _, d := range m.diskList() {
		v.disks[d.Disk] = *d
	}
	if old != nil && slices.Equal(old.digest.Open, m.open) {
		v.generations = old.generations
	} else {
		v.generations = m.Generations()
	}
	if old != nil {
		v.number = old.number + 1
	}
	r.view.Store(v)
	if old != nil {
		close(old.changed)
	}
	r.metrics.show(v)
}

// stale reports whether the view is outdated in a way that no Changed effect announces.
func (v *view) stale(m *Machine) bool {
	for i := range v.ranges {
		if r := &v.ranges[i]; r.Waits != m.waits(&r.Generation) {
			return true
		}
	}
	return v.placement != m.placement() || v.self.Epoch != m.nEpoch() || v.left != m.Left() ||
		v.released != m.Released() || v.founding != m.founding()
}

// Released tells whether this broker is to leave the cluster, as N is smaller now, and nobody needs it for what is open or may
// be decided (O10). It goes once what it holds is elsewhere too (P6).
func (r *Runner) Released() bool { return r.view.Load().released }

// Founding tells, for people, what the first decision of the cluster waits for; empty once there is one (O11, O14).
func (r *Runner) Founding() string { return r.view.Load().founding }

// Route is who takes what belongs to start; false before the first decision is known.
func (r *Runner) Route(start token.Token) (Route, bool) {
	routes := r.view.Load().routes
	i, found := slices.BinarySearchFunc(routes, start, func(x Route, t token.Token) int { return cmp.Compare(x.Generation.Start, t) })
	if !found {
		i-- // the range that begins before
	}
	if i < 0 {
		i = len(routes) - 1 // the one that wraps
	}
	if i < 0 || !routes[i].Generation.Contains(start) {
		return Route{}, false
	}
	return routes[i], true
}

// Lead is the version of the open generation of start, which this broker leads. Errors: topology.ErrUnavailable while the
// range is between generations or was never decided, topology.ErrNotLeader when another broker leads it.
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

// Changed is closed at the next change of what Route, Generations or Ranges tell. Take it before looking.
func (r *Runner) Changed() <-chan struct{} { return r.view.Load().changed }

// WaitChange waits until something has changed since a number that it returned before; 0 returns at once.
func (r *Runner) WaitChange(ctx context.Context, since uint64) (uint64, error) {
	for {
		v := r.view.Load()
		if v.number+1 > since {
			return v.number + 1, nil
		}
		select {
		case <-v.changed:
		case <-ctx.Done():
			return since, ctx.Err()
		case <-r.done:
			return since, errStopped
		}
	}
}

// Routes are all latest generations, by start. The caller must not change them.
func (r *Runner) Routes() []Route { return r.view.Load().routes }

// Zones returns the last known zone of each broker (R7). The caller must not modify it.
func (r *Runner) Zones() placement.Zones { return r.view.Load().zones }

// Pieces cuts the ring wherever a range starts now or will start under the current placement. Each
// piece has a single leader before, during and after a rebalance.
func (r *Runner) Pieces() []token.Range {
	v := r.view.Load()
	starts := make([]token.Token, len(v.routes))
	for i := range v.routes {
		starts[i] = v.routes[i].Generation.Start
	}
	return v.placement.Pieces(starts)
}

// Ranges are the Routes with what each waits for.
func (r *Runner) Ranges() []RangeInfo { return r.view.Load().ranges }

// Generations are all that were committed, parents first. The caller must not change them.
func (r *Runner) Generations() []topology.Generation { return r.view.Load().generations }

// Holders are the brokers that were replicas of any generation over a part of r with a disk that may still be there, the latest
// first: who may hold older stretches (P6), also those that have left the cluster since.
func (r *Runner) Holders(of token.Range) []topology.Ordinal {
	v := r.view.Load()
	var list []topology.Ordinal
	for _, g := range slices.Backward(v.generations) {
		if !overlap(g.Range, of) {
			continue
		}
		for _, rep := range g.Replicas {
			if !v.disks[rep.Disk].Superseded && !slices.Contains(list, rep.Ordinal) {
				list = append(list, rep.Ordinal)
			}
		}
	}
	return list
}

// GivenUp tells whether all disks that are known of a broker are superseded (O12, O17): until it comes with another one, nothing that was
// stored is there.
func (r *Runner) GivenUp(o topology.Ordinal) bool {
	known := false
	for _, d := range r.view.Load().disks {
		if d.Ordinal == o && !d.Superseded {
			return false
		}
		known = known || d.Ordinal == o
	}
	return known
}

// ClusterID is the id that genesis made; zero before it is known.
func (r *Runner) ClusterID() uuid.UUID { return r.view.Load().self.Cluster }

// Self is what this broker says of itself.
func (r *Runner) Self() topology.BrokerInfo { return r.view.Load().self }

// Digest is what this broker knows, in short (O13).
func (r *Runner) Digest() topology.Digest { return r.view.Load().digest }

// Admit tells whether a broker may take part; nil when it may. Errors: ErrSuperseded, ErrRestoredCopy, ErrOtherCluster,
// ErrSameOrdinal.
func (r *Runner) Admit(info topology.BrokerInfo) error {
	v := r.view.Load()
	return admit(info, v.self.Ordinal, v.self.Cluster, func(disk uuid.UUID) (DiskInfo, bool) {
		d, ok := v.disks[disk]
		return d, ok
	})
}
