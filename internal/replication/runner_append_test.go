package replication

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// If its outcome were unknown, deduplication would accept the producer's next batch after it.
func TestRunnerOutcomesOfRejectedBatchAfterTimeout(t *testing.T) {
	nodes := startNodes(t, 3)
	g := nodeGeneration(nodes, 1, 0)
	nodes[0].Open(g, nil, time.Time{}) // without a quorum
	eventually(t, "broker 0 leads", nodes[0].leads)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	rejected := &data.Append{Log: testLog(1), Batch: []byte("truncated")}
	nodes[0].Append(ctx, g.ID(), []*data.Append{{Log: testLog(0), Batch: testBatch("x", 1)}, rejected}, nil)
	if rejected.Err == nil || errors.Is(rejected.Err, topology.ErrOutcomeUnknown) {
		t.Errorf("got %v, want a definite rejection", rejected.Err)
	}
}

// P1: an append waits while the window is full, and fails as not written at its deadline.
func TestP1AppendWaitsForTheWindow(t *testing.T) {
	n := startNodes(t, 1)[0]
	n.Open(nodeGeneration([]*node{n}, 1, 0), nil, time.Time{})
	eventually(t, "it leads", n.leads)
	hold := func(bytes int64) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.core.gens.sorted[0].lead.pendingBytes += bytes
	}
	hold(n.core.cfg.Window)
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
	defer cancel()
	round := []*data.Append{{Log: testLog(0), Batch: testBatch("x", 1)}}
	n.Append(ctx, topology.GenerationID{Start: token.Min, Version: 1}, round, nil)
	if !errors.Is(round[0].Err, topology.ErrUnavailable) || n.released.Load() != 1 || n.store.Info(testLog(0)).End != 0 {
		t.Fatalf("%v, %d buffers released", round[0].Err, n.released.Load())
	}
	done := make(chan *data.Append, 1)
	go func() { done <- n.write(t, 1, 0)[0] }()
	select {
	case <-done:
		t.Fatal("written above the window")
	case <-time.After(20 * time.Millisecond):
	}
	hold(-n.core.cfg.Window)
	if a := <-done; a.Err != nil || a.Base != 0 {
		t.Errorf("base %d: %v", a.Base, a.Err)
	}
}

// P16: a later append may follow only batches that all have offsets.
func TestP16OrderedNeedsEveryOffset(t *testing.T) {
	for _, c := range []struct {
		name    string
		brokers int
		second  []byte
		want    bool
	}{
		{"all have offsets", 3, testBatch("y", 1), true},
		{"one is rejected", 3, []byte("truncated"), false},
		{"no followers", 1, testBatch("y", 1), false},
	} {
		t.Run(c.name, func(t *testing.T) {
			nodes := startNodes(t, c.brokers)
			g := nodeGeneration(nodes, 1, 0)
			nodes[0].Open(g, nil, time.Time{})
			eventually(t, "broker 0 leads", nodes[0].leads)
			ctx, cancel := context.WithCancel(t.Context())
			cancel() // it must not wait for a quorum
			ordered := false
			batches := []*data.Append{{Log: testLog(0), Batch: testBatch("x", 1)}, {Log: testLog(0), Batch: c.second}}
			nodes[0].Append(ctx, g.ID(), batches, func() { ordered = true })
			if ordered != c.want {
				t.Errorf("ordered = %t, want %t", ordered, c.want)
			}
		})
	}
}
