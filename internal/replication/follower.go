package replication

import (
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/replication/wire"
)

// follower stores a leader's batches in the generations that this broker follows (P2):
//
//  1. A message is accepted only from the named incarnation, in an open and unsealed generation.
//  2. A batch is queued if it begins at the end of its span. A duplicate is skipped.
//  3. Once the write ends, one Ack reports the logs that were not stored and where each resumes.
type follower struct {
	cfg         *CoreConfig
	step        *step
	gens        *generationTable
	conns       connections
	layouts     *layoutCache
	untruncated untruncated
	writes      *writeQueue

	space SpaceChanged // the latest
	free  freeList[frame]
}

// followerState is the part of a generation that only a follower uses.
type followerState struct {
	heard        time.Time // when the leader was last heard
	silent       bool      // as last reported
	usesTerms    bool      // the leader has requested a term, so other responses grant nothing (P8)
	grantedUntil time.Time // when all grants have expired (P8)
}

// frame is a wire.Append on its way to the disk.
type frame struct {
	cn      *conn
	g       *generation
	m       *wire.Append
	ref     *Ref
	items   []frameItem   // by batch
	appends []data.Append // by batch
}

// frameItem is the state of one batch of a frame.
type frameItem struct {
	l      *span // nil if the log is unknown
	next   topology.Offset
	reason wire.Reason // why it is rejected
	write  bool        // it is neither rejected nor a duplicate
	jump   bool        // it skips offsets that are below the start of the log (P9)
	queued bool        // it was given to the store
}

// open reports the local ends to the leader of a new generation.
func (fo *follower) open(g *generation) {
	if cn := fo.conns.latest(g.desc.Leader, false); cn != nil && g.desc.Leader != fo.cfg.Self {
		fo.sendEnds(cn, g)
	}
}

// connected reports the local ends to the peer of an accepted connection.
func (fo *follower) connected(cn *conn) {
	for _, g := range fo.gens.sorted {
		if g.role == roleFollower && g.desc.Leader == cn.peer && !g.sealed {
			fo.sendEnds(cn, g)
		}
	}
}

// tick reports a leader that has been silent for a failure timeout.
func (fo *follower) tick(g *generation) {
	now, last := fo.step.now, fo.step.lastTick
	if !last.IsZero() && now.Sub(last) > fo.cfg.FailureTimeout/2 {
		g.follow.heard = now // this process was paused, which is no evidence against the leader (O8)
	}
	if g.desc.Leader != fo.cfg.Self && !g.follow.silent && now.Sub(g.follow.heard) >= fo.cfg.FailureTimeout {
		g.follow.silent = true
		fo.step.emit(&Silent{Gen: g.id, Silent: true})
	}
}

func (fo *follower) heardLeader(g *generation) {
	g.follow.heard = fo.step.now
	if g.follow.silent {
		g.follow.silent = false
		fo.step.emit(&Silent{Gen: g.id, Silent: false})
	}
}

func (fo *follower) receive(cn *conn, ev *Received) {
	switch m := ev.Msg.(type) {
	case *wire.Append:
		fo.handleAppend(cn, m, ev.Ref)
	case *wire.Begin:
		fo.handleBegin(cn, m)
	case *wire.Heartbeat:
		fo.handleHeartbeat(cn, m)
	}
}

// accepts returns the generation if the given incarnation may append to it here, or else the reason.
func (fo *follower) accepts(id topology.GenerationID, incarnation uuid.UUID) (*generation, wire.Reason) {
	g := fo.gens.byID[id]
	switch {
	case g == nil && id.Version <= fo.gens.closed[id.Start]:
		return nil, wire.ReasonClosed
	case g == nil:
		return nil, wire.ReasonUnknown
	case g.desc.Run != incarnation:
		return nil, wire.ReasonIncarnation
	case g.role != roleFollower:
		return nil, wire.ReasonNotReplica
	case g.sealed:
		return nil, wire.ReasonClosed
	}
	return g, wire.ReasonNone
}

func (fo *follower) handleBegin(cn *conn, m *wire.Begin) {
	if g, reason := fo.accepts(m.Gen, m.Incarnation); reason != wire.ReasonNone {
		fo.step.send(cn, &wire.Ends{Gen: m.Gen, Reason: reason, Disk: fo.cfg.Disk})
	} else {
		fo.heardLeader(g)
		fo.sendEnds(cn, g)
	}
}

