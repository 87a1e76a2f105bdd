package upkeep

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Unrecovered describes each range that overlaps one of the losses and does not accept writes yet
// (O17). A range has recovered once the leader of a later generation reports it as open.
func Unrecovered(ctx context.Context, s ViewSource, losses []Loss) (closed []string, _ error) {
	overview, err := s.Overview(ctx)
	if err != nil {
		return nil, err
	}
	if len(overview.Ranges) == 0 {
		return nil, fmt.Errorf("%w: the broker knows no ranges yet", topology.ErrUnavailable)
	}
	for _, status := range overview.Ranges {
		g := status.Generation
		affected, stillLost := false, false
		for _, l := range losses {
			if overlap(l.generation.Range, g.Range) {
				affected = true
				stillLost = stillLost || g.Version <= l.generation.Version
			}
		}
		if !affected {
			continue
		}
		// Only new leaders are asked, because a request to a lost broker can take until its timeout.
		if stillLost || !openAtLeader(ctx, s, &g) {
			closed = append(closed, fmt.Sprintf("%s (%s)", rangeName(g.Range), cmp.Or(status.Waits, "no leader")))
		}
	}
	return closed, nil
}

// openAtLeader reports whether the leader of g responds and accepts writes for it.
func openAtLeader(ctx context.Context, s ViewSource, g *topology.Generation) bool {
	survey, err := s.Survey(ctx, g.Leader)
	return err == nil && slices.ContainsFunc(survey.Ranges, func(r topology.RangeStatus) bool {
		return r.Generation.ID() == g.ID() && r.State == topology.RangeOpen
	})
}
