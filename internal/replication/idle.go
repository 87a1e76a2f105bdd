package replication

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// Idle logs (P10).
//
// Only the active logs of a generation have a glog. Every other log is one entry of gen.idle, and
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

// forgetEvery is the interval at which the logs of deleted topics are dropped.
const forgetEvery = time.Minute

// activate returns the state of a log, or nil if g does not have the log.
func (c *Core) activate(g *gen, log topology.LogID) *glog {
	if l := g.logs[log]; l != nil {
		l.used = true
		return l
	}
	e, ok := topology.FindEnd(g.idle, log)
	if !ok {
		return nil
	}
	begin, _ := topology.FindEnd(g.begins, log)
	l := c.addLog(g, log, e.Layout, e.End)
	l.begin, l.start, l.listed = begin.End, e.Start, true
	return l
}

// activateChanged activates the idle logs whose entries differ from the sorted ends. It returns
// the ends that have no entry.
func (c *Core) activateChanged(g *gen, ends []topology.LogEnd) (unlisted []topology.LogEnd) {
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
			c.activate(g, e.Log)
		}
		if len(ends) > 0 && ends[0].Log == e.Log {
			ends = ends[1:]
		}
	}
	return append(unlisted, ends...)
}

// sweep retires the logs that have not been used since the previous sweep.
func (c *Core) sweep() {
	if c.now.Sub(c.swept) < c.cfg.IdleAfter {
		return
	}
	c.swept = c.now
	for _, g := range c.order {
		if g.sealed {
			continue
		}
		var retired []topology.LogEnd
		g.removeLogs(func(l *glog) bool {
			if _, uncut := c.uncut[l.log]; uncut || l.used || !l.settled() {
				l.used = false
				return false
			}
			if l.start > 0 { // the store may have been too short to move its start earlier
				c.marks = append(c.marks, Mark{Log: l.log, HighWatermark: l.hw, Start: l.start, Begin: l.begin})
			}
			retired = append(retired, l.end())
			return true
		})
		g.idle = withEnds(g.idle, retired)
	}
}

// settled reports whether an entry of gen.idle can describe l.
func (l *glog) settled() bool {
	return !l.pinned && !l.stale && !l.dropped && !l.busy() && l.next == l.hw && l.durable == l.hw &&
		!slices.ContainsFunc(l.at, func(p progress) bool { return p.acked != l.hw })
}

// busy reports whether the leader still has work for l.
func (l *glog) busy() bool {
	return l.changed || len(l.pending) > 0 || slices.ContainsFunc(l.at, func(p progress) bool { return p.behind })
}

func (l *glog) end() topology.LogEnd {
	return topology.LogEnd{Log: l.log, Layout: l.layout, Start: l.start, End: l.durable}
}

// removeLogs drops the active logs that match.
func (g *gen) removeLogs(match func(*glog) bool) {
	g.list = slices.DeleteFunc(g.list, func(l *glog) bool {
		if !match(l) {
			return false
		}
		delete(g.logs, l.log)
		return true
	})
}

// activeEnds returns the durable ends of the active logs, unsorted and never nil.
func (g *gen) activeEnds() []topology.LogEnd {
	ends := make([]topology.LogEnd, len(g.list))
	for i, l := range g.list {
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
func (c *Core) forgetDeleted() {
	if c.now.Sub(c.forgot) < forgetEvery {
		return
	}
	c.forgot = c.now
	for _, g := range c.order {
		obsolete := func(e topology.LogEnd) bool {
			if !c.cfg.Topics.Deleted(e.Log.Topic) {
				return false
			}
			_, named := topology.FindEnd(g.begins, e.Log)
			return !named
		}
		g.removeLogs(func(l *glog) bool { return !l.busy() && obsolete(l.end()) })
		if slices.ContainsFunc(g.idle, obsolete) {
			g.idle = slices.DeleteFunc(slices.Clone(g.idle), obsolete)
		}
	}
}

// succession is what a closed generation passes to its successors on this broker. With the zero
// value, they examine every log.
type succession struct {
	next      []topology.Generation
	changed   []topology.LogEnd // logs that were active or that the decision changed
	unchecked []topology.LogEnd // gen.unchecked of the closed generation
}

// succeed activates the logs that d changes. Nothing of the generations that d closes is in flight.
func (c *Core) succeed(d *topology.Decision) succession {
	for _, id := range d.Closes {
		g := c.gens[id]
		if g == nil {
			continue
		}
		unlisted := c.activateChanged(g, d.Ends)
		if len(d.Closes) == 1 && !d.NoEnds && !g.unplaced && len(c.uncut) == 0 {
			unknown := slices.DeleteFunc(unlisted, func(e topology.LogEnd) bool { return g.logs[e.Log] != nil })
			return succession{next: d.Next, changed: append(g.activeEnds(), unknown...), unchecked: g.unchecked}
		}
	}
	return succession{}
}

// only returns the logs to examine when a generation opens, or nil for all logs.
func (s succession) only(id topology.GenerationID) []topology.LogEnd {
	if slices.ContainsFunc(s.next, func(g topology.Generation) bool { return g.ID() == id }) {
		return s.changed
	}
	return nil
}

// unconfirmed returns the entries of g.begins that the store may not reflect yet. Internal logs are
// always included, so that Whole never relies on a check in an earlier generation.
func (s succession) unconfirmed(g *gen) []topology.LogEnd {
	if s.only(g.id) == nil {
		return g.begins
	}
	picked := make([]bool, len(g.begins))
	for _, e := range slices.Concat(s.changed, s.unchecked) {
		if i, ok := topology.SearchEnds(g.begins, e.Log); ok {
			picked[i] = true
		}
	}
	var list []topology.LogEnd
	for i := range g.begins {
		if picked[i] || internal(g.begins[i].Log) {
			list = append(list, g.begins[i])
		}
	}
	return list
}
