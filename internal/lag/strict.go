package lag

import (
	"slices"
	"time"
)

// Limits.Strict replaces the rules of this package with Burrow's, which judge each window alone.

// burrowWindow is the input of those rules.
type burrowWindow struct {
	Commits []Slot  // oldest first
	Ends    []int64 // the partition's last end offsets
	Lag     int64
	Listed  bool // a member was seen that owns the partition
}

type burrowVerdict struct {
	Status   Status
	Complete float64 // share of the window that is filled
	Cause    string
}

// judgeStrictly sets the status of a measured partition. e may be nil.
func (s *State) judgeStrictly(out *PartitionStatus, p *partition, e *ends, now time.Time) {
	w := burrowWindow{Commits: p.commits, Lag: out.Lag, Listed: p.listed}
	if e != nil {
		for _, sample := range e.list {
			w.Ends = append(w.Ends, sample.end)
		}
	}
	verdict := evaluateStrict(&w, &s.cfg.Limits, now)
	out.Complete = verdict.Complete
	out.blame(verdict.Status, verdict.Cause)
}

// hasExpiredInBurrow ignores members, so a group without commits has expired too.
func (s *State) hasExpiredInBurrow(g *group, now time.Time) bool {
	return g.committed < now.Add(-s.cfg.ExpireGroup).UnixMilli()
}

// evaluateStrict applies Burrow's rules, in Burrow's order.
func evaluateStrict(w *burrowWindow, limits *Limits, now time.Time) burrowVerdict {
	j := burrowVerdict{Status: OK}
	if len(w.Commits) == 0 {
		if w.Listed {
			j.Complete = 1 / float64(limits.Intervals)
		}
		return j
	}
	j.Complete = float64(len(w.Commits)) / float64(limits.Intervals)
	if j.Complete < limits.MinimumComplete || w.Lag <= limits.AllowedLag {
		return j
	}
	first, last := w.Commits[0], w.Commits[len(w.Commits)-1]
	wasAtEnd := slices.ContainsFunc(w.Ends, func(end int64) bool { return end <= last.Offset })
	switch {
	case now.Unix()*1000-last.Time > last.Time-first.Time && !wasAtEnd:
		j.Status, j.Cause = Stop, "no commit for longer than the window spans"
	case wentBack(w.Commits):
		j.Status, j.Cause = Rewind, "offset moved back"
	case hadLagAtMost(w.Commits, limits.AllowedLag):
	case !slices.ContainsFunc(w.Commits, func(c Slot) bool { return c.Offset != first.Offset }):
		j.Status, j.Cause = Stall, "offset has not advanced"
	case !lagFalls(w.Commits):
		j.Status, j.Cause = Warn, "lag has not decreased"
	}
	return j
}

// wentBack reports whether the first decrease of the offset has not been made up for.
func wentBack(commits []Slot) bool {
	for i := 1; i < len(commits); i++ {
		if commits[i].Offset >= commits[i-1].Offset {
			continue
		}
		return !slices.ContainsFunc(commits[i:], func(c Slot) bool { return c.Offset >= commits[i-1].Offset })
	}
	return false
}

// lagFalls reports whether any known lag is smaller than the known lag before it.
func lagFalls(commits []Slot) bool {
	before := int64(Unknown)
	for _, c := range commits {
		if c.Lag == Unknown {
			continue
		}
		if c.Lag < before {
			return true
		}
		before = c.Lag
	}
	return false
}
