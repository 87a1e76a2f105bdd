package history

import (
	"errors"
	"slices"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// generation returns a generation whose only replica is broker 0.
func generation(start, end token.Token, v topology.Version) topology.Generation {
	return topology.Generation{Range: token.Range{Start: start, End: end}, Version: v, Replicas: []topology.Replica{{}}}
}

func id(start token.Token, v topology.Version) topology.GenerationID {
	return topology.GenerationID{Start: start, Version: v}
}

func decision(closes topology.GenerationID, next ...topology.Generation) *topology.Decision {
	return &topology.Decision{Closes: []topology.GenerationID{closes}, Next: next, Ends: []topology.LogEnd{{End: 7}}}
}

// twoRanges returns a history in which [0, 100) has reached a version, and [100, 0) is at version 1.
func twoRanges(version topology.Version) *History {
	h := New(uuid.Nil)
	h.Add(decision(topology.Genesis, generation(0, 100, 1), generation(100, 0, 1)))
	for v := topology.Version(1); v < version; v++ {
		h.Add(decision(id(0, v), generation(0, 100, v+1)))
	}
	return h
}

func TestO16SuccessorsCoverTheClosedRange(t *testing.T) {
	h := twoRanges(3)
	for name, tc := range map[string]struct {
		next []topology.Generation
		want error
	}{
		"successor":       {[]topology.Generation{generation(0, 100, 4)}, nil},
		"split":           {[]topology.Generation{generation(0, 50, 4), generation(50, 100, 4)}, nil},
		"skipped version": {[]topology.Generation{generation(0, 100, 5)}, topology.ErrInvalid},
		"gap":             {[]topology.Generation{generation(0, 40, 4), generation(50, 100, 4)}, topology.ErrInvalid},
		"shorter range":   {[]topology.Generation{generation(0, 50, 4)}, topology.ErrInvalid},
	} {
		if err := h.ValidateRanges(decision(id(0, 3), tc.next...)); !errors.Is(err, tc.want) {
			t.Errorf("%s: got %v, want %v", name, err, tc.want)
		}
	}
}

func TestO13OnlyReplicasGetTheEnds(t *testing.T) {
	h := twoRanges(3)
	for o, wantEnds := range []int{1, 0} {
		missing, more := h.Batch(topology.Ordinal(o), h.Missing([]topology.GenerationID{id(0, 2), id(100, 1)}))
		if len(missing) != 1 || more || missing[0].Closes[0] != id(0, 2) {
			t.Fatalf("broker %d gets %v (more: %v), want the last decision", o, missing, more)
		}
		if d := missing[0]; len(d.Ends) != wantEnds || d.NoEnds != (wantEnds == 0) {
			t.Errorf("broker %d gets ends %v (NoEnds: %v), want %d", o, d.Ends, d.NoEnds, wantEnds)
		}
	}
}

func TestMergedDecisionClosesAnySkippedGeneration(t *testing.T) {
	h := twoRanges(4)
	original := h.ClosedBy(id(0, 2))
	merged := *h.Merge(2)
	if !h.Pruned(id(0, 2)) || h.Pruned(id(0, 3)) || h.Pruned(id(0, 5)) || original.Pruned || len(original.Ends) == 0 {
		t.Fatalf("merging must prune only version 2, and leave the original %+v unchanged", original)
	}
	for _, version := range []topology.Version{1, 2} {
		peer, d := twoRanges(version), merged
		peer.Attach(&d)
		if peer.Add(&d); !slices.Equal(peer.OpenIDs(), []topology.GenerationID{id(0, 3), id(100, 1)}) {
			t.Errorf("a peer at version %d has %v open", version, peer.OpenIDs())
		}
	}
}
