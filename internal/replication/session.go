package replication

import (
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/topology"
)

// follower is what a leader knows of one follower of a generation.
type follower struct {
	g       *gen
	at      int // its place in glog.at
	ordinal topology.Ordinal
	disk    uuid.UUID

	conn     *conn
	session  uint64    // of the Begin that was sent last
	asked    time.Time // when that was
	synced   bool      // it has told what it holds: chunks may be sent
	why      Reason    // why it does not take part, as far as it said
	full     bool      // its disk has no room for produce, as it said last
	seq      uint64    // of the message sent last
	flying   flights   // messages that are not answered
	beat     time.Time // when the last heartbeat was sent
	answered time.Time // when the last thing was sent that it has answered (P8)
	heard    time.Time // when that answer came
	term     leaseTerm
	delay    followerLag
	behind   []*glog  // logs of which not all was sent
	reading  *reading // chunks that are being read for it

	latency       time.Duration // moving average from sending batches to their acknowledgement
	deferred      []*round      // not sent yet (P11)
	deferredBytes int64
}

// flight is a message that is not answered.
type flight struct {
	seq   uint64
	sent  time.Time
	bytes int64
	ends  []flightEnd
}

// flightEnd tells that a message reaches up to next in a log.
type flightEnd struct {
	l    *glog
	next topology.Offset
}

// flights is a queue whose entries are used again.
type flights struct {
	ring []flight
	head int
	n    int
}

func (q *flights) push() *flight {
	if q.n == len(q.ring) {
		ring := make([]flight, max(8, 2*len(q.ring)))
		for i := range q.n {
			ring[i] = q.ring[(q.head+i)%len(q.ring)]
		}
		q.ring, q.head = ring, 0
	}
	f := &q.ring[(q.head+q.n)%len(q.ring)]
	q.n++
	f.ends = f.ends[:0]
	return f
}

func (q *flights) first() *flight { return &q.ring[q.head] }

func (q *flights) pop() {
	q.head = (q.head + 1) % len(q.ring)
	q.n--
}

// connected takes note of a connection. Over one that was dialed each follower at its other end is asked what it holds.
func (c *Core) connected(ev Connected) {
	cn := &conn{id: ev.Conn, peer: ev.Peer, dialed: ev.Dialed}
	c.conns[ev.Conn] = cn
	for _, g := range c.order {
		if !ev.Dialed {
			if g.role == roleFollower && g.g.Leader == ev.Peer && !g.sealed {
				c.sendEnds(cn, g, 0)
			}
			continue
		}
		for _, f := range g.followers {
			if f.ordinal == ev.Peer {
				c.leave(f)
				f.conn = cn
				c.ask(f)
			}
		}
	}
}

// disconnected forgets a connection, and what was in flight over it.
func (c *Core) disconnected(ev Disconnected) {
	cn := c.conns[ev.Conn]
	if cn == nil {
		return
	}
	delete(c.conns, ev.Conn)
	for _, g := range c.order {
		for _, f := range g.followers {
			if f.conn == cn {
				c.leave(f)
				f.conn = nil
			}
		}
	}
}

// dialed is the connection over which a peer is led; nil if there is none.
func (c *Core) dialed(peer topology.Ordinal) *conn {
	var found *conn
	for _, cn := range c.conns {
		if cn.peer == peer && cn.dialed && (found == nil || cn.id > found.id) {
			found = cn
		}
	}
	return found
}

// accepted is the connection over which a peer leads; nil if there is none.
func (c *Core) accepted(peer topology.Ordinal) *conn {
	var found *conn
	for _, cn := range c.conns {
		if cn.peer == peer && !cn.dialed && (found == nil || cn.id > found.id) {
			found = cn
		}
	}
	return found
}

// ask begins a session: the follower is asked what it holds.
func (c *Core) ask(f *follower) {
	f.session = c.nextID()
	f.asked = c.now
	c.send(f.conn, &Begin{Gen: f.g.id, Run: c.cfg.Run, Session: f.session})
}

// leave ends the session with a follower: nothing that is in flight counts any more, unless it is told again.
func (c *Core) leave(f *follower) {
	f.synced, f.delay = false, followerLag{}
	c.dropDeferred(f)
	for f.flying.n > 0 {
		if f.conn != nil {
			f.conn.flying -= f.flying.first().bytes
		}
		f.flying.pop()
	}
	for _, l := range f.behind {
		l.at[f.at].behind = false
	}
	clear(f.behind)
	f.behind = f.behind[:0]
	f.reading = nil
}

