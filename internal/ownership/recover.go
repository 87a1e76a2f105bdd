package ownership

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/topology"
)

// defaultMargin is how many offsets a forced decision leaves out above all that is known of a log (O17): what was lost with
// the disks may have been given more.
const defaultMargin = 1_000_000

// recovery is what an operator told (O17). It is not kept: who wants ranges to be closed that are left after a restart says so
// again.
type recovery struct {
	lost   map[uuid.UUID]bool // disks that were superseded when he said so: a range that loses its majority later waits for him again
	heard  map[topology.LogID]topology.LogEnd
	margin topology.Offset
}

// recoverFrom is O17: disks are lost for good, by the word of an operator. That is persisted and gossiped, so that they can
// never vote or acknowledge again.
func (m *Machine) recoverFrom(req topology.Recover) topology.Recovered {
	if why := m.refusesRecovery(req); why != "" {
		return topology.Recovered{Refused: why}
	}
	r := &recovery{map[uuid.UUID]bool{}, map[topology.LogID]topology.LogEnd{}, req.Margin}
	if r.margin == 0 {
		r.margin = defaultMargin
	}
	for _, e := range req.Heard {
		r.heard[e.Log] = e
	}
	m.recovery = r
	var puts []KV
	for _, lost := range req.Lost {
		puts = append(puts, m.supersede(lost)...)
	}
	if len(puts) > 0 {
		m.emit(Persist{Puts: puts})
	}
	for id, d := range m.disks {
		r.lost[id] = d.Superseded
	}
	var answer topology.Recovered
	for _, id := range m.open {
		g := m.gens[id]
		switch left, lost := m.remaining(&g); {
		case !lost:
		case left == 0:
			answer.Gone = append(answer.Gone, id)
		default:
			answer.Ranges = append(answer.Ranges, id)
		}
	}
	m.note(Warn, "operator declared disks lost", Field{"disks", len(req.Lost)}, Field{"ranges", len(answer.Ranges)}, Field{"gone", len(answer.Gone)})
	return answer
}

func (m *Machine) refusesRecovery(req topology.Recover) string {
	switch {
	case len(m.order) == 0:
		return "the cluster has not formed yet"
	case m.leaving || m.isLeaver():
		return "this broker is about to leave"
	case len(req.Lost) == 0:
		return "no disk is named"
	case req.Margin < 0:
		return fmt.Sprintf("margin %d must not be negative", req.Margin)
	}
	for _, lost := range req.Lost {
		if lost.Ordinal == m.cfg.Self && lost.Disk == m.cfg.Disk {
			return "this broker's own disk is named as lost"
		}
		if p, ok := m.peers[lost.Ordinal]; ok && p.up && p.info.Disk == lost.Disk {
			return fmt.Sprintf("broker %d is up with disk %v", lost.Ordinal, lost.Disk)
		}
		if known := slices.ContainsFunc(m.open, func(id topology.GenerationID) bool {
			g := m.gens[id]
			return slices.Contains(g.Replicas, lost)
		}); !known && m.disks[lost.Disk] == nil {
			return fmt.Sprintf("disk %v of broker %d is unknown", lost.Disk, lost.Ordinal)
		}
	}
	for _, e := range req.Heard {
		if !e.Layout.Places(e.Log.Partition) || e.End < 0 || e.Start < 0 {
			return fmt.Sprintf("invalid end of log %v with layout %d", e.Log, e.Layout)
		}
	}
	return ""
}

// remaining is how many replicas of g are not superseded, and whether that is too few to close it otherwise.
func (m *Machine) remaining(g *topology.Generation) (left int, lost bool) {
	for _, r := range g.Replicas {
		if !m.superseded(r) {
			left++
		}
	}
	return left, len(g.Replicas)-left >= topology.Majority(len(g.Replicas))
}

// forces tells whether this broker should close g by force: an operator wants it, and all replicas that are left are there.
func (m *Machine) forces(g *topology.Generation) bool {
	if m.recovery == nil || m.leaving || m.isLeaver() {
		return false
	}
	named := 0
	for _, r := range g.Replicas {
		if m.recovery.lost[r.Disk] {
			named++
		}
	}
	left, _ := m.remaining(g)
	return named >= topology.Majority(len(g.Replicas)) && left > 0 && m.live(g) == left
}

// forcedEnds moves the ends of a forced decision above all that anybody has heard, and the margin.
func (m *Machine) forcedEnds(at *attempt, ends []topology.LogEnd) []topology.LogEnd {
	all := map[topology.LogID]topology.LogEnd{}
	add := func(e topology.LogEnd) {
		if !at.g.Contains(e.Token()) {
			return
		}
		was := all[e.Log]
		e.Start, e.End = max(e.Start, was.Start), max(e.End, was.End)
		all[e.Log] = e
	}
	for _, e := range ends {
		add(e)
	}
	for _, e := range m.recovery.heard {
		add(e)
	}
	for _, d := range m.order {
		for _, e := range d.Ends {
			add(e)
		}
	}
	for _, p := range at.promises {
		for _, s := range p.States {
			add(topology.LogEnd{Log: s.Log, Layout: s.Layout, Start: s.Start, End: s.HighWatermark})
		}
	}
	ends = ends[:0:0]
	for _, e := range all {
		e.End += m.recovery.margin
		ends = append(ends, e)
	}
	slices.SortFunc(ends, func(a, b topology.LogEnd) int { return topology.CompareLogs(a.Log, b.Log) })
	return ends
}

// Recover declares disks lost for good, by the word of an operator (O17). Ranges that have lost their majority with them are closed by
// this broker once all replicas that are left are there: nothing may be acknowledged in them before, and what only the lost
// disks held is lost. Errors: those of Handle, and why nothing was done, which wraps topology.ErrInvalid.
func (r *Runner) Recover(ctx context.Context, req topology.Recover) (topology.Recovered, error) {
	resp, err := r.handle(ctx, r.cfg.Machine.Self, req)
	if err != nil {
		return topology.Recovered{}, err
	}
	answer, ok := resp.(topology.Recovered)
	switch {
	case !ok:
		return answer, errors.New("recover: no response")
	case answer.Refused != "":
		return answer, fmt.Errorf("%w: %s", topology.ErrInvalid, answer.Refused)
	}
	return answer, nil
}
