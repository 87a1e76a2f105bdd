package data_test

import (
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// P5: with FlushInterval, a power failure loses fewer than MaxUnflushed offsets of a log, never a
// whole log, nothing of the topic log, and no snapshot that has replaced other records.
func TestP5PowerFailureLosesABoundedTail(t *testing.T) {
	const bound = 10
	r := newRig(t, func(cfg *data.Config) { cfg.Flush, cfg.MaxUnflushed = data.FlushInterval, bound })
	topics, lost := topology.TopicsTopic.Log(0), topology.Offset(0)
	for round := range 20 {
		fresh, busy, state := logID(round+1), logID(0), logID(0).Positions()
		r.put(fresh, "a", 1)
		for range round + 5 {
			r.put(busy, "b", 3)
		}
		r.put(topics, "c", 1)
		must(t, r.store.SetStart(state, r.put(state, "snapshot", 2)))
		slack := map[topology.LogID]topology.Offset{fresh: 0, busy: bound - 1, topics: 0, state: 0}
		ends := map[topology.LogID]topology.Offset{}
		for log := range slack {
			ends[log] = r.store.Info(log).End
		}
		r.fs.Crash()
		r.open()
		for log, end := range ends {
			missing := end - r.store.Info(log).End
			if lost += missing; missing > slack[log] {
				t.Fatalf("round %d: %s lost %d of %d offsets", round, log, missing, end)
			}
		}
	}
	if lost == 0 {
		t.Error("nothing was lost, so every append was flushed")
	}
}
