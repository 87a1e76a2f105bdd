package replication

import (
	"errors"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/topology"
)

const (
	readBytes  = 1 << 20 // of chunks read at a time for a follower that is behind
	frameBytes = 4 << 20 // of chunks in a message that is not a round

	blockedTopic  = 50 * time.Millisecond  // a follower that does not know a topic learns it meanwhile
	blockedFailed = 500 * time.Millisecond // a follower whose disk failed repairs it meanwhile; twice as long each time it has not
	blockedMost   = 4 * time.Second        // as where its disk is full
)

// reading is a Read under way.
type reading struct {
	f *follower
	l *glog
}

// message begins a message of chunks.
func (c *Core) message(g *gen) *AppendChunks {
	m := c.appends.take()
	m.Gen, m.Run, m.Chunks = g.id, c.cfg.Run, m.Chunks[:0]
	return m
}

// put adds a chunk to a message. The marks of its log go with it.
func (c *Core) put(f *follower, m *AppendChunks, fl *flight, l *glog, base, next topology.Offset, batch []byte) {
	m.Chunks = append(m.Chunks, WireChunk{
		Log: l.log, Layout: l.layout, Base: base, HighWatermark: l.hw, Start: l.start, Internal: l.internal, Batch: batch,
	})
	p := &l.at[f.at]
	p.sent, p.told, p.toldAt = next, l.hw, l.start
	fl.ends = append(fl.ends, flightEnd{l: l, next: next})
	fl.bytes += int64(len(batch))
}

// launch sends a message of chunks.
func (c *Core) launch(f *follower, m *AppendChunks, fl *flight) *Send {
	f.seq++
	m.Seq = f.seq
	fl.seq, fl.sent = f.seq, c.now
	f.conn.flying += fl.bytes
	return c.send(f.conn, m)
}

// acked takes the answer to a message of chunks. Answers come in the order of the messages; one that was never answered
// counts for nothing.
func (c *Core) acked(f *follower, m *Ack) {
	for f.flying.n > 0 && f.flying.first().seq < m.Seq {
		f.conn.flying -= f.flying.first().bytes
		f.flying.pop()
	}
	if f.flying.n == 0 || f.flying.first().seq != m.Seq {
		return
	}
	fl := f.flying.first()
	f.conn.flying -= fl.bytes
	f.flying.pop() // its content stays until the next push
	if f.g.sealed {
		return // what comes after the own seal resolves nothing
	}
	if m.Why != ReasonNone {
		c.refused(f, m.Why)
		return
	}
	f.heard = c.now
	f.latency += (c.now.Sub(fl.sent) - f.latency) / 8
	f.grant(fl.sent)
	c.lease(f.g)
	if len(m.Refused) == 0 {
		for _, e := range fl.ends {
			if p := &e.l.at[f.at]; e.next > p.acked {
				p.acked, p.pause = e.next, 0
				c.advance(e.l)
			}
		}
	} else {
		c.ackedSome(f, m, fl)
	}
	c.pump(f)
}

// ackedSome takes the answer to a message that was not stored whole: Expected acknowledges what lies below it, and is
// where to go on (P2).
func (c *Core) ackedSome(f *follower, m *Ack, fl *flight) {
	for _, e := range fl.ends {
		p := &e.l.at[f.at]
		i := slices.IndexFunc(m.Refused, func(r Refusal) bool { return r.Log == e.l.log })
		if i < 0 {
			p.acked, p.pause = max(p.acked, e.next), 0
			c.advance(e.l)
			continue
		}
		ref := &m.Refused[i]
		if ref.Expected > e.l.next {
			continue // it holds what was never given: not a stretch of this generation
		}
		if ref.Expected > p.acked {
			p.acked = ref.Expected
			c.advance(e.l)
		}
		switch ref.Why {
		case ReasonUnknownTopic:
			p.blocked = c.now.Add(blockedTopic)
			if c.cfg.Topics.Known(e.l.log.Topic) == TopicDeleted {
				e.l.dropped = true
				c.dropLog(e.l)
			}
		case ReasonFailed:
			p.pause = min(max(blockedFailed, 2*p.pause), blockedMost)
			p.blocked = c.now.Add(p.pause)
		}
		if m.Seq >= p.resent { // not of a message that was under way when the last refusal came
			p.sent = p.acked
			p.resent = f.seq + 1
			f.lag(e.l)
		}
	}
}

