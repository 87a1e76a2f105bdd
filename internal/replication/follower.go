package replication

import (
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// frame is a message of chunks on its way to the disk. It is answered when what it has is durable.
type frame struct {
	cn      *conn
	g       *gen
	m       *AppendChunks
	items   []frameItem   // one for each chunk
	appends []data.Append // the same
}

// frameItem is what becomes of a chunk of a frame.
type frameItem struct {
	l    *glog // nil: the log is not known here
	next topology.Offset
	why  Reason // why it is not appended; ReasonNone: it is, or it was before
	mine bool   // it is appended by this frame
	jump bool   // it begins above the end of the stretch: what lies between is below the start of the log (P9)
	took bool   // the store was given it
}

// followed is the generation that id names, if run may append to it here; else why not.
func (c *Core) followed(id topology.GenerationID, run uuid.UUID) (*gen, Reason) {
	g := c.gens[id]
	switch {
	case g == nil && id.Version <= c.past[id.Start]:
		return nil, ReasonClosed
	case g == nil:
		return nil, ReasonUnknown
	case g.g.Run != run:
		return nil, ReasonRun
	case g.role != roleFollower:
		return nil, ReasonNotReplica
	case g.sealed:
		return nil, ReasonClosed
	}
	return g, ReasonNone
}

// chunks takes chunks of a leader (P2).
func (c *Core) chunks(cn *conn, m *AppendChunks) {
	g, why := c.followed(m.Gen, m.Run)
	if why != ReasonNone {
		a := c.acks.take()
		*a = Ack{Gen: m.Gen, Seq: m.Seq, Why: why, Refused: a.Refused[:0]}
		c.send(cn, a)
		m.ref.Release()
		return
	}
	c.hear(g)
	f := c.takeFrame(len(m.Chunks))
	f.cn, f.g, f.m = cn, g, m
	for i := range m.Chunks {
		f.items[i] = c.admit(g, &m.Chunks[i])
		if f.items[i].mine {
			w := &m.Chunks[i]
			f.appends[i] = data.Append{
				Log: w.Log, Version: g.g.Version, Batch: w.Batch, Internal: w.Internal, Placed: true, Base: w.Base,
			}
		}
	}
	c.enqueue(f)
}

// admit decides what becomes of a chunk: it is appended if it begins exactly at the end of the stretch.
func (c *Core) admit(g *gen, w *WireChunk) frameItem {
	h, err := recordbatch.ParseHeader(w.Batch)
	if err != nil || h.BaseOffset != w.Base || h.Version != g.g.Version || h.Size() != len(w.Batch) {
		return frameItem{why: ReasonFailed}
	}
	l, why := c.logOf(g, w)
	if why != ReasonNone {
		return frameItem{l: l, why: why}
	}
	c.take(l, w.HighWatermark, w.Start)
	it := frameItem{l: l, next: h.Next()}
	switch {
	case it.next <= l.next: // sent again: it is durable here, or about to be
	case w.Base == l.next:
		it.mine = true
	case w.Base > l.next && w.Base <= l.start:
		it.mine, it.jump = true, true
	default:
		it.why = ReasonExpected
		return it
	}
	l.next = max(l.next, it.next)
	return it
}

// logOf is the stretch that a chunk belongs to. A log is never created by a message of a topic that is not known (T3).
func (c *Core) logOf(g *gen, w *WireChunk) (*glog, Reason) {
	l := c.activate(g, w.Log)
	if l == nil {
		switch c.cfg.Topics.Known(w.Log.Topic) {
		case TopicUnknown:
			c.emit(Learn{Topic: w.Log.Topic})
			return nil, ReasonUnknownTopic
		case TopicDeleted:
			return nil, ReasonUnknownTopic
		}
		if !g.inRange(w.Log, w.Layout) {
			return nil, ReasonFailed
		}
		l = c.addLog(g, w.Log, w.Layout, 0)
		c.learnLayout(w.Log.Topic, w.Layout)
	}
	if l.dropped {
		return l, ReasonUnknownTopic
	}
	if _, uncut := c.uncut[w.Log]; uncut || l.stale {
		return l, ReasonFailed
	}
	return l, ReasonNone
}

// take takes the marks of a log from its leader (P1, P9): they only grow.
func (c *Core) take(l *glog, hw, start topology.Offset) {
	if hw > l.hw {
		l.hw = hw
		c.mark(l)
	}
	if start > l.start {
		l.start = start
		c.marks = append(c.marks, Mark{Log: l.log, HighWatermark: l.hw, Start: start, Begin: l.begin})
	}
}

func (f *frame) generation() *gen { return f.g }

func (f *frame) gather(c *Core, appends []*data.Append) ([]*data.Append, int) {
	bytes := 0
	for i := range f.items {
		it := &f.items[i]
		if !it.mine || !it.l.gatherOne(&f.appends[i], it.next, it.jump) {
			continue
		}
		it.took = true
		appends = append(appends, &f.appends[i])
		c.store.effect.Followed = append(c.store.effect.Followed, &f.appends[i])
		bytes += len(f.appends[i].Batch)
	}
	return appends, bytes
}

// settle answers the leader. A replica that has sealed the generation meanwhile answers nothing: what it told with its
// promise holds (O1).
func (f *frame) settle(c *Core) {
	g := f.g
	for i := range f.items {
		it := &f.items[i]
		if it.took {
			it.l.ended(&f.appends[i], it.next)
			if it.jump && f.appends[i].Err == nil { // now the own log reaches its start
				c.marks = append(c.marks, Mark{Log: it.l.log, HighWatermark: it.l.hw, Start: it.l.start, Begin: it.l.begin})
			}
		}
		if it.mine && it.l.durable < it.next {
			it.why = ReasonFailed
			if it.l.dropped {
				it.why = ReasonUnknownTopic
			}
			it.l.next = it.l.queued
		}
	}
	if !g.sealed && c.conns[f.cn.id] == f.cn {
		a := c.acks.take()
		*a = Ack{Gen: g.id, Seq: f.m.Seq, Refused: a.Refused[:0]}
		for i := range f.items {
			a.refuse(f.m.Chunks[i].Log, &f.items[i])
		}
		c.grantLease(g, 0)
		c.send(f.cn, a)
	}
	c.freeFrame(f)
}

// refuse adds a refusal for a chunk that is not durable, one for each log.
func (a *Ack) refuse(log topology.LogID, it *frameItem) {
	if it.why == ReasonNone && it.l.durable < it.next {
		it.why = ReasonExpected // it was under way when it was sent again, and failed
	}
	if it.why == ReasonNone || slices.ContainsFunc(a.Refused, func(r Refusal) bool { return r.Log == log }) {
		return
	}
	r := Refusal{Log: log, Why: it.why}
	if it.l != nil {
		r.Expected = it.l.durable
	}
	a.Refused = append(a.Refused, r)
}

func (c *Core) takeFrame(n int) *frame {
	var f *frame
	if k := len(c.frames); k > 0 {
		f = c.frames[k-1]
		c.frames = c.frames[:k-1]
	} else {
		f = &frame{}
	}
	if cap(f.items) < n {
		f.items, f.appends = make([]frameItem, n), make([]data.Append, n)
	}
	f.items, f.appends = f.items[:n], f.appends[:n]
	return f
}

func (c *Core) freeFrame(f *frame) {
	f.m.ref.Release()
	clear(f.items)
	clear(f.appends)
	f.cn, f.g, f.m = nil, nil, nil
	if len(c.frames) < 256 {
		c.frames = append(c.frames, f)
	}
}

// filled takes note that the end of a stretch has moved by repair.
func (c *Core) filled(h Held) {
	for _, g := range c.order {
		l := c.activate(g, h.Log)
		if l != nil && !g.sealed && g.role == roleFollower && h.Version == g.g.Version && l.queued == l.durable && l.next == l.durable && h.End > l.durable {
			l.durable, l.queued, l.next = h.End, h.End, h.End
		}
	}
}
