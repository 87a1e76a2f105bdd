package lagview

import (
	"context"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/committed"
)

// growingLog has records of 100 bytes.
type growingLog struct {
	end   topology.Offset
	reads int
}

func (l *growingLog) Info(topology.LogID) data.LogInfo { return data.LogInfo{HighWatermark: l.end} }

func (l *growingLog) EstimateBacklog(_ context.Context, _ topology.LogID, from topology.Offset) committed.Backlog {
	l.reads++
	return committed.Backlog{Bytes: 100 * int64(l.end-from), Since: 1}
}

func TestBacklogGrowsBehindAnOpenTransaction(t *testing.T) {
	var cache Backlogs
	log := &growingLog{end: 2}
	visible := topology.OffsetSpan{From: 0, To: 2}
	measure := func() int64 { return cache.of(t.Context(), log, &topology.Topic{}, 0, 0, visible).Bytes }
	measure()
	if got := measure(); got != 200 || log.reads != 1 {
		t.Errorf("an idle log has %d bytes after %d reads", got, log.reads)
	}
	log.end = 5
	if got := measure(); got != 500 {
		t.Errorf("the log has grown to 500 bytes, and the backlog is %d", got)
	}
}
