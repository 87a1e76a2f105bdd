package ownership

import (
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// Derivation of log ends that no live broker holds (O20).
//
// Only the replicas that a decision concerns store its ends. If they leave the cluster while one of
// them is down, that one cannot truncate its logs when it returns. The logs of the current replicas
// have the answer, because every batch carries the version of its generation:
//
//  1. A replica that has waited in vain for a decision's ends names it in FetchDecisions.
//  2. A current replica reports, for each log, the offset at which the versions rise above the closed
//     one. It reports nothing for a range while one of those offsets borders on a gap.
//  3. When the reports cover the decision, the replica truncates its logs to them.
//  4. Once that is durable, it stores the decision without ends. A crash before then repeats the steps.
//
// Derived ends are never stored or passed on, and the replica never opens the decision's successors,
// which are closed by then. Truncating to the high watermark would need no peer, but could discard
// one of the two copies of an acknowledged record.

// Logs reads the local logs. Its methods must not wait for other brokers.
type Logs interface {
	HighWatermark(log topology.LogID) topology.Offset
	// SpanEnd returns the offset at which a log's records of versions up to closed end, or 0 if they
	// have all been deleted. begin is where the log's open span begins. It returns false if the
	// records that would show the offset are missing.
	SpanEnd(begin topology.LogEnd, closed topology.Version) (topology.Offset, bool)
}

// deriveAfter is for how many failure timeouts a replica waits for the original ends.
const deriveAfter = 3

// derivation is a known decision that this broker cannot apply without its ends.
type derivation struct {
	decision topology.Decision
	due      time.Time // when to start asking for derived ends
	covered  []token.Range
	ends     []topology.LogEnd // of the logs in covered

	truncating, truncated bool
}

// truncatedFor reports whether the logs are truncated for d, which came without ends. If not, it
// records d for derivation.
func (m *Machine) truncatedFor(d *topology.Decision) bool {
	id := d.Closes[0]
	if v := m.derivations[id]; v != nil {
		return v.truncated && v.decision.Tx == d.Tx
	}
	v := &derivation{decision: *d, due: m.now}
	if parent := m.made[id]; parent == nil || !parent.NoEnds { // otherwise it has already waited
		v.due = m.now.Add(deriveAfter * m.cfg.FailureTimeout)
	}
	m.derivations[id] = v
	return false
}

// dueDerivations returns the decisions whose ends the peers should derive.
func (m *Machine) dueDerivations() (list []topology.Decision) {
	for _, id := range slices.SortedFunc(maps.Keys(m.derivations), compareIDs) {
		if v := m.derivations[id]; !v.truncating && !m.now.Before(v.due) {
			list = append(list, v.decision)
		}
	}
	return list
}

// warnOfDerivations reports the ranges in which this broker is stuck.
func (m *Machine) warnOfDerivations() {
	for _, id := range slices.SortedFunc(maps.Keys(m.derivations), compareIDs) {
		if !m.now.Before(m.derivations[id].due) {
			m.warn("replica cannot catch up: the log ends of a decision are missing; asking the current replicas",
				Field{"token", int64(id.Start)}, Field{"version", uint32(id.Version)})
		}
	}
}

func overlapsNext(d *topology.Decision, r token.Range) bool {
	return slices.ContainsFunc(d.Next, func(g topology.Generation) bool { return overlap(g.Range, r) })
}

// derive returns the ends of the wanted decisions in each range that this broker replicates.
func (m *Machine) derive(wanted []topology.Decision) (parts []topology.Decision) {
	if m.cfg.Logs == nil || len(m.uncut) > 0 {
		return nil
	}
	ends := 0
	for i := range wanted {
		d := &wanted[i]
		if checkDecision(d) != nil || ends > maxEnds {
			continue
		}
		for _, id := range m.open {
			if g := m.gens[id]; m.votes(&g) && overlapsNext(d, g.Range) {
				if part, ok := m.deriveIn(&g, d); ok {
					parts, ends = append(parts, part), ends+len(part.Ends)
				}
			}
		}
	}
	return parts
}

// deriveIn returns the ends of d for the logs of the open generation g.
func (m *Machine) deriveIn(g *topology.Generation, d *topology.Decision) (topology.Decision, bool) {
	part := topology.Decision{Closes: d.Closes, Next: []topology.Generation{*g}, Tx: d.Tx}
	var closed topology.Version
	for _, id := range d.Closes {
		closed = max(closed, id.Version)
	}
	made := m.made[g.ID()]
	if g.Version <= closed || made.NoEnds {
		return part, false
	}
	for _, e := range topology.EndsIn(made.Ends, g.Range) {
		if !slices.ContainsFunc(d.Next, func(next topology.Generation) bool { return next.Contains(e.Token()) }) {
			continue
		}
		end, ok := m.cfg.Logs.SpanEnd(e, closed)
		if !ok {
			return part, false
		}
		part.Ends = append(part.Ends, topology.LogEnd{Log: e.Log, Layout: e.Layout, End: end})
	}
	return part, true
}

// derived collects a peer's report, and starts the truncation when the reports are complete.
func (m *Machine) derived(part *topology.Decision) {
	if m.cfg.Logs == nil || checkDecision(part) != nil {
		return
	}
	v, current := m.derivations[part.Closes[0]], &part.Next[0]
	if v == nil || v.truncating || v.decision.Tx != part.Tx {
		return
	}
	if slices.ContainsFunc(v.decision.Next, func(g topology.Generation) bool {
		return overlap(g.Range, current.Range) && g.Version >= current.Version && m.votes(&g)
	}) {
		return // this broker may have to open g, which takes the original ends
	}
	if !slices.Contains(v.covered, current.Range) {
		v.covered = append(v.covered, current.Range)
	}
	v.ends = raiseEnds(v.ends, endTable(part.Ends))
	if slices.ContainsFunc(v.decision.Next, func(g topology.Generation) bool { return !covers(v.covered, g.Range) }) {
		return
	}
	d := v.decision
	d.Ends, d.NoEnds, v.truncating = slices.Clone(v.ends), false, true
	for i := range d.Ends { // where the span was deleted, only the committed records stay
		d.Ends[i].End = max(d.Ends[i].End, m.cfg.Logs.HighWatermark(d.Ends[i].Log))
	}
	m.emit(Truncate{d})
}

// covers reports whether every token of r is in one of the parts. An uncovered interval would begin
// at the start of r or at the end of a part.
func covers(parts []token.Range, r token.Range) bool {
	uncovered := func(t token.Token) bool {
		return r.Contains(t) && !slices.ContainsFunc(parts, func(p token.Range) bool { return p.Contains(t) })
	}
	return !uncovered(r.Start) && !slices.ContainsFunc(parts, func(p token.Range) bool { return uncovered(p.End) })
}

// logsCut records durable truncations, and learns the decisions that waited for them.
func (m *Machine) logsCut(ev LogsCut) {
	for _, tx := range ev.Decisions {
		delete(m.uncut, tx)
	}
	for _, id := range slices.SortedFunc(maps.Keys(m.derivations), compareIDs) {
		v := m.derivations[id]
		if v == nil || !v.truncating || !slices.Contains(ev.Decisions, v.decision.Tx) {
			continue
		}
		v.truncated = true
		m.note(Info, "truncated logs to ends derived from the current replicas",
			Field{"token", int64(id.Start)}, Field{"version", uint32(id.Version)})
		m.learnAll([]topology.Decision{v.decision})
		for _, o := range m.peerOrdinals() {
			m.fetchDecisions(o)
		}
	}
}

// isTruncating reports whether replication has been told to close a generation at derived ends.
func (m *Machine) isTruncating(id topology.GenerationID) bool {
	for _, v := range m.derivations {
		if v.truncating && slices.Contains(v.decision.Closes, id) {
			return true
		}
	}
	return false
}
