// Package placement computes the ranges of the ring and their natural replicas. A placement is a
// pure function of the brokers and their zones (R2, R5 and R6 in docs/internals/design.md).
// Package ownership moves the cluster toward it.
package placement

import (
	"slices"
	"sort"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// ReplicationFactor is the number of replicas of a range in a cluster of at least that size.
const ReplicationFactor = 3

// Range is a part of the ring with its natural replicas.
type Range struct {
	token.Range
	Replicas []topology.Ordinal // the leader, then the followers in failover order
}

// Leader returns the natural leader.
func (r Range) Leader() topology.Ordinal { return r.Replicas[0] }

// Placement assigns every token to its natural replicas. It is immutable.
type Placement struct {
	Ranges []Range // sorted by start; the first starts at token.Min

	ring    []topology.Ordinal // all brokers in token order
	zones   Zones
	perZone int // most replicas of a range in one zone
}

// New returns the placement of len(zones) brokers.
func New(zones Zones) *Placement {
	p := Ring(len(zones))
	if len(zones) > ReplicationFactor && len(zones) <= MaxBalanced {
		p.Ranges, p.zones, p.perZone = balance(zones), slices.Clone(zones), zones.ReplicasPerZone()
	}
	return p
}

// Ring returns the placement in which each of n brokers leads the range that starts at its token,
// and the next two brokers follow (R2). It ignores zones. A stored history may have these ranges at
// any size, and ownership then moves them toward New.
func Ring(n int) *Placement {
	p := &Placement{perZone: ReplicationFactor}
	for _, o := range token.Ring(n) {
		p.ring = append(p.ring, topology.Ordinal(o))
	}
	for i, r := range token.Ranges(n) {
		replicas := make([]topology.Ordinal, min(ReplicationFactor, n))
		for k := range replicas {
			replicas[k] = p.ring[(i+k)%n]
		}
		p.Ranges = append(p.Ranges, Range{r, replicas})
	}
	return p
}

// Size returns the number of brokers.
func (p *Placement) Size() int { return len(p.ring) }

// At returns the range that contains t.
func (p *Placement) At(t token.Token) Range { return p.Ranges[p.index(t)] }

func (p *Placement) index(t token.Token) int {
	return sort.Search(len(p.Ranges), func(i int) bool { return p.Ranges[i].Start > t }) - 1
}

// Inside returns the ranges that start within r and after r.Start.
func (p *Placement) Inside(r token.Range) []Range {
	from := p.index(r.Start) + 1
	to := from
	for to < len(p.Ranges) && r.Contains(p.Ranges[to].Start) {
		to++
	}
	return p.Ranges[from:to]
}

// Pieces cuts the ring at the starts of the placement's ranges and at the given tokens.
func (p *Placement) Pieces(cuts []token.Token) []token.Range {
	starts := slices.Clone(cuts)
	for _, r := range p.Ranges {
		starts = append(starts, r.Start)
	}
	slices.Sort(starts)
	starts = slices.Compact(starts)
	pieces := make([]token.Range, len(starts))
	for i, start := range starts {
		pieces[i] = token.Range{Start: start, End: starts[(i+1)%len(starts)]}
	}
	return pieces
}

// Candidates returns all brokers in order of preference as replicas of t: the natural replicas,
// then the others in ring order from the natural leader.
func (p *Placement) Candidates(t token.Token) []topology.Ordinal {
	natural := p.At(t).Replicas
	list, from := slices.Clone(natural), slices.Index(p.ring, natural[0])
	for i := range p.ring {
		if o := p.ring[(from+i)%len(p.ring)]; !slices.Contains(natural, o) {
			list = append(list, o)
		}
	}
	return list
}

// ZoneSafe reports whether no zone has more of the replicas than R6 allows.
func (p *Placement) ZoneSafe(replicas []topology.Ordinal) bool {
	_, n := p.zones.Fullest(replicas)
	return n <= p.perZone
}
