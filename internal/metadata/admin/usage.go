package admin

import (
	"context"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// TopicUsage sums up the partitions in some ranges that this broker leads. It omits those that it cannot read.
func (a *Admin) TopicUsage(ctx context.Context, _ call.None, ranges call.Ranges) (map[uuid.UUID]topology.TopicUsage, error) {
	usage, since := map[uuid.UUID]topology.TopicUsage{}, time.Now().Add(-topology.RateWindow)
	for _, t := range a.cfg.Topics.List() {
		for p := range topology.Partition(t.Partitions) {
			if !ranges.Contains(t.PartitionToken(p)) || ctx.Err() != nil {
				continue
			}
			info, margins, u := a.cfg.Logs.Info(t.Log(p)), t.MarginsOf(p), usage[t.ID]
			decided, _ := a.cfg.DecidedEnd(t.Log(p), t.Layout())
			lacksTail := info.HighWatermark < decided.End // as a new leader may (P2)
			info.Start = max(info.Start, decided.Start)
			info.HighWatermark = max(info.HighWatermark, decided.End)
			if lacksTail || info.Newest.After(since) {
				from, err := a.cfg.Logs.OffsetForTime(t.Log(p), since)
				if err != nil {
					continue
				}
				u.Recent += margins.Count(min(from, info.HighWatermark), info.HighWatermark)
			}
			u.Records += margins.Count(a.cfg.Archive.Start(t.Log(p), info.Start), info.HighWatermark)
			u.Partitions, u.Bytes = u.Partitions+1, u.Bytes+info.Bytes
			usage[t.ID] = u
		}
	}
	return usage, nil
}
