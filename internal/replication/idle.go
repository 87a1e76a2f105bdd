package replication

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// sweeper retires idle logs (P10). Only the active logs of a generation have a span. Every other log
// is one entry of generation.idle, and
//
//	end of the local log <= entry.End == durable end of the span == high watermark in the store
//
// On the leader, all followers have also acknowledged entry.End.
//
//  1. A generation opens with all logs idle at their decided ends, except those of which the store
//     holds more.
//  2. Any use of a log activates it.
//  3. A periodic sweep retires the unused logs that satisfy the invariant again.
//  4. A decision that agrees with an entry leaves nothing to truncate, mark or survey for that log.
//
// The table is local and is rebuilt from the store after a restart. A checkpoint that the replicas
// agree on would need its own consensus round and recovery rules.
type sweeper struct {
	cfg         *CoreConfig
	step        *step
	gens        *generationTable
	untruncated untruncated

	swept, forgot time.Time // of the latest retireIdle and forgetDeleted
}

// forgetEvery is the interval at which the logs of deleted topics are dropped.
const forgetEvery = time.Minute

// activate returns the state of a log, or nil if g does not have the log.
func (g *generation) activate(log topology.LogID) *span {
	if l := g.logs[log]; l != nil {
		l.used = true
		return l
	}
	e, ok := topology.FindEnd(g.idle, log)
	if !ok {
		return nil
	}
	begin, _ := topology.FindEnd(g.begins, log)
	l := g.addSpan(log, e.Layout, e.End)
	l.begin, l.start, l.listed = begin.End, e.Start, true
	return l
}

// activateChanged activates the idle logs whose entries differ from the sorted ends. It returns
// the ends that have no entry.
func (g *generation) activateChanged(ends []topology.LogEnd) (unlisted []topology.LogEnd) {
	for i := range g.idle {
		if len(ends) > 0 && ends[0] == g.idle[i] {
			ends = ends[1:]
			continue
		}
		e := &g.idle[i]
		for len(ends) > 0 && topology.CompareLogs(ends[0].Log, e.Log) < 0 {
			unlisted, ends = append(unlisted, ends[0]), ends[1:]
		}
		if len(ends) == 0 || ends[0] != *e {
			g.activate(e.Log)
		}
		if len(ends) > 0 && ends[0].Log == e.Log {
			ends = ends[1:]
		}
	}
	return append(unlisted, ends...)
}

// retireIdle retires the logs that have not been used since the previous sweep.
func (s *sweeper) retireIdle() {
	if s.step.now.Sub(s.swept) < s.cfg.IdleAfter {
		return
	}
	s.swept = s.step.now
	for _, g := range s.gens.sorted {
		if g.sealed {
			continue
		}
		var retired []topology.LogEnd
		g.removeSpans(func(l *span) bool {
			if s.untruncated.has(l.log) || l.used || !l.settled() {
				l.used = false
				return false
			}
			if l.start > 0 { // the store may have been too short to move its start earlier
				s.step.marks = append(s.step.marks, l.mark())
			}
			retired = append(retired, l.end())
			return true
		})
		g.idle = withEnds(g.idle, retired)
	}
}

// settled reports whether an entry of generation.idle can describe l.
func (l *span) settled() bool {
	return !l.pinned && !l.stale && !l.dropped && !l.busy() && l.next == l.hw && l.durable == l.hw &&
		!slices.ContainsFunc(l.progress, func(p progress) bool { return p.acked != l.hw })
}

// busy reports whether the leader still has work for l.
func (l *span) busy() bool {
	return l.changed || len(l.pending) > 0 || slices.ContainsFunc(l.progress, func(p progress) bool { return p.behind })
}

func (l *span) end() topology.LogEnd {
	return topology.LogEnd{Log: l.log, Layout: l.layout, Start: l.start, End: l.durable}
}

// removeSpans drops the active logs that match.
func (g *generation) removeSpans(match func(*span) bool) {
	g.active = slices.DeleteFunc(g.active, func(l *span) bool {
		if !match(l) {
			return false
		}
		delete(g.logs, l.log)
		return true
	})
}

// activeEnds returns the durable ends of the active logs, unsorted and never nil.
func (g *generation) activeEnds() []topology.LogEnd {
	ends := make([]topology.LogEnd, len(g.active))
	for i, l := range g.active {
		ends[i] = l.end()
	}
	return ends
}

// withEnds returns a sorted table with entries added or replaced. It sorts updates in place and
// does not modify table.
func withEnds(table, updates []topology.LogEnd) []topology.LogEnd {
	if len(updates) == 0 {
		return table
	}
	slices.SortFunc(updates, func(a, b topology.LogEnd) int { return topology.CompareLogs(a.Log, b.Log) })
	merged := make([]topology.LogEnd, 0, len(table)+len(updates))
	for _, e := range updates {
		i, found := topology.SearchEnds(table, e.Log)
		merged = append(append(merged, table[:i]...), e)
		if table = table[i:]; found {
			table = table[1:]
		}
	}
	return append(merged, table...)
}

// forgetDeleted drops the logs of deleted topics (T3), which would otherwise accumulate for as long
// as a generation lasts. Logs named by the previous decision stay, because the next decision omits
// them only if all promises report them as deleted (O2).
func (s *sweeper) forgetDeleted() {
	if s.step.now.Sub(s.forgot) < forgetEvery {
		return
	}
	s.forgot = s.step.now
	for _, g := range s.gens.sorted {
		obsolete := func(e topology.LogEnd) bool {
			if !s.cfg.Topics.Deleted(e.Log.Topic) {
				return false
			}
			_, named := topology.FindEnd(g.begins, e.Log)
			return !named
		}
		g.removeSpans(func(l *span) bool { return !l.busy() && obsolete(l.end()) })
		if slices.ContainsFunc(g.idle, obsolete) {
			g.idle = slices.DeleteFunc(slices.Clone(g.idle), obsolete)
		}
	}
}
