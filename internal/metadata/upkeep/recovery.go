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
	v, err := look(ctx, s)
	if err != nil {
		return nil, err
	}
	open, err := v.begun()
	if err != nil {
		return nil, err
	}
	for _, g := range open {
		affected, stillLost := false, false
		for _, l := range losses {
			affected = affected || overlap(l.generation.Range, g.Range)
			stillLost = stillLost || l.generation.ID() == g.ID()
		}
		atLeader := statusOf(v.Surveys[g.Leader].Ranges, g.ID())
		recovered := !stillLost && atLeader.State == topology.RangeOpen
		if affected && !recovered {
			why := cmp.Or(atLeader.Waits, statusOf(v.Ranges, g.ID()).Waits, "no leader")
			closed = append(closed, fmt.Sprintf("%s (%s)", rangeName(g.Range), why))
		}
	}
	return closed, nil
}

// statusOf returns the status of a generation, or the zero value if it is not in the list.
func statusOf(list []topology.RangeStatus, id topology.GenerationID) topology.RangeStatus {
	i := slices.IndexFunc(list, func(r topology.RangeStatus) bool { return r.Generation.ID() == id })
	if i < 0 {
		return topology.RangeStatus{}
	}
	return list[i]
}