func (fo *follower) sendEnds(to *conn, g *generation) {
	m := &wire.Ends{Gen: g.id, Disk: fo.cfg.Disk}
	g.activateChanged(g.begins)
	for _, l := range g.active {
		if l.durable > l.begin {
			m.Logs = append(m.Logs, wire.SpanEnd{Log: l.log, End: l.durable})
		}
	}
	fo.step.send(to, m)
}

func (fo *follower) handleHeartbeat(cn *conn, m *wire.Heartbeat) {
	a := fo.step.heartbeatAcks.take()
	g, reason := fo.accepts(m.Gen, m.Incarnation)
	*a = wire.HeartbeatAck{Gen: m.Gen, Sent: m.Sent, Reason: reason, Full: fo.space.Full}
	if fo.space.Full {
		a.Depletion = uint8(fo.space.Depletion)
	}
	if reason == wire.ReasonNone {
		fo.heardLeader(g)
		a.Term = fo.grantLease(g, m.Term)
		for _, mark := range m.Marks {
			if l := g.activate(mark.Log); l != nil {
				fo.applyMarks(l, mark.HighWatermark, mark.Start)
			}
		}
	}
	fo.step.send(cn, a)
}

func (fo *follower) handleAppend(cn *conn, m *wire.Append, ref *Ref) {
	g, reason := fo.accepts(m.Gen, m.Incarnation)
	if reason != wire.ReasonNone {
		a := fo.step.acks.take()
		*a = wire.Ack{Gen: m.Gen, Seq: m.Seq, Reason: reason, Rejected: a.Rejected[:0]}
		fo.step.send(cn, a)
		ref.Release()
		return
	}
	fo.heardLeader(g)
	f := fo.takeFrame(len(m.Entries))
	f.cn, f.g, f.m, f.ref = cn, g, m, ref
	for i := range m.Entries {
		w := &m.Entries[i]
		if f.items[i] = fo.admit(g, w); f.items[i].write {
			f.appends[i] = data.Append{Log: w.Log, Version: g.desc.Version, Batch: w.Batch, Internal: w.Internal, Placed: true, Base: w.Base}
		}
	}
	fo.writes.enqueue(f)
}

// admit decides whether a batch is written, skipped or rejected.
func (fo *follower) admit(g *generation, w *wire.Entry) frameItem {
	h, err := recordbatch.ParseHeader(w.Batch)
	if err != nil || h.BaseOffset != w.Base || h.Version != g.desc.Version || h.Size() != len(w.Batch) {
		return frameItem{reason: wire.ReasonFailed}
	}
	l, reason := fo.spanOf(g, w)
	if reason != wire.ReasonNone {
		return frameItem{l: l, reason: reason}
	}
	fo.applyMarks(l, w.HighWatermark, w.Start)
	it := frameItem{l: l, next: h.Next()}
	switch {
	case it.next <= l.next: // a duplicate of a stored or queued batch
	case w.Base == l.next:
		it.write = true
	case w.Base > l.next && w.Base <= l.start:
		it.write, it.jump = true, true
	default:
		it.reason = wire.ReasonExpected
		return it
	}
	l.next = max(l.next, it.next)
	return it
}

// spanOf returns the span of a batch. It never creates a log of an unknown topic (T3).
func (fo *follower) spanOf(g *generation, w *wire.Entry) (*span, wire.Reason) {
	l := g.activate(w.Log)
	if l == nil {
		switch fo.cfg.Topics.Known(w.Log.Topic) {
		case TopicUnknown:
			fo.step.emit(Learn{Topic: w.Log.Topic})
			return nil, wire.ReasonUnknownTopic
		case TopicDeleted:
			return nil, wire.ReasonUnknownTopic
		}
		if !g.inRange(w.Log, w.Layout) {
			return nil, wire.ReasonFailed
		}
		l = g.addSpan(w.Log, w.Layout, 0)
		fo.layouts.learn(w.Log.Topic, w.Layout)
	}
	if l.dropped {
		return l, wire.ReasonUnknownTopic
	}
	if fo.untruncated.has(w.Log) || l.stale {
		return l, wire.ReasonFailed
	}
	return l, wire.ReasonNone
}