// pump sends a follower what it is behind by: from memory what is still there, else from the own disk, one Read at a time.
func (c *Core) pump(f *follower) {
	for n := len(f.behind); n > 0 && f.synced && !f.g.sealed && f.reading == nil; n-- {
		if f.conn.flying >= c.cfg.Window {
			return
		}
		l := f.behind[0]
		f.behind = f.behind[:copy(f.behind, f.behind[1:])]
		p := &l.at[f.at]
		p.behind = false
		if l.dropped || p.sent >= l.next {
			continue
		}
		if !p.blocked.After(c.now) {
			c.catchUp(f, l)
		}
		if p.sent < l.next {
			f.lag(l)
		}
	}
}

// catchUp sends f the next part of what it lacks of l.
func (c *Core) catchUp(f *follower, l *glog) {
	p := &l.at[f.at]
	if p.sent < l.start && l.start <= l.durable {
		p.sent = l.start // P9: what lies below is gone
	}
	i, found := slices.BinarySearchFunc(l.pending, p.sent, func(ch *chunk, o topology.Offset) int { return int(ch.base - o) })
	switch {
	case found:
		c.sendPending(f, l, l.pending[i:])
	case p.sent < l.durable:
		rd := &reading{f: f, l: l}
		id := c.nextID()
		f.reading = rd
		c.reads[id] = rd
		c.emit(&Read{ID: id, Gen: f.g.id, Log: l.log, From: p.sent, To: l.durable, Max: readBytes})
	}
	// Else neither here: the own write failed, and the generation is being left.
}

// sendPending sends chunks of a log from memory.
func (c *Core) sendPending(f *follower, l *glog, chunks []*chunk) {
	m, fl := c.message(f.g), f.flying.push()
	fl.bytes = 0
	var few [16]*Ref
	refs := few[:0]
	for _, ch := range chunks {
		if fl.bytes > 0 && fl.bytes+int64(ch.size) > frameBytes {
			break
		}
		c.put(f, m, fl, l, ch.base, ch.next, ch.r.appends[ch.i].Batch)
		refs = append(refs, ch.r.ref)
	}
	s := c.launch(f, m, fl)
	s.hold(refs...)
}

// chunksRead sends what was read, if the follower still waits for it.
func (c *Core) chunksRead(ev *ChunksRead) {
	defer ev.Ref.Release()
	rd := c.reads[ev.ID]
	delete(c.reads, ev.ID)
	if rd == nil || rd.f.reading != rd {
		return
	}
	f, l := rd.f, rd.l
	f.reading = nil
	if f.g.sealed || !f.synced {
		return
	}
	if ev.Start > l.start {
		l.start = ev.Start
		c.change(l)
	}
	p := &l.at[f.at]
	var gone *data.OutOfRange
	switch {
	case ev.Err != nil && c.cfg.Topics.Known(l.log.Topic) == TopicDeleted:
		l.dropped = true
		c.dropLog(l)
	case errors.As(ev.Err, &gone) && p.sent < l.start: // which is known now
	case ev.Err != nil || len(ev.Chunks) == 0:
		p.blocked = c.now.Add(blockedFailed)
	case ev.Chunks[0].Base == p.sent || p.sent == l.start && ev.Chunks[0].Base <= p.sent:
		m, fl := c.message(f.g), f.flying.push()
		fl.bytes = 0
		for _, ch := range ev.Chunks {
			if len(fl.ends) > 0 && ch.Base != p.sent {
				break // a part that cannot be read
			}
			c.put(f, m, fl, l, ch.Base, ch.Next, ch.Batch)
		}
		s := c.launch(f, m, fl)
		s.hold(ev.Ref)
	default:
		p.blocked = c.now.Add(blockedFailed)
	}
	if p.sent < l.next {
		f.lag(l)
	}
	c.pump(f)
}

// startMoved records a log start that the local store has made durable (P9).
func (c *Core) startMoved(ev StartMoved) {
	for _, g := range c.order {
		if l := c.activate(g, ev.Log); l != nil && ev.Start > l.start {
			l.start = ev.Start
			if g.role == roleLeader {
				c.change(l)
			}
		}
	}
}
