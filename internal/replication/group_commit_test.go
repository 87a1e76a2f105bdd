package replication

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// P1: each batch of a group commit has its own outcome, in every order of accepted (a), rejected (r)
// and deleted (d) batches, and the buffers are released exactly once. The leader's write ends last,
// so that it drops the last reference to the group commit.
func TestP1RejectedBatchesInAGroupCommit(t *testing.T) {
	patterns := []string{""}
	for i := 0; len(patterns[i]) < 3; i++ {
		patterns = append(patterns, patterns[i]+"a", patterns[i]+"r", patterns[i]+"d")
	}
	logs := map[rune]topology.LogID{'a': testLog(0), 'd': testLog(1), 'r': {Topic: [16]byte{2}}}
	for _, brokers := range []int{1, 3} {
		for _, pattern := range patterns[1:] {
			t.Run(fmt.Sprintf("%d/%s", brokers, pattern), func(t *testing.T) {
				c := newCluster(t, brokers)
				c.connectAll()
				c.open(c.generation(1, 0))
				for _, b := range c.brokers {
					b.fails[logs['d']] = topology.ErrUnknownTopic
				}
				var batches []*data.Append
				for _, kind := range pattern {
					batches = append(batches, &data.Append{Log: logs[kind], Batch: testBatch("v", 1)})
				}
				freed := 0
				ref := &Ref{free: func() { freed++ }}
				ref.Retain()
				leader, result := c.brokers[0], &outcome{}
				leader.rounds[1], leader.stalled = result, true
				gen := topology.GenerationID{Start: token.Min, Version: 1}
				for _, e := range leader.core.Step(c.now, &GroupCommit{ID: 1, Gen: gen, Batches: batches, Ref: ref}) {
					leader.carryOut(e)
					if s, ok := e.(*Send); ok {
						for _, held := range s.Refs {
							held.Release()
						}
					}
				}
				c.run()
				if freed > 0 && strings.ContainsAny(pattern, "ad") {
					t.Fatal("the buffers were released while the store had them")
				}
				leader.stalled = false
				c.run()

				if result.done != 1 || freed != 1 {
					t.Fatalf("resolved %d times, released %d times", result.done, freed)
				}
				for i, kind := range pattern {
					if err := result.errs[i]; kind == 'a' && err != nil || kind != 'a' && !errors.Is(err, topology.ErrUnknownTopic) {
						t.Errorf("batch %d (%c): %v", i, kind, err)
					}
				}
				c.append(0, 1, 0)
				c.run()
				if g := leader.core.gens.byID[gen]; g.lead.pendingBytes != 0 || len(g.lead.pending) != 0 {
					t.Errorf("the leader still holds %d bytes in %d group commits", g.lead.pendingBytes, len(g.lead.pending))
				}
			})
		}
	}
}