// ends takes what a follower holds, as a leader.
func (c *Core) ends(f *follower, m *Ends) {
	if m.Session != f.session && (m.Session != 0 || f.synced) {
		return
	}
	f.heard = c.now
	why := m.Why
	if why == ReasonNone && m.Disk != f.disk {
		why = ReasonNotReplica // O12: it acknowledges for the disk that the decision names, or not at all
	}
	if f.why = why; why != ReasonNone {
		c.refused(f, why)
		return
	}
	c.leave(f)
	f.synced = true
	g := f.g
	c.activateChanged(g, g.begins) // the follower may have lost records or marks of idle logs
	for _, l := range g.list {
		l.at[f.at] = progress{acked: l.begin, sent: l.begin, told: l.begin, resent: f.seq + 1}
	}
	for _, e := range m.Logs {
		if l := g.logs[e.Log]; l != nil && e.End > l.begin && e.End <= l.next {
			l.at[f.at].acked, l.at[f.at].sent = e.End, e.End
		}
	}
	for _, l := range g.list {
		if l.at[f.at].sent < l.next {
			f.lag(l)
		}
		if l.hw > l.begin || l.start > 0 {
			c.change(l)
		}
		c.advance(l)
	}
	c.heartbeat(f)
	c.pump(f)
}

// refused ends a session that the follower does not take part in.
func (c *Core) refused(f *follower, why Reason) {
	c.leave(f)
	f.why = why
	if why == ReasonUnknown {
		if c.mayBeOpening(f.g.opened) {
			f.g.awaited = c.now
		}
		c.emit(Behind{Peer: f.ordinal, Gen: f.g.id})
	}
}

// lag takes note that not all of a log was sent to f.
func (f *follower) lag(l *glog) {
	if p := &l.at[f.at]; !p.behind {
		p.behind = true
		f.behind = append(f.behind, l)
	}
}

// sendEnds tells a leader what is held here of its generation.
func (c *Core) sendEnds(to *conn, g *gen, session uint64) {
	m := &Ends{Gen: g.id, Session: session, Disk: c.cfg.Disk}
	c.activateChanged(g, g.begins)
	for _, l := range g.list {
		if l.durable > l.begin {
			m.Logs = append(m.Logs, LogMark{Log: l.log, End: l.durable})
		}
	}
	c.send(to, m)
}

// beginAsked answers a leader that begins a session.
func (c *Core) beginAsked(cn *conn, m *Begin) {
	if g, why := c.followed(m.Gen, m.Run); why != ReasonNone {
		c.send(cn, &Ends{Gen: m.Gen, Session: m.Session, Why: why, Disk: c.cfg.Disk})
	} else {
		c.hear(g)
		c.sendEnds(cn, g, m.Session)
	}
}

// received hands a message to whom it is for. Over a connection that was dialed only answers come.
func (c *Core) received(ev *Received) {
	cn := c.conns[ev.Conn]
	if cn != nil && cn.dialed {
		c.answer(cn, ev.Msg)
		return
	}
	switch m := ev.Msg.(type) {
	case *AppendChunks:
		if cn == nil {
			m.ref.Release()
			return
		}
		c.chunks(cn, m)
	case *Begin:
		if cn != nil {
			c.beginAsked(cn, m)
		}
	case *Heartbeat:
		if cn != nil {
			c.heartbeatCame(cn, m)
		}
	}
}

// answer takes what a follower answers. What concerns a generation that is not led here any more is nothing.
func (c *Core) answer(cn *conn, msg Message) {
	switch m := msg.(type) {
	case *Ack:
		if f := c.follower(m.Gen, cn); f != nil {
			c.acked(f, m)
		}
	case *Ends:
		if f := c.follower(m.Gen, cn); f != nil && !f.g.sealed {
			c.ends(f, m)
		}
	case *HeartbeatAck:
		if f := c.follower(m.Gen, cn); f != nil {
			c.beatAcked(f, m)
		}
	case *AppendChunks:
		m.ref.Release()
	}
}

// follower is the follower of a generation led here at the other end of a connection.
func (c *Core) follower(id topology.GenerationID, cn *conn) *follower {
	g := c.gens[id]
	if g == nil {
		return nil
	}
	for _, f := range g.followers {
		if f.conn == cn {
			return f
		}
	}
	return nil
}
