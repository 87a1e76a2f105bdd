package replication

import (
	"errors"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// This file decides whom repair asks and when it gives up. It does no I/O, so that the simulator
// runs the same policy as the repairer.

// RepairSources lists the other brokers that may have older spans of g's range, its replicas first.
// holders are the range's current and former replicas.
func RepairSources(self topology.Ordinal, g *topology.Generation, holders []topology.Ordinal) []topology.Ordinal {
	var list []topology.Ordinal
	add := func(o topology.Ordinal) {
		if o != self && !slices.Contains(list, o) {
			list = append(list, o)
		}
	}
	for _, r := range g.Replicas {
		add(r.Ordinal)
	}
	for _, o := range holders {
		add(o)
	}
	for o := range topology.Ordinal(g.ClusterSize) {
		add(o)
	}
	return list
}

// GapSearch collects the results of asking each source once for a gap (P4).
type GapSearch struct {
	givenUp, departed func(topology.Ordinal) bool

	neverStored    []data.OffsetRange // no broker that responded holds these, even as damaged
	inconclusive   bool               // a source that is expected to respond may have the records
	awaitsDeparted bool               // a departed source may have them
}

// NewGapSearch starts a search. givenUp and departed are as in Config.
func NewGapSearch(gap data.OffsetRange, givenUp, departed func(topology.Ordinal) bool) *GapSearch {
	return &GapSearch{givenUp: givenUp, departed: departed, neverStored: []data.OffsetRange{gap}}
}

// foundDamaged records offsets that a broker stores but cannot read.
func (s *GapSearch) foundDamaged(damaged []data.OffsetRange) {
	for _, d := range damaged {
		s.neverStored = without(s.neverStored, d)
	}
}

// Asked records the result of a fetch that did not fill the gap.
func (s *GapSearch) Asked(p topology.Piece, err error) {
	bounds, outOfRange := errors.AsType[*data.OutOfRange](err)
	aboveItsEnd := outOfRange && bounds.Start <= p.From
	switch {
	case err == nil || aboveItsEnd: // the source has confirmed that it has no more
	case s.givenUp(p.Source):
	case s.departed(p.Source):
		s.awaitsDeparted = true
	default:
		s.inconclusive = true
	}
}

// Nowhere returns the parts of left, the unfilled rest of the gap, that no source can supply. Every
// source must have been asked. margins are the log's offsets that are known to have no records.
func (s *GapSearch) Nowhere(left []data.OffsetRange, margins topology.Margins) []data.OffsetRange {
	if s.inconclusive {
		return nil
	}
	if s.awaitsDeparted {
		// A departed broker is expected back only for records that it did not hand over. The catalog
		// remembers the offsets that have none, which this broker forgets when it restarts.
		for _, m := range margins {
			s.neverStored = without(s.neverStored, data.OffsetRange{From: m[0], To: m[1]})
		}
		for _, awaited := range s.neverStored {
			left = without(left, awaited)
		}
	}
	return left
}
