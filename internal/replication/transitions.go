package replication

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// transitions carries out the requests of ownership in order. One that waits for the disk blocks
// those behind it. A leader change runs as follows:
//
//  1. SealRequested and FetchRequested go to the sealer, until ownership reaches a decision.
//  2. Applied seals the closing generations, waits for their writes and emits Truncate (P4).
//  3. Truncated resolves their pending batches and removes them.
//  4. Opened emits Survey, and Surveyed opens the successor from the local logs.
type transitions struct {
	cfg       *CoreConfig
	step      *step
	gens      *generationTable
	layouts   *layoutCache
	backoff   *diskBackoff
	leader    *leader
	follower  *follower
	sealer    *sealer
	truncator *truncator

	queue      []Event
	awaited    uint64     // ID of the Survey or Truncate that the head of queue waits for, or 0
	succession succession // of the latest decision
}

// diskBackoff delays surveys, truncations and seal flushes after a disk error.
type diskBackoff struct{ until time.Time }

const retryEvery = 200 * time.Millisecond

func (t *transitions) request(ev Event) {
	switch e := ev.(type) {
	case SealRequested:
		if t.sealer.sealEarly(e.Gen.ID()) { // the queue may take long
			t.sealer.request(e)
			return
		}
	case Opened:
		e.requested = t.step.now
		ev = e
	}
	t.queue = append(t.queue, ev)
	t.process()
}

func (t *transitions) process() {
	for len(t.queue) > 0 && t.awaited == 0 {
		ev := t.queue[0]
		switch ev := ev.(type) {
		case SealRequested:
			t.sealer.request(ev)
		case FetchRequested:
			t.sealer.fetch(ev)
		case Applied:
			t.startClose(ev.Decision)
			return // until Truncated
		case Opened:
			if t.startOpen(ev) {
				return // until Surveyed
			}
		}
		t.pop()
	}
}

func (t *transitions) pop() {
	t.queue[0] = nil
	t.queue = t.queue[1:]
	if len(t.queue) == 0 {
		t.queue = nil
	}
}

// writeDone ends a write or fetch of g. The last one releases the seal and the decision.
func (t *transitions) writeDone(g *generation) {
	if g.storing--; g.storing == 0 {
		t.sealer.respond(g)
		t.process()
	}
}

func (t *transitions) announceOpening() {
	for _, ev := range t.queue {
		if o, ok := ev.(Opened); ok {
			t.leader.announceOpening(o)
		}
	}
}

// startOpen surveys a generation. It returns false if the generation is already open or closed.
func (t *transitions) startOpen(ev Opened) bool {
	id := ev.Gen.ID()
	if g := t.gens.byID[id]; g != nil {
		g.pollsFrom = ev.PollsFrom
		return false
	}
	if id.Version <= t.gens.closed[id.Start] {
		return false
	}
	if t.backoff.until.After(t.step.now) {
		return true // a tick retries
	}
	t.awaited = t.step.nextID()
	t.step.emit(&Survey{ID: t.awaited, Gen: ev.Gen, Begins: ev.Begins, Only: t.succession.only(id)})
	return true
}

func (t *transitions) surveyed(ev Surveyed) {
	if ev.ID != t.awaited {
		return
	}
	t.awaited = 0
	if ev.Err != nil {
		t.backoff.until = t.step.now.Add(retryEvery)
		return
	}
	t.open(t.queue[0].(Opened), ev)
	t.pop()
	t.process()
}