// applyMarks takes the leader's high watermark and log start, which only grow (P1, P9).
func (fo *follower) applyMarks(l *span, hw, start topology.Offset) {
	if hw > l.hw {
		l.hw = hw
		fo.step.markCommitted(l)
	}
	if start > l.start {
		l.start = start
		fo.step.marks = append(fo.step.marks, l.mark())
	}
}

func (f *frame) generation() *generation { return f.g }

func (f *frame) gather(s *Store) (bytes int) {
	for i := range f.items {
		it := &f.items[i]
		if !it.write || !it.l.queue(&f.appends[i], it.next, it.jump) {
			continue
		}
		it.queued = true
		it.l.next = max(it.l.next, it.next) // an earlier frame may have failed since admit, and reset it
		s.Appends = append(s.Appends, &f.appends[i])
		s.Followed = append(s.Followed, &f.appends[i])
		bytes += len(f.appends[i].Batch)
	}
	return bytes
}

func (f *frame) measure(logs map[*span]bool) (bytes int) {
	for i := range f.items {
		if it := &f.items[i]; it.write {
			logs[it.l] = true
			bytes += len(f.appends[i].Batch)
		}
	}
	return bytes
}

// stored acknowledges a frame, unless the generation was sealed meanwhile: the promise is final (O1).
func (fo *follower) stored(f *frame) {
	g := f.g
	for i := range f.items {
		it := &f.items[i]
		if it.queued {
			it.l.stored(&f.appends[i], it.next)
			if it.jump && f.appends[i].Err == nil { // the local log now reaches its start
				fo.step.marks = append(fo.step.marks, it.l.mark())
			}
		}
		if it.write && it.l.durable < it.next {
			it.reason = wire.ReasonFailed
			if it.l.dropped {
				it.reason = wire.ReasonUnknownTopic
			}
			it.l.next = it.l.queued
		}
	}
	if !g.sealed && fo.conns[f.cn.id] == f.cn {
		a := fo.step.acks.take()
		*a = wire.Ack{Gen: g.id, Seq: f.m.Seq, Rejected: a.Rejected[:0]}
		for i := range f.items {
			f.items[i].reject(a, f.m.Entries[i].Log)
		}
		fo.grantLease(g, 0)
		fo.step.send(f.cn, a)
	}
	fo.freeFrame(f)
}

// reject adds a rejection to a if the batch is not durable, at most one for each log.
func (it *frameItem) reject(a *wire.Ack, log topology.LogID) {
	if it.reason == wire.ReasonNone && it.l.durable < it.next {
		it.reason = wire.ReasonExpected // a duplicate of a batch whose write then failed
	}
	if it.reason == wire.ReasonNone || slices.ContainsFunc(a.Rejected, func(r wire.Rejection) bool { return r.Log == log }) {
		return
	}
	r := wire.Rejection{Log: log, Reason: it.reason}
	if it.l != nil {
		r.Expected = it.l.durable
	}
	a.Rejected = append(a.Rejected, r)
}

func (fo *follower) takeFrame(n int) *frame {
	f := fo.free.take()
	if cap(f.items) < n {
		f.items, f.appends = make([]frameItem, n), make([]data.Append, n)
	}
	f.items, f.appends = f.items[:n], f.appends[:n]
	return f
}

func (fo *follower) freeFrame(f *frame) {
	f.ref.Release()
	clear(f.items)
	clear(f.appends)
	f.cn, f.g, f.m, f.ref = nil, nil, nil, nil
	if len(fo.free) < 256 {
		fo.free = append(fo.free, f)
	}
}

// filled moves the end of a span that repair has extended.
func (fo *follower) filled(h LocalLog) {
	for _, g := range fo.gens.sorted {
		l := g.activate(h.Log)
		if l != nil && !g.sealed && g.role == roleFollower && h.Version == g.desc.Version && l.queued == l.durable && l.next == l.durable && h.End > l.durable {
			l.durable, l.queued, l.next = h.End, h.End, h.End
		}
	}
}
