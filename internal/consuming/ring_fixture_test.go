package consuming

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// thirds is a ring of three ranges, whose leaders are those of a view.
type thirds struct {
	view        *clusterview.View
	generations offsets.Generations
}

func (r thirds) Leaders() (leaders []call.Leader) {
	for _, third := range token.Ranges(3) {
		leader, err := r.view.Leaders.Leader(third.Start)
		if err != nil || !r.view.IsUp(leader) {
			leader = call.NoLeader
		}
		leaders = append(leaders, call.Leader{Range: third, Broker: leader})
	}
	return leaders
}

func (r thirds) Serving(_ context.Context, third token.Range, needs call.Needs) (topology.Version, error) {
	_, hasLogs := r.generations.Begin(topology.LogID{}, third.Start)
	if needs == call.InternalLogs && !hasLogs {
		return 0, topology.ErrUnavailable
	}
	return r.view.Lease.Serve(third.Start)
}

func (r thirds) Confirm(ctx context.Context, third token.Range) error {
	return r.view.Quorum.Confirm(ctx, third.Start, time.Now())
}

func (thirds) HoldsAllRecords(topology.LogID, topology.Layout) bool { return true }

// servedRanges returns the ranges that s leads.
func servedRanges(s *Service) call.Ranges { return call.LedBy(s.cfg.Ring, s.cfg.Cluster.Self) }
