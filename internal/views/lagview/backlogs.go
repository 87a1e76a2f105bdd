package lagview

import (
	"context"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/committed"
)

// Backlogs caches Logs.EstimateBacklog, which reads the log. Groups at the same offset share a result, and
// a group that stays behind on an idle partition costs no read in each sample. The zero value is empty.
type Backlogs struct {
	mu    sync.Mutex
	known map[logOffset]measuredBacklog
}

const (
	maxCachedBacklogs = 1 << 15
	// A backlog can change while its log keeps its bounds: seldom by repair, and often by compaction.
	backlogLife      = 10 * time.Minute
	briefBacklogLife = time.Second // also for a failed measurement
)

type logOffset struct {
	log    topology.LogID
	offset topology.Offset
}

type measuredBacklog struct {
	committed.Backlog
	bounds topology.OffsetSpan // of the log, as readers see it
	stored topology.Offset     // its high watermark here, which also moves behind an open transaction
	until  time.Time
}

// of returns the backlog from offset on, in a partition with the given bounds. If it is unknown, the monitor
// estimates the age.
func (c *Backlogs) of(ctx context.Context, logs Logs, t *topology.Topic, p topology.Partition, offset topology.Offset, bounds topology.OffsetSpan) committed.Backlog {
	key := logOffset{t.Log(p), offset}
	stored := logs.Info(key.log).HighWatermark
	c.mu.Lock()
	b := c.known[key]
	c.mu.Unlock()
	if b.bounds == bounds && b.stored == stored && time.Now().Before(b.until) {
		return b.Backlog
	}

	b = measuredBacklog{Backlog: logs.EstimateBacklog(ctx, key.log, offset), bounds: bounds, stored: stored, until: time.Now().Add(backlogLife)}
	if t.Config.Compacts() || b.Since == 0 || ctx.Err() != nil {
		b.until = time.Now().Add(briefBacklogLife)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.known == nil || len(c.known) == maxCachedBacklogs {
		c.known = map[logOffset]measuredBacklog{}
	}
	c.known[key] = b
	return b.Backlog
}
