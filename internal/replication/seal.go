package replication

import (
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

const retryEvery = 200 * time.Millisecond // of what the own disk refused

// work carries out what ownership asked for, in order. What must wait for the disk holds up what follows.
func (c *Core) work() {
	for len(c.todo) > 0 && c.busy == 0 {
		ev := c.todo[0]
		switch ev := ev.(type) {
		case SealAsked:
			c.sealAsked(ev)
		case FetchAsked:
			c.fetchAsked(ev)
		case Applied:
			c.apply(ev.Decision)
			return // until CutDone
		case Opened:
			if c.survey(ev) {
				return // until Surveyed
			}
		}
		c.worked()
	}
}

// worked takes the head off what ownership asked for.
func (c *Core) worked() {
	c.todo[0] = nil
	c.todo = c.todo[1:]
	if len(c.todo) == 0 {
		c.todo = nil
	}
}

// survey looks at what is held of a generation that is to be opened. It answers false when there is nothing to open.
func (c *Core) survey(ev Opened) bool {
	id := ev.Gen.ID()
	if g := c.gens[id]; g != nil {
		g.pollsFrom = ev.PollsFrom
		return false
	}
	if id.Version <= c.past[id.Start] {
		return false
	}
	if c.retry.After(c.now) {
		return true // the disk refused: a tick tries again
	}
	c.busy = c.nextID()
	c.emit(&Survey{ID: c.busy, Gen: ev.Gen, Begins: ev.Begins, Only: c.succession.only(id)})
	return true
}

// surveyed opens the generation at the head.
func (c *Core) surveyed(ev Surveyed) {
	if ev.ID != c.busy {
		return
	}
	c.busy = 0
	if ev.Err != nil {
		c.retry = c.now.Add(retryEvery)
		return
	}
	c.open(c.todo[0].(Opened), ev)
	c.worked()
	c.work()
}

// open begins to lead or follow a generation.
func (c *Core) open(ev Opened, survey Surveyed) {
	g := c.add(ev.Gen, ev.Begins)
	g.pollsFrom, g.unplaced, g.unchecked = ev.PollsFrom, survey.Partly, c.succession.unconfirmed(g)
	if c.early[g.id] {
		delete(c.early, g.id)
		c.stop(g)
	}
	for _, h := range survey.Held {
		c.layouts[h.Log.Topic] = h.Layout
		c.holds(g, h)
	}
	mark := func(m Mark) {
		if (m.HighWatermark > 0 || m.Start > 0) && c.cfg.Topics.Known(m.Log.Topic) != TopicDeleted {
			c.marks = append(c.marks, m)
		}
	}
	for _, e := range g.unchecked {
		if _, uncut := c.uncut[e.Log]; uncut {
			c.activate(g, e.Log) // cutAgainDone marks it
		} else if g.logs[e.Log] == nil {
			mark(Mark{Log: e.Log, HighWatermark: e.End, Start: e.Start, Begin: e.End})
		}
	}
	for _, l := range g.list {
		mark(Mark{Log: l.log, HighWatermark: l.hw, Start: l.start, Begin: l.begin})
	}
	switch g.role {
	case roleLeader:
		if g.sealed {
			break
		}
		c.lease(g)
		for _, f := range g.followers {
			if f.conn = c.dialed(f.ordinal); f.conn != nil {
				c.ask(f)
			}
		}
	case roleFollower:
		if cn := c.accepted(g.g.Leader); cn != nil && g.g.Leader != c.cfg.Self && !g.sealed {
			c.sendEnds(cn, g, 0)
		}
	}
}

// holds records the local state of a log when g opens. A log with nothing new stays idle.
func (c *Core) holds(g *gen, h Held) {
	if !g.inRange(h.Log, h.Layout) {
		return
	}
	if e, ok := topology.FindEnd(g.idle, h.Log); ok && h.Version < g.g.Version && h.Last <= e.End && h.Start <= e.Start {
		return
	}
	l := c.activate(g, h.Log)
	if l == nil {
		l = c.addLog(g, h.Log, h.Layout, 0)
		switch {
		case h.Version >= g.g.Version:
		case len(g.g.Replicas) == 1: // what this broker holds is all there is, also from before there were decisions
			l.begin, l.next, l.queued, l.durable, l.hw = h.End, h.End, h.End, h.End, h.End
		case h.End > 0:
			l.stale = true // P4 should have cut it
		}
	}
	l.start = max(l.start, h.Start)
	if h.Version != g.g.Version {
		l.pinned = true
		return
	}
	l.pinned = h.Last > h.End
	if h.End > l.durable {
		l.next, l.queued, l.durable = h.End, h.End, h.End
	}
	if g.role == roleFollower {
		l.hw = max(l.hw, h.HighWatermark) // also where it is above what is held: then others hold that, or it was lost here
	}
}

// sealAsked stops all appends to a generation, in one step for all its logs (O1).
func (c *Core) sealAsked(ev SealAsked) {
	id := ev.Gen.ID()
	g := c.gens[id]
	if g == nil {
		c.emit(&Sealed{Gen: id, Ballot: ev.Ballot, Err: fmt.Errorf("seal version %d: %w", id.Version, errNotHere)})
		return
	}
	c.stop(g)
	if ev.Ballot.Compare(g.ballot) > 0 {
		g.ballot = ev.Ballot
	}
	g.seals = append(g.seals, ev.Ballot)
	c.seal(g)
}

// sealFrom seals a generation as soon as that is asked for, or is about to be: also one that is not open yet. A replica
// that restarts must not take an append, nor tell what it holds, between Opened and the SealAsked after it (O1, F25).
//
// It answers whether the generation is open: then nothing that waits in todo concerns its seal.
func (c *Core) sealFrom(id topology.GenerationID) bool {
	if g := c.gens[id]; g != nil {
		c.stop(g)
		return true
	}
	if id.Version > c.past[id.Start] {
		c.early[id] = true
	}
	return false
}

// stop lets nothing be appended or acknowledged any more.
func (c *Core) stop(g *gen) {
	if g.sealed {
		return
	}
	c.stopDeferring(g)
	g.sealed = true
	c.version++
	g.lease.revoke()
}

// seal answers those who asked, when nothing is in flight and all is flushed.
func (c *Core) seal(g *gen) {
	if g.storing > 0 || g.flushing != 0 {
		return
	}
	if c.cfg.FlushOnSeal && !g.flushed {
		if c.retry.After(c.now) {
			return
		}
		g.flushing = c.nextID()
		c.flush[g.flushing] = g
		c.emit(&Flush{ID: g.flushing})
		return
	}
	states := c.states(g)
	left := max(0, g.pollsFrom.Sub(c.now)) // until then leases of generations before may run, which others may have granted
	if g.role == roleFollower {
		left = max(left, g.grantedUntil.Sub(c.now))
	}
	for _, b := range g.seals {
		c.emit(&Sealed{Gen: g.id, Ballot: b, States: states, LeaseLeft: left, WasLeader: g.role == roleLeader})
	}
	g.seals = g.seals[:0]
}

// states returns the durable ends of all logs of the range, whether or not they were written in g
// (F5). The high watermark of a deleted topic is capped, so that no decision waits for it (T3).
func (c *Core) states(g *gen) []topology.LogState {
	ends := withEnds(g.idle, g.activeEnds())
	states := make([]topology.LogState, len(ends))
	gone := false
	for i, e := range ends {
		if i == 0 || e.Log.Topic != ends[i-1].Log.Topic {
			gone = c.cfg.Topics.Deleted(e.Log.Topic)
		}
		states[i] = topology.LogState{Log: e.Log, Layout: e.Layout, Start: e.Start, End: e.End, HighWatermark: e.End, Gone: gone}
	}
	for _, l := range g.list {
		if i, _ := topology.SearchEnds(ends, l.log); !states[i].Gone || l.hw < l.durable {
			states[i].HighWatermark = l.hw
		}
	}
	return states
}

func (c *Core) flushedAll(ev Flushed) {
	g := c.flush[ev.ID]
	if g == nil {
		return
	}
	delete(c.flush, ev.ID)
	g.flushing = 0
	if ev.Err != nil {
		for _, b := range g.seals {
			c.emit(&Sealed{Gen: g.id, Ballot: b, Err: fmt.Errorf("flush for the seal of version %d: %w", g.id.Version, ev.Err)})
		}
		g.seals = g.seals[:0]
		return
	}
	g.flushed = true
	c.seal(g)
}

// fetchAsked copies what the proposer with the promised ballot wants to be here (O2).
func (c *Core) fetchAsked(ev FetchAsked) {
	id := ev.Gen.ID()
	g := c.gens[id]
	var err error
	switch {
	case g == nil:
		err = errNotHere
	case !g.sealed || ev.Ballot != g.ballot:
		err = fmt.Errorf("another ballot was promised: %w", topology.ErrGenerationClosed)
	}
	if err != nil {
		c.emit(&Fetched{Gen: id, Ballot: ev.Ballot, Err: fmt.Errorf("copy to version %d: %w", id.Version, err)})
		return
	}
	f := &FetchPieces{ID: c.nextID(), Gen: ev.Gen, Pieces: ev.Pieces}
	for _, p := range ev.Pieces {
		if c.activate(g, p.Log) == nil && g.inRange(p.Log, p.Layout) {
			c.addLog(g, p.Log, p.Layout, 0)
		}
		if l := g.logs[p.Log]; l != nil {
			f.Begins = append(f.Begins, topology.LogEnd{Log: l.log, Layout: l.layout, Start: l.start, End: l.begin})
		}
	}
	g.storing++ // a seal and the decision wait for it
	c.fetch[f.ID] = ev
	c.emit(f)
}

func (c *Core) piecesFetched(ev *PiecesFetched) {
	asked, ok := c.fetch[ev.ID]
	if !ok {
		return
	}
	delete(c.fetch, ev.ID)
	id := asked.Gen.ID()
	g := c.gens[id]
	if g == nil {
		panic("replication: generation closed during a copy")
	}
	err := ev.Err
	for _, h := range ev.Held {
		if l := g.logs[h.Log]; l != nil && h.End > l.durable && h.Version == g.g.Version {
			l.durable, l.queued, l.next = h.End, h.End, max(l.next, h.End)
		}
	}
	if err == nil && g.ballot != asked.Ballot {
		err = fmt.Errorf("copy to version %d: a higher ballot was promised: %w", id.Version, topology.ErrGenerationClosed)
	}
	c.emit(&Fetched{Gen: id, Ballot: asked.Ballot, Err: err})
	if g.storing--; g.storing == 0 {
		c.idle(g)
	}
}

// apply closes what a decision closes: it begins when nothing of that is in flight, by cutting the logs (P4).
func (c *Core) apply(d topology.Decision) {
	busy := false
	for _, id := range d.Closes {
		if g := c.gens[id]; g != nil {
			c.stop(g)
			busy = busy || g.storing > 0 || g.flushing != 0
		}
	}
	if busy {
		return
	}
	c.busy, c.succession = c.nextID(), c.succeed(&d)
	c.emit(&Cut{ID: c.busy, Decision: d, Only: c.succession.changed})
}

// cutDone resolves what was in flight in the generations that the decision at the head closes, and forgets them.
func (c *Core) cutDone(ev CutDone) {
	if ev.ID == c.cuts {
		c.cutAgainDone(ev)
		return
	}
	if ev.ID != c.busy {
		return
	}
	c.busy = 0
	d := c.todo[0].(Applied).Decision
	for _, log := range ev.Failed {
		if _, uncut := c.uncut[log]; !uncut { // else a decision before ended it lower: that one counts
			c.uncut[log] = d
		}
		c.retry = c.now.Add(retryEvery)
	}
	c.markEnded(ev.Ended)
	if !ev.Partly {
		c.cutting = append(c.cutting, d.Tx)
	}
	c.tellCut()
	for _, id := range d.Closes {
		c.past[id.Start] = max(c.past[id.Start], id.Version)
		delete(c.early, id)
		if g := c.gens[id]; g != nil {
			c.closeGen(g, &d)
		}
	}
	c.worked()
	c.work()
}

// tellCut tells ownership of the decisions that have nothing left to cut here (O13).
func (c *Core) tellCut() {
	if len(c.uncut) == 0 && len(c.cutting) > 0 {
		c.emit(LogsCut{c.cutting})
		c.cutting = nil
	}
}

// markEnded: all that is held of logs that end with what was closed is decided. This broker may be no replica of what follows,
// so nobody else tells it, and others fetch what is decided from it (P6).
func (c *Core) markEnded(ended []topology.LogEnd) {
	for _, e := range ended {
		c.marks = append(c.marks, Mark{Log: e.Log, HighWatermark: e.End})
	}
}

// closeGen resolves the rounds of g by the decision: below the decided end is on a majority, what is not has been cut and
// will never be there.
func (c *Core) closeGen(g *gen, d *topology.Decision) {
	for _, f := range g.followers {
		c.leave(f)
	}
	for _, l := range g.list {
		end, _ := d.Ended(l.log)
		if d.NoEnds {
			end.End = l.hw
		}
		if end.End > l.hw {
			l.hw = end.End
			c.mark(l)
		}
		for _, ch := range l.pending {
			ch.stored = true
			if ch.next <= end.End {
				c.finish(ch, nil)
			} else {
				c.finish(ch, unresolved(l, d))
			}
		}
		c.trim(l)
	}
	c.drop(g)
}

// cutAgain tries to cut what could not be cut before.
func (c *Core) cutAgain() {
	if len(c.uncut) == 0 || c.cuts != 0 || c.retry.After(c.now) {
		return
	}
	first, d := topology.LogID{}, topology.Decision{}
	for log, of := range c.uncut {
		if d.Closes == nil || topology.CompareLogs(log, first) < 0 {
			first, d = log, of
		}
	}
	c.cuts, c.recut = c.nextID(), d
	c.emit(&Cut{ID: c.cuts, Decision: d})
}

func (c *Core) cutAgainDone(ev CutDone) {
	d := c.recut
	c.cuts, c.recut = 0, topology.Decision{}
	c.retry = c.now.Add(retryEvery)
	for log, of := range c.uncut {
		if of.Tx == d.Tx && of.Ballot == d.Ballot && !slices.Contains(ev.Failed, log) {
			delete(c.uncut, log)
			for _, g := range c.order {
				if l := g.logs[log]; l != nil {
					l.stale = false
				}
			}
		}
	}
	c.markEnded(ev.Ended)
	c.tellCut()
	for _, g := range c.order { // high watermarks were held back meanwhile
		for _, l := range g.list {
			if _, uncut := c.uncut[l.log]; !uncut && l.hw > 0 {
				c.mark(l)
			}
		}
	}
}
