package ownership

import (
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// maxZoneWait is how long an added broker has to start and report its zone.
const maxZoneWait = 2 * time.Minute

// planner holds the placement that this broker moves the cluster toward (R5), and builds the
// successors that a decision names.
type planner struct {
	*knowledge

	zones map[topology.Ordinal]topology.BrokerZone // persisted (R7)
	cache placementCache
}

// placementCache holds what is too costly to compute in every Step.
type placementCache struct {
	placement *placement.Placement   // nil until it is needed
	outdated  bool                   // a zone has changed; the next Tick drops the cache, which batches changes
	relevant  []*topology.Generation // nil after a decision
}

func newPlanner(k *knowledge, zones []topology.BrokerZone) *planner {
	p := &planner{knowledge: k, zones: map[topology.Ordinal]topology.BrokerZone{}}
	for _, z := range zones {
		p.zones[z.Ordinal] = z
	}
	p.zones[k.cfg.Self] = topology.BrokerZone{Ordinal: k.cfg.Self, Zone: k.cfg.Zone}
	return p
}

func (p *planner) placement() *placement.Placement {
	c, n := &p.cache, p.size.n()
	if c.placement == nil || c.placement.Size() != n {
		*c = placementCache{placement: placement.New(p.zonesOf(n))}
	}
	return c.placement
}

func (p *planner) refresh() {
	if p.cache.outdated {
		p.cache = placementCache{}
	}
}

func (p *planner) historyChanged() { p.cache.relevant = nil }

// relevant returns the open generations that name this broker or a decommissioning one, or that
// overlap this broker's natural ranges.
func (p *planner) relevant() []*topology.Generation {
	if target := p.placement(); p.cache.relevant == nil {
		p.cache.relevant = slices.DeleteFunc(slices.Clone(p.history.Open()), func(g *topology.Generation) bool {
			_, named := g.Replica(p.cfg.Self)
			_, splits := p.splitPoint(g, p.cfg.Self)
			return !named && !splits && !p.size.namesDecommissioning(g) && target.At(g.Start).Leader() != p.cfg.Self
		})
	}
	return p.cache.relevant
}

// zonesOf returns the last known zones of the first n brokers.
func (p *planner) zonesOf(n int) placement.Zones {
	zones := make(placement.Zones, n)
	for o := range topology.Ordinal(n) {
		zones[o] = p.zones[o].Zone
	}
	return zones
}

// awaitsZones reports whether the placement's followers are provisional, because an added broker has not
// reported its zone yet (R7). Moving toward them would pause ranges and start copies, only to undo both.
func (p *planner) awaitsZones() bool {
	if p.cfg.Zone == "" || p.since(p.size.resizedAt) >= maxZoneWait {
		return false
	}
	for o := range topology.Ordinal(p.size.n()) {
		_, known := p.zones[o]
		if !known && !p.members.isUp(o) {
			return true
		}
	}
	return p.cache.outdated
}

// recordZone records the zone that a peer reports for itself (R7).
func (p *planner) recordZone(info topology.BrokerInfo) {
	if _, known := p.zones[info.Ordinal]; known || info.Zone != "" {
		p.setZone(topology.BrokerZone{Ordinal: info.Ordinal, Zone: info.Zone, Started: info.ReadyFrom})
	}
}

// mergeZones records newer second-hand zones of brokers that are down (R7).
func (p *planner) mergeZones(list []topology.BrokerZone) {
	for _, z := range list {
		if old, known := p.zones[z.Ordinal]; z.Ordinal >= 0 && p.isAbsent(z.Ordinal) && (!known || z.Started > old.Started) {
			p.setZone(z)
		}
	}
}

func (p *planner) isAbsent(o topology.Ordinal) bool {
	return !p.members.isUp(o) && !p.size.decommissioning(o)
}

func (p *planner) setZone(z topology.BrokerZone) {
	old := p.zones[z.Ordinal]
	if z == old {
		return
	}
	p.zones[z.Ordinal] = z
	p.persist([]KV{zoneKV(z)})
	if z.Zone != old.Zone {
		p.cache.outdated = true
		p.log(Info, "peer zone updated", Field{"peer", int(z.Ordinal)}, Field{"from", old.Zone}, Field{"to", z.Zone})
	}
}

// absentZones returns the zones of the brokers that are down, and so cannot report their own.
func (p *planner) absentZones() (list []topology.BrokerZone) {
	for o, z := range p.zones {
		if p.isAbsent(o) {
			list = append(list, z)
		}
	}
	slices.SortFunc(list, func(a, b topology.BrokerZone) int { return int(a.Ordinal - b.Ordinal) })
	return list
}

// successor returns the generation, led by this broker, that follows one parent or joins two.
func (p *planner) successor(why reason, parents ...topology.Generation) topology.Generation {
	next := topology.Generation{Range: parents[0].Range, Leader: p.cfg.Self, Run: p.cfg.Run, Reason: why.name}
	for i := range parents {
		g := &parents[i]
		next.End, next.Parents = g.End, append(next.Parents, g.ID())
		next.Version = max(next.Version, g.Version+1) // O16
	}
	p.chooseFollowers(&next, p.placement(), parents...)
	return next
}

// splitPoint returns the last token inside g at which a natural range of broker o starts.
func (p *planner) splitPoint(g *topology.Generation, o topology.Ordinal) (token.Token, bool) {
	for _, r := range slices.Backward(p.placement().Inside(g.Range)) {
		if r.Leader() == o {
			return r.Start, true
		}
	}
	return 0, false
}

// split returns the two parts of g. This broker keeps the first, and o leads the second (O9). If the
// placement has changed during the attempt and o has no range there, g continues unsplit.
func (p *planner) split(g *topology.Generation, o topology.Ordinal) []topology.Generation {
	at, ok := p.splitPoint(g, o)
	if !ok {
		return []topology.Generation{p.successor(reasonFinish, *g)}
	}
	first, second := *g, *g
	first.End, first.Leader, first.Run = at, p.cfg.Self, p.cfg.Run
	second.Start, second.Leader, second.Run = at, o, p.incarnation(o)
	next := []topology.Generation{first, second}
	for i := range next {
		next[i].Version, next[i].Parents, next[i].Reason = g.Version+1, []topology.GenerationID{g.ID()}, reasonSplit.name // O16
		p.chooseFollowers(&next[i], p.placement(), *g)
	}
	return next
}

// firstGenerations returns the generations that genesis creates, one for each range of the
// placement (O11). It returns nil if a natural leader is down.
func (p *planner) firstGenerations(size Size) (next []topology.Generation) {
	target := placement.New(p.zonesOf(size.N))
	for _, r := range target.Ranges {
		if !p.members.isUp(r.Leader()) {
			return nil
		}
		g := topology.Generation{
			Range: r.Range, Version: 1, Leader: r.Leader(), Run: p.incarnation(r.Leader()), Parents: []topology.GenerationID{}, Reason: reasonGenesis.name,
		}
		if size.N == 1 {
			g.Version = max(1, p.cfg.Above+1)
		}
		p.chooseFollowers(&g, target)
		g.Epoch = size.Epoch // the current epoch may belong to another N (R4)
		next = append(next, g)
	}
	return next
}

// incarnation returns the incarnation of a broker that is up.
func (p *planner) incarnation(o topology.Ordinal) uuid.UUID {
	if o == p.cfg.Self {
		return p.cfg.Run
	}
	return p.members.peers[o].info.Run
}

// chooseFollowers completes g, which succeeds parents (R4). In order of preference, its followers are:
//
//  1. Natural replicas. One that is down counts only if it was a replica, and so has the records.
//  2. Other live brokers, so that an added broker that never starts delays nothing.
//  3. Live brokers in a zone that already has its share (R6), which 1 and 2 pass over.
//  4. Natural replicas that are down, as long as a majority is up.
//  5. Decommissioning replicas, if there is no live majority without them.
func (p *planner) chooseFollowers(g *topology.Generation, target *placement.Placement, parents ...topology.Generation) {
	g.TxLeader, g.ClusterSize, g.Epoch, g.Status = p.cfg.Self, target.Size(), p.size.current().Epoch, topology.StatusProposed
	g.Followers = []topology.Ordinal{}
	g.Replicas = []topology.Replica{{Ordinal: g.Leader, Disk: p.diskFor(g.Leader, parents)}}
	live := 1
	add := func(o topology.Ordinal, up bool) {
		r := topology.Replica{Ordinal: o, Disk: p.diskFor(o, parents)}
		if _, named := g.Replica(o); named || len(g.Replicas) >= placement.ReplicationFactor || r.Disk == uuid.Nil || p.disks.superseded(r) {
			return
		}
		g.Followers, g.Replicas = append(g.Followers, o), append(g.Replicas, r)
		if up {
			live++
		}
	}
	want, ring := min(placement.ReplicationFactor, target.Size()), target.Candidates(g.Start)
	for i, o := range ring {
		_, wasReplica := replicaIn(parents, o)
		up, kept := p.members.isUp(o), i < want && (len(parents) == 0 || wasReplica)
		if (up || kept) && len(g.Replicas) < want && target.ZoneSafe(append([]topology.Ordinal{o, g.Leader}, g.Followers...)) {
			add(o, up)
		}
	}
	for _, o := range ring {
		if p.members.isUp(o) && len(g.Replicas) < want {
			add(o, true)
		}
	}
	for _, o := range ring[:want] {
		if len(g.Replicas) < want && live >= topology.Majority(len(g.Replicas)+1) {
			add(o, false)
		}
	}
	for i := range parents {
		for _, r := range parents[i].Replicas {
			if live < topology.Majority(len(g.Replicas)) && p.members.available(r) {
				add(r.Ordinal, true)
			}
		}
	}
}

// replicaIn returns broker o as a replica of the first generation that names it.
func replicaIn(gens []topology.Generation, o topology.Ordinal) (topology.Replica, bool) {
	for i := range gens {
		if r, ok := gens[i].Replica(o); ok {
			return r, true
		}
	}
	return topology.Replica{}, false
}

// diskFor returns the disk with which a successor names broker o. A broker keeps the disk with which
// it was last named until it is up with one that has replaced it (O12).
func (p *planner) diskFor(o topology.Ordinal, parents []topology.Generation) uuid.UUID {
	peer := p.members.peers[o]
	switch r, named := replicaIn(parents, o); {
	case o == p.cfg.Self:
		return p.cfg.Disk
	case named && !p.members.hasNewDisk(r):
		return r.Disk
	case peer != nil:
		return peer.info.Disk
	}
	return p.disks.current(o)
}
