package history

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	slots   = 8 // the tokens at which a split can start a range
	brokers = 4
)

// randomDecision splits or joins open generations of h, or gives one to another broker.
func randomDecision(h *History, rng *rand.Rand) topology.Decision {
	i := rng.IntN(len(h.Open()))
	g := h.Open()[i]
	d := topology.Decision{Closes: []topology.GenerationID{g.ID()}, NoEnds: true}
	d.Next = []topology.Generation{generation(g.Start, g.End, g.Version+1)}
	switch middle := token.Token(rng.IntN(slots)); {
	case middle > g.Start && g.Contains(middle):
		d.Next = []topology.Generation{generation(g.Start, middle, g.Version+1), generation(middle, g.End, g.Version+1)}
	case i+1 < len(h.Open()) && rng.IntN(4) == 0:
		with := h.Open()[i+1]
		d.Closes = append(d.Closes, with.ID())
		d.Next = []topology.Generation{generation(g.Start, with.End, max(g.Version, with.Version)+1)}
	}
	for i := range d.Next {
		d.Next[i].Leader = topology.Ordinal(rng.IntN(brokers))
		d.Next[i].Replicas[0].Ordinal = d.Next[i].Leader
	}
	return d
}

// learn adds a peer's decision as the learner does, unless it is known or its parents are not.
func learn(t *testing.T, h *History, d topology.Decision) {
	t.Helper()
	if err := Validate(&d); err != nil {
		t.Fatal(err)
	}
	h.Attach(&d)
	if slices.ContainsFunc(d.Closes, func(id topology.GenerationID) bool { return !h.IsOpen(id) }) {
		return
	}
	if err := h.ValidateRanges(&d); err != nil {
		t.Fatal(err)
	}
	d.Next = slices.Clone(d.Next)
	h.Add(&d)
}

// everNamed returns which brokers the history names for each token.
func everNamed(h *History) (named [slots][brokers]bool) {
	for _, d := range h.Decisions() {
		for _, g := range d.Next {
			for at := range token.Token(slots) {
				if g.Contains(at) {
					named[at][g.Leader] = true
				}
			}
		}
	}
	return named
}

// Brokers learn parts of the history from each other, and fold arbitrary runs in between.
func TestO13FoldsFitAnyHistory(t *testing.T) {
	for seed := range uint64(30) {
		rng := rand.New(rand.NewPCG(seed, 0))
		complete := twoRanges(1)
		peers := []*History{twoRanges(1), twoRanges(1), twoRanges(1), twoRanges(1)}
		for range 300 {
			d := randomDecision(complete, rng)
			learn(t, complete, d)
			learn(t, peers[0], d)

			from := peers[rng.IntN(len(peers))]
			from.Fold(func(d *topology.Decision) bool { return d.Closes[0] != topology.Genesis && rng.IntN(5) > 0 })
			if rng.IntN(10) > 0 {
				continue
			}
			to := peers[1+rng.IntN(len(peers)-1)]
			for _, d := range from.Missing(to.OpenIDs()) {
				if rng.IntN(5) > 0 {
					learn(t, to, *d)
				}
			}
		}
		for i, h := range peers {
			for _, d := range peers[0].Missing(h.OpenIDs()) {
				learn(t, h, *d)
			}
			if !slices.Equal(h.OpenIDs(), complete.OpenIDs()) {
				t.Fatalf("seed %d: broker %d has %v open, want %v", seed, i, h.OpenIDs(), complete.OpenIDs())
			}
			if everNamed(h) != everNamed(complete) {
				t.Fatalf("seed %d: broker %d has forgotten a former replica", seed, i)
			}
		}
		if kept, made := len(peers[0].Decisions()), len(complete.Decisions()); kept > made/3 {
			t.Errorf("seed %d: %d of %d decisions remain", seed, kept, made)
		}
	}
}

func TestFoldedDecisionCoversWhatItCloses(t *testing.T) {
	h := twoRanges(3)
	for name, next := range map[string][]topology.Generation{
		"gap":           {generation(0, 40, 9), generation(50, 0, 9)},
		"overlap":       {generation(0, 60, 9), generation(50, 0, 9)},
		"older version": {generation(0, 50, 9), generation(50, 0, 2)},
	} {
		d := topology.Decision{Closes: h.OpenIDs(), Next: next, Tx: uuid.Max, NoEnds: true, Pruned: true}
		if err := h.ValidateRanges(&d); !errors.Is(err, topology.ErrInvalid) {
			t.Errorf("%s: got %v, want an invalid decision", name, err)
		}
	}
}