func (t *transitions) open(ev Opened, survey Surveyed) {
	g := t.gens.add(ev.Gen, ev.Begins)
	g.pollsFrom, g.unplaced, g.unchecked = ev.PollsFrom, survey.Partial, t.succession.unconfirmed(g)
	t.sealer.opened(g)
	for _, h := range survey.Logs {
		t.layouts.known[h.Log.Topic] = h.Layout
		g.loadSpan(h)
	}
	mark := func(m Mark) {
		if (m.HighWatermark > 0 || m.Start > 0) && t.cfg.Topics.Known(m.Log.Topic) != TopicDeleted {
			t.step.marks = append(t.step.marks, m)
		}
	}
	for _, e := range g.unchecked {
		if t.truncator.untruncated.has(e.Log) {
			g.activate(e.Log) // truncator.retryDone marks it
		} else if g.logs[e.Log] == nil {
			mark(Mark{Log: e.Log, HighWatermark: e.End, Start: e.Start, Begin: e.End})
		}
	}
	for _, l := range g.active {
		mark(l.mark())
	}
	switch {
	case g.sealed:
	case g.role == roleLeader:
		t.leader.open(g)
	case g.role == roleFollower:
		t.follower.open(g)
	}
}

// loadSpan records the local state of a log when g opens. A log with nothing new stays idle.
func (g *generation) loadSpan(h LocalLog) {
	if !g.inRange(h.Log, h.Layout) {
		return
	}
	if e, ok := topology.FindEnd(g.idle, h.Log); ok && h.Version < g.desc.Version && h.Last <= e.End && h.Start <= e.Start {
		return
	}
	l := g.activate(h.Log)
	if l == nil {
		l = g.addSpan(h.Log, h.Layout, 0)
		switch {
		case h.Version >= g.desc.Version:
		case len(g.desc.Replicas) == 1: // the only copy, which may predate all decisions
			l.begin, l.next, l.queued, l.durable, l.hw = h.End, h.End, h.End, h.End, h.End
		case h.End > 0:
			l.stale = true // it should have been truncated (P4)
		}
	}
	l.start = max(l.start, h.Start)
	if h.Version != g.desc.Version {
		l.pinned = true
		return
	}
	l.pinned = h.Last > h.End
	if h.End > l.durable {
		l.next, l.queued, l.durable = h.End, h.End, h.End
	}
	if g.role != roleLeader {
		l.hw = max(l.hw, h.HighWatermark) // may exceed the local end: other replicas have those records
	}
}

// startClose truncates the logs of the generations that d closes, once they have no write in flight.
func (t *transitions) startClose(d topology.Decision) {
	busy := false
	for _, id := range d.Closes {
		if g := t.gens.byID[id]; g != nil {
			t.sealer.seal(g)
			busy = busy || g.storing > 0 || g.flushing != 0
		}
	}
	if busy {
		return
	}
	t.awaited, t.succession = t.step.nextID(), t.succeed(&d)
	t.step.emit(&Truncate{ID: t.awaited, Decision: d, Only: t.succession.changed, Blocked: t.truncator.blocked(nil)})
}

// truncated closes the generations of the decision at the head of the queue.
func (t *transitions) truncated(ev Truncated) {
	if ev.ID == t.truncator.retryID {
		t.truncator.retryDone(ev)
		return
	}
	if ev.ID != t.awaited {
		return
	}
	t.awaited = 0
	d := t.queue[0].(Applied).Decision
	t.truncator.done(d, ev)
	for _, id := range d.Closes {
		t.gens.closed[id.Start] = max(t.gens.closed[id.Start], id.Version)
		delete(t.sealer.early, id)
		if g := t.gens.byID[id]; g != nil {
			t.leader.close(g, &d)
			t.gens.remove(g)
		}
	}
	t.pop()
	t.process()
}

// succession is what a closed generation passes to its successors on this broker. With the zero
// value, they examine every log.
type succession struct {
	next      []topology.Generation
	changed   []topology.LogEnd // logs that were active or that the decision changed
	unchecked []topology.LogEnd // the unchecked logs of the closed generation
}

// succeed activates the logs that d changes. Nothing of the generations that d closes is in flight.
func (t *transitions) succeed(d *topology.Decision) succession {
	for _, id := range d.Closes {
		g := t.gens.byID[id]
		if g == nil {
			continue
		}
		unlisted := g.activateChanged(d.Ends)
		if len(d.Closes) == 1 && !d.NoEnds && !g.unplaced && len(t.truncator.untruncated) == 0 {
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
// always included, so that HasInternalLogs never relies on a check in an earlier generation.
func (s succession) unconfirmed(g *generation) []topology.LogEnd {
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
