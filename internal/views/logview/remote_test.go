package logview

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership"
)

// After rapid growth, only the former replicas of a range may have its old records (P6).
func TestOldRecordsAreReadFromThoseWhoWereReplicas(t *testing.T) {
	gen := func(r token.Range, v topology.Version, replicas ...topology.Ordinal) topology.Generation {
		g := topology.Generation{Range: r, Version: v, Leader: replicas[0]}
		for _, o := range replicas {
			g.Replicas = append(g.Replicas, topology.Replica{Ordinal: o, Disk: uuid.UUID{1, byte(o)}})
		}
		return g
	}
	first := gen(token.Range{Start: token.Min, End: token.Min}, 1, 0, 1, 2)
	low, high := gen(token.Range{Start: token.Min, End: 0}, 2, 3, 4, 5), gen(token.Range{Start: 0, End: token.Min}, 2, 6, 7, 8)
	owner, err := ownership.New(ownership.RunnerConfig{
		Machine: ownership.Config{Self: 3, Size: 9, Rand: rand.New(rand.NewPCG(1, 1))},
		State: ownership.State{Decisions: []topology.Decision{
			{Closes: []topology.GenerationID{topology.Genesis}, Next: []topology.Generation{first}},
			{Closes: []topology.GenerationID{first.ID()}, Next: []topology.Generation{low, high}},
		}},
		Ledger: struct{ ownership.Ledger }{}, Peers: struct{ ownership.Peers }{}, Replication: struct{ ownership.Replication }{},
	})
	if err != nil {
		t.Fatal(err)
	}
	for start, want := range map[token.Token][]topology.Ordinal{-1: {4, 5, 0, 1, 2}, 1: {6, 7, 8, 0, 1, 2}} {
		if got := (&Sources{Self: 3, Ownership: owner}).Remote().Holders(start); !slices.Equal(got, want) {
			t.Errorf("what starts at %d is read from %v, want %v", start, got, want)
		}
	}
}
