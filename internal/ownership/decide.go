package ownership

import (
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// shortage is a part of a log that fewer promisers hold than a decision needs (O2).
type shortage struct {
	log     topology.LogID
	gen     topology.GenerationID     // that the log belongs to
	lacking int                       // how many more promisers must hold it
	by      map[topology.Ordinal]bool // those that were asked to fetch it and have not answered
}

// highestAccepted is what the promises hold as accepted with the highest ballot, in the register at a place among those that
// the ballot closes.
func highestAccepted(promises map[topology.Ordinal]topology.Promise, place int) *topology.Decision {
	var highest *topology.Decision
	for _, o := range slices.Sorted(maps.Keys(promises)) {
		d := promises[o].Accepted
		if p := promises[o]; len(p.Joint) > 0 {
			d = p.Joint[place]
		}
		if d != nil && (highest == nil || d.Ballot.Compare(highest.Ballot) > 0) {
			highest = d
		}
	}
	return highest
}

// decide makes the decision of an attempt whose promises bind it to none (O2).
func (m *Machine) decide(at *attempt, next []topology.Generation) {
	tx := m.uuid()
	for i := range next {
		next[i].Tx, next[i].Timestamp, next[i].Status = tx, m.now.UnixMilli(), topology.StatusAccepted
	}
	id := at.g.ID()
	d := &topology.Decision{
		Next: next, Ballot: at.ballot, Tx: tx, Cluster: m.cluster, Ends: []topology.LogEnd{},
	}
	if id == topology.Genesis {
		d.Cluster = m.uuid()
	}
	var before []topology.LogEnd
	for _, g := range at.closing() {
		d.Closes = append(d.Closes, g.ID())
		if made := m.made[g.ID()]; made != nil {
			before = raiseEnds(topology.EndsIn(made.Ends, g.Range), endTable(before))
		}
	}
	d.Ends = mergeEnds(before, at.promises)
	if at.forced {
		d.Forced, d.Ends = true, m.forcedEnds(at, d.Ends)
		m.note(Warn, "forcing range recovery; records stored only on the lost disks are lost", Field{"token", int64(at.g.Start)},
			Field{"version", uint32(at.g.Version)}, Field{"logs", len(d.Ends)}, Field{"margin", int64(m.recovery.margin)})
	}
	at.decision = d
	at.polls = m.pollsFrom(at)
	pieces := m.shortages(at)
	if len(at.missing) == 0 {
		m.askAccept(at)
		return
	}
	at.phase = copyingEnds
	at.deadline = m.now.Add(m.cfg.CopyTimeout)
	for _, o := range slices.Sorted(maps.Keys(pieces)) {
		for _, g := range at.closing() {
			if list := slices.DeleteFunc(slices.Clone(pieces[o]), func(p topology.Piece) bool {
				own := at.owns(p.Log, p.Layout)
				return own.ID() != g.ID()
			}); len(list) > 0 {
				m.sendCopy(at, g.ID(), o, list)
			}
		}
	}
}

// mergeEnds returns the decided end of each log: the highest end among the promises, but never less
// than the start of the span (F5). It drops a log only if all promises report its topic as deleted.
func mergeEnds(before []topology.LogEnd, promises map[topology.Ordinal]topology.Promise) []topology.LogEnd {
	ends, gone := before, map[topology.LogID]int{}
	var previous []topology.LogState
	for _, o := range slices.Sorted(maps.Keys(promises)) {
		states := promises[o].States
		if !slices.Equal(states, previous) {
			ends, previous = raiseEnds(ends, stateTable(states)), states
		}
		for i := range states {
			if states[i].Gone {
				gone[states[i].Log]++
			}
		}
	}
	if len(gone) == 0 {
		return ends
	}
	return slices.DeleteFunc(ends, func(e topology.LogEnd) bool { return gone[e.Log] == len(promises) })
}

// raiseEnds merges two sorted tables, keeping the higher offsets of each log. It returns a new slice
// unless t is empty.
func raiseEnds(ends []topology.LogEnd, t table) []topology.LogEnd {
	if t.len == 0 {
		return ends
	}
	merged := make([]topology.LogEnd, 0, max(len(ends), t.len))
	for i := range t.len {
		e := asEnd(t.row(i))
		for len(ends) > 0 && topology.CompareLogs(ends[0].Log, e.Log) < 0 {
			merged, ends = append(merged, ends[0]), ends[1:]
		}
		if len(ends) > 0 && ends[0].Log == e.Log {
			e.Layout, e.Start, e.End = ends[0].Layout, max(e.Start, ends[0].Start), max(e.End, ends[0].End)
			ends = ends[1:]
		}
		merged = append(merged, e)
	}
	return append(merged, ends...)
}

func compareStates(a, b topology.LogState) int { return topology.CompareLogs(a.Log, b.Log) }

// sortedStates sorts a copy of states if necessary. A joint promise lists one range after the other.
func sortedStates(states []topology.LogState) []topology.LogState {
	if slices.IsSortedFunc(states, compareStates) {
		return states
	}
	return slices.SortedFunc(slices.Values(states), compareStates)
}

// state returns the state of a log in a replica's promise, or the zero value.
func (at *attempt) state(o topology.Ordinal, log topology.LogID) topology.LogState {
	states := at.promises[o].States
	if i, ok := slices.BinarySearchFunc(states, topology.LogState{Log: log}, compareStates); ok {
		return states[i]
	}
	return topology.LogState{}
}

// unsettled returns the logs whose end differs from the high watermark in some promise, sorted. No
// other log can lack records or need a copy.
func (at *attempt) unsettled() []topology.LogID {
	var logs []topology.LogID
	for _, p := range at.promises {
		for i := range p.States {
			if s := &p.States[i]; s.End != s.HighWatermark {
				logs = append(logs, s.Log)
			}
		}
	}
	slices.SortFunc(logs, topology.CompareLogs)
	return slices.Compact(logs)
}

// covered tells whether the promisers hold all that any of them knows to be on a majority. With a majority of promises that is
// so, unless one has lost what it held, as its file came back shorter after a restart: then it does not count for a majority,
// and the decision waits for one who has it (F21). A broker alone has nobody to wait for.
func (m *Machine) covered(at *attempt) bool {
	if at.forced {
		return true // by the word of an operator
	}
	if len(at.g.Replicas) == 1 || at.looked == len(at.promises) {
		return at.whole || len(at.g.Replicas) == 1
	}
	at.looked, at.whole = len(at.promises), true
	if highestAccepted(at.promises, 0) != nil || at.with != nil && highestAccepted(at.promises, 1) != nil {
		return true
	}
	ordinals := slices.Sorted(maps.Keys(at.promises))
	for _, log := range at.unsettled() {
		var held topology.Offset
		for _, o := range ordinals {
			held = max(held, at.state(o, log).End)
		}
		for _, o := range ordinals {
			s := at.state(o, log)
			if s.HighWatermark <= held {
				continue
			}
			if begin, _ := m.beginOf(at.owns(s.Log, s.Layout), s.Log); s.HighWatermark > max(begin, s.Start) {
				at.whole = false
				m.note(Warn, "acknowledged records are missing", Field{"topic", s.Log.Topic}, Field{"partition", int32(s.Log.Partition)},
					Field{"below", int64(s.HighWatermark)}, Field{"held", int64(held)})
				return false
			}
		}
	}
	return true
}

// shortages finds what lies above the highest high watermark that the promisers know and is held by too few of them to
// be decided, and who is to fetch which piece (F9). What lies below the high watermark is on a majority already. A piece
// starts at the high watermark even where that leaves a gap, which repair closes (P6).
func (m *Machine) shortages(at *attempt) map[topology.Ordinal][]topology.Piece {
	ordinals := slices.Sorted(maps.Keys(at.promises))
	if at.forced {
		return nil // there is nobody to copy from
	}
	need := m.need(&at.g)
	pieces := map[topology.Ordinal][]topology.Piece{}
	at.missing = nil
	for _, log := range at.unsettled() {
		e, ok := at.decision.Ended(log)
		if !ok {
			continue // its topic was deleted
		}
		own := at.owns(e.Log, e.Layout)
		begin, _ := m.beginOf(own, e.Log)
		watermark := max(begin, e.Start)
		for _, o := range ordinals {
			watermark = max(watermark, at.state(o, log).HighWatermark)
		}
		if e.End <= watermark {
			continue
		}
		holders, source := 0, topology.Ordinal(-1)
		for _, o := range ordinals {
			if at.state(o, log).End >= e.End {
				holders++
				if source < 0 {
					source = o
				}
			}
		}
		if holders >= need {
			continue
		}
		s := shortage{e.Log, own.ID(), need - holders, map[topology.Ordinal]bool{}}
		for _, o := range ordinals {
			if end := at.state(o, log).End; end < e.End {
				s.by[o] = true
				pieces[o] = append(pieces[o], topology.Piece{
					Log: e.Log, Layout: e.Layout, From: max(watermark, end), To: e.End, Source: source,
				})
			}
		}
		at.missing = append(at.missing, s)
	}
	return pieces
}

// beginOf is where the stretch of g of a log begins.
func (m *Machine) beginOf(g topology.Generation, log topology.LogID) (topology.Offset, bool) {
	made := m.made[g.ID()]
	if made == nil {
		return 0, false
	}
	e, ok := made.Ended(log)
	return e.End, ok
}

func (m *Machine) sendCopy(at *attempt, id topology.GenerationID, to topology.Ordinal, pieces []topology.Piece) {
	req := topology.Copy{Closing: id, Ballot: at.ballot, Pieces: pieces}
	m.call(to, req, m.cfg.CopyTimeout, func(resp any, err error) {
		c, ok := resp.(topology.Copied)
		if ok {
			m.seeBallot(c.Ballot)
		}
		if !m.current(at, copyingEnds) {
			return
		}
		if err != nil || !ok || c.Outcome != topology.OutcomeCopied {
			m.notCopied(at, id, to)
			return
		}
		for i := range at.missing {
			if at.missing[i].gen == id && at.missing[i].by[to] {
				delete(at.missing[i].by, to)
				at.missing[i].lacking--
			}
		}
		if !slices.ContainsFunc(at.missing, func(s shortage) bool { return s.lacking > 0 }) {
			m.askAccept(at)
		}
	})
}

// notCopied gives the attempt up when those that may still fetch are too few.
func (m *Machine) notCopied(at *attempt, id topology.GenerationID, o topology.Ordinal) {
	for i := range at.missing {
		if at.missing[i].gen == id {
			delete(at.missing[i].by, o)
		}
	}
	if slices.ContainsFunc(at.missing, func(s shortage) bool { return s.lacking > len(s.by) }) {
		m.fail(at, "replica failed to fetch missing records")
	}
}

// pollsFrom is when no lease of the generation that is closed can run any more (P8): after the longest that a promiser
// granted, or at once when its leader has promised, and so stopped. A leader that said goodbye and does not answer may
// still serve groups.
func (m *Machine) pollsFrom(at *attempt) time.Time {
	var longest int64
	for _, o := range slices.Sorted(maps.Keys(at.promises)) {
		p := at.promises[o]
		longest = max(longest, p.LeaseMS)
		if p.WasLeader && o == at.g.Leader {
			longest = p.LeaseMS // it has stopped; leases that it had to wait for itself may still run
			break
		}
	}
	return m.now.Add(m.leaseBound(time.Duration(longest) * time.Millisecond))
}

// nextOf is what an attempt wants to follow, as things are now; nil when a broker that must be named is not known.
func (m *Machine) nextOf(at *attempt) []topology.Generation {
	if at.g.ID() == topology.Genesis {
		next := m.firstGenerations(at.g.ClusterSize)
		if next == nil && m.wish.N < at.g.ClusterSize { // some of those that were to be there are not wanted any more
			next = m.firstGenerations(m.wish.N)
		}
		return next
	}
	if at.split >= 0 && m.isUp(at.split) {
		return m.splitInto(&at.g, at.split)
	}
	if at.with != nil {
		list := at.closing()
		return m.joined(&list[0], &list[1], at.reason)
	}
	return []topology.Generation{m.follow(&at.g, at.reason)}
}
