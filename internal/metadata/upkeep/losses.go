package upkeep

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Loss is what becomes of one range when disks do not come back (O17).
type Loss struct {
	Range   string             `json:"range"`
	Left    []topology.Ordinal `json:"left"`    // replicas with their disks; none: nothing can be done
	Absent  []topology.Ordinal `json:"absent"`  // replicas that are neither there nor named: they must come, or be named
	Logs    int                `json:"logs"`    // known ones
	Missing int64              `json:"missing"` // records that a broker has heard of and no replica that is left holds

	generation *topology.Generation // that has lost its majority
}

// Losses are the replicas that do not answer, or are there with other disks, and what becomes of the ranges that have lost their
// majority when these disks are lost: lost, or all that are away when that is empty. A disk that its broker has replaced is lost in
// any case (O12). Errors wrap topology.ErrInvalid.
func Losses(v View, lost []topology.Replica) (away []topology.Replica, losses []Loss, _ error) {
	open, err := v.begun()
	if err != nil {
		return nil, nil, err
	}
	known := map[topology.Replica]bool{}
	replicates := map[topology.Ordinal]bool{}
	for i := range open {
		for _, r := range open[i].Replicas {
			if !known[r] && !v.holds(r) {
				away = append(away, r)
			}
			known[r] = true
			replicates[r.Ordinal] = true
		}
	}
	slices.SortFunc(away, func(a, b topology.Replica) int { return cmp.Compare(a.Ordinal, b.Ordinal) })
	for _, r := range lost {
		// The cluster checks the disk of a broker that was removed, or dropped by an earlier recovery.
		inUse := int(r.Ordinal) < v.Size && replicates[r.Ordinal]
		switch {
		case !known[r] && inUse:
			return away, nil, fmt.Errorf("%w disk: no range uses disk %s of broker %d", topology.ErrInvalid, r.Disk, r.Ordinal)
		case v.holds(r):
			return away, nil, fmt.Errorf("%w disk: broker %d is running with disk %s", topology.ErrInvalid, r.Ordinal, r.Disk)
		}
	}
	if len(lost) == 0 {
		lost = away
	}
	for _, r := range away {
		if _, answers := v.Surveys[r.Ordinal]; answers && !slices.Contains(lost, r) {
			lost = append(slices.Clip(lost), r)
		}
	}
	all := v.holders()
	for i := range open {
		if l, ok := v.loss(all, &open[i], lost); ok {
			losses = append(losses, l)
		}
	}
	return away, losses, nil
}

// holds reports whether the broker of r responds and has that disk, perhaps under the new id that it
// took after a power loss (O21).
func (v *View) holds(r topology.Replica) bool {
	return v.serves(r) || slices.Contains(v.Surveys[r.Ordinal].FormerDisks, r.Disk)
}

func (v *View) loss(all holders, g *topology.Generation, lost []topology.Replica) (Loss, bool) {
	l := Loss{Range: rangeName(g.Range), Left: []topology.Ordinal{}, Absent: []topology.Ordinal{}, generation: g}
	gone, rebooted := 0, 0
	for _, r := range g.Replicas {
		switch {
		case slices.Contains(lost, r):
			gone++
		case v.holds(r):
			l.Left = append(l.Left, r.Ordinal)
			if !v.serves(r) {
				rebooted++
			}
		default:
			l.Absent = append(l.Absent, r.Ordinal)
		}
	}
	if gone == 0 || gone+rebooted < topology.Majority(len(g.Replicas)) {
		return l, false
	}
	logs, _ := all.within(g.Range)
	l.Logs = len(logs)
	for _, log := range logs {
		var heard, held topology.Offset
		for o, h := range all[log.Log] {
			heard = max(heard, h.HighWatermark, h.End)
			if slices.Contains(l.Left, o) {
				held = max(held, h.End)
			}
		}
		l.Missing += int64(heard - held)
	}
	return l, true
}
