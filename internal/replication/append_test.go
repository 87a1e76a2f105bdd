package replication

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/topology"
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
	nodes[0].Append(ctx, g.ID(), []*data.Append{{Log: testLog(0), Batch: testBatch("x", 1)}, rejected})
	if rejected.Err == nil || errors.Is(rejected.Err, topology.ErrOutcomeUnknown) {
		t.Errorf("got %v, want a definite rejection", rejected.Err)
	}
}
