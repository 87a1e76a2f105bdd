//go:build integration

package sim

import (
	"errors"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

var (
	errTimeout = errors.New("deadline exceeded")
	errReset   = errors.New("connection reset")
)

// network carries calls, which may be lost, late, reordered and repeated in both directions, and connections, on which
// frames keep their order until they break.
type network struct {
	s     *Sim
	cut   map[[2]topology.Ordinal]bool // one way
	loss  float64                      // of calls and answers
	dup   float64                      // of calls and answers
	late  float64                      // share that takes up to slow
	slow  time.Duration
	conns []*conn // that are not forgotten by both ends
	ids   uint64

	blockedUntil map[tcpStream]time.Duration // by a lost packet

	// filter says whether something gets through: a request, an answer or a frame. Scripts set it.
	filter func(from, to topology.Ordinal, msg any) bool
}

// passes asks the filter.
func (n *network) passes(from, to topology.Ordinal, msg any) bool {
	if deaf := n.s.cfg.Deaf; deaf > 0 && !n.s.calm {
		switch msg.(type) {
		case topology.Commit, topology.Decisions, topology.Digest:
			if n.s.chance(deaf) {
				return false
			}
		}
	}
	return n.filter == nil || n.filter(from, to, msg)
}

// slowed is how much later than others a message comes.
func (n *network) slowed(msg any) time.Duration {
	if _, ok := msg.(topology.Accept); ok && n.s.cfg.Deaf > 0 && !n.s.calm && n.s.chance(0.5) {
		return n.s.between(0, 1500*time.Millisecond)
	}
	return 0
}

func newNetwork(s *Sim) *network {
	return &network{s: s, cut: map[[2]topology.Ordinal]bool{}, slow: 80 * time.Millisecond, blockedUntil: map[tcpStream]time.Duration{}}
}

func (n *network) delay() time.Duration {
	switch r := n.s.rng.Float64(); {
	case r < n.late:
		return n.s.between(0, n.slow)
	case r < 0.1+n.late:
		return n.s.between(time.Millisecond, 10*time.Millisecond)
	default:
		return n.s.between(100*time.Microsecond, time.Millisecond)
	}
}

// open tells whether something that is sent now arrives.
func (n *network) open(from, to topology.Ordinal) bool {
	withdrawn := n.s.brokers[from].withdrawn() || n.s.brokers[to].withdrawn()
	return !withdrawn && !n.cut[[2]topology.Ordinal{from, to}]
}

// post delivers a message zero, one or two times, later by more.
func (n *network) post(from, to topology.Ordinal, more time.Duration, deliver func()) {
	more += n.retransmission(tcpStream{from: from, to: to})
	times := 1
	if n.s.chance(n.loss) {
		times = 0
	}
	if n.s.chance(n.dup) {
		times++
	}
	for range times {
		n.s.after(more+n.delay(), func() {
			if n.open(from, to) {
				deliver()
			}
		})
	}
}

// call sends a request and its answer. handle runs at the receiver, twice when the request is repeated, and may answer at
// any time; done runs at the sender, once, within the timeout.
func (n *network) call(from *broker, to topology.Ordinal, req any, timeout time.Duration, handle func(b *broker, reply func(any)), done func(any, error)) {
	run, answered := from.incarnation, false
	answer := func(resp any, err error) {
		if from.incarnation != run || !from.up || answered {
			return
		}
		answered = true
		from.whenAwake(func() { done(resp, err) })
	}
	n.post(from.ordinal, to, n.slowed(req), func() {
		b := n.s.brokers[to]
		if !n.passes(from.ordinal, to, req) {
			return
		}
		if !b.up {
			if n.s.chance(0.7) { // else nobody is there to refuse
				n.post(to, from.ordinal, 0, func() { answer(nil, errReset) })
			}
			return
		}
		asked := b.incarnation
		b.whenAwake(func() {
			handle(b, func(resp any) {
				if b.incarnation == asked && b.up && n.passes(to, from.ordinal, resp) {
					n.post(to, from.ordinal, 0, func() {
						answer(resp, nil)
					})
				}
			})
		})
	})
	n.s.after(timeout, func() { answer(nil, errTimeout) })
}

// frame is what goes over a connection.
type frame struct {
	msg     any
	deliver func(b *broker)
	due     time.Duration // the earliest time of arrival; set by send
}

// conn is a connection for data between two brokers.
type conn struct {
	n          *network
	id         uint64
	ends       [2]topology.Ordinal // dialer, acceptor
	runs       [2]int              // incarnations
	directions [2]direction        // of frames, by who sends
	gone       [2]bool             // the end has noticed that it is closed
	broken     bool
	stalled    time.Duration
}

// direction is one half of a connection.
type direction struct {
	frames  []frame
	pumping bool
	cut     int // frames that still arrive once it is broken
}

// dial makes a connection: both ends learn of it one after the other.
func (n *network) dial(from, to *broker) *conn {
	n.ids++
	c := &conn{n: n, id: n.ids, ends: [2]topology.Ordinal{from.ordinal, to.ordinal}, runs: [2]int{from.incarnation, to.incarnation}, stalled: -1}
	n.conns = append(n.conns, c)
	return c
}

func (c *conn) side(b *broker) int {
	if c.ends[0] == b.ordinal {
		return 0
	}
	return 1
}

func (c *conn) peer(b *broker) topology.Ordinal { return c.ends[1-c.side(b)] }

// alive tells whether the process of an end still runs.
func (c *conn) alive(side int) bool {
	b := c.n.s.brokers[c.ends[side]]
	return b.up && b.incarnation == c.runs[side]
}

// send queues a frame. On a closed connection it is lost.
func (c *conn) send(b *broker, f frame) {
	side := c.side(b)
	if c.broken || c.gone[side] {
		return
	}
	l := &c.directions[side]
	f.due = c.n.s.now + c.n.delay() + c.n.retransmission(tcpStream{from: b.ordinal, to: c.peer(b), data: true})
	l.frames = append(l.frames, f)
	c.pump(side)
}

// pump schedules the arrival of the first queued frame. A late frame holds up those behind it, but their delays overlap, so
// latency does not limit how many frames a connection carries.
func (c *conn) pump(side int) {
	l := &c.directions[side]
	if l.pumping || len(l.frames) == 0 {
		return
	}
	l.pumping = true
	wait := max(0, l.frames[0].due-c.n.s.now)
	c.n.s.after(wait, func() {
		l.pumping = false
		c.forward(side)
	})
}

func (c *conn) forward(side int) {
	l, s := &c.directions[side], c.n.s
	if len(l.frames) == 0 || c.gone[1-side] || c.broken && l.cut == 0 {
		l.frames = nil
		return
	}
	if !c.n.open(c.ends[side], c.ends[1-side]) {
		// TCP sends it again; when that does not help for a while, the connection breaks.
		if c.stalled < 0 {
			c.stalled = s.now
		}
		if s.now-c.stalled > 1500*time.Millisecond {
			c.breakUp()
			return
		}
		l.pumping = true
		s.after(50*time.Millisecond, func() {
			l.pumping = false
			c.forward(side)
		})
		return
	}
	c.stalled = -1
	f := l.frames[0]
	l.frames = l.frames[1:]
	l.cut = max(0, l.cut-1)
	if c.alive(1 - side) {
		b := s.brokers[c.ends[1-side]]
		b.whenAwake(func() {
			if !c.gone[1-side] && c.n.passes(c.ends[side], c.ends[1-side], f.msg) {
				f.deliver(b)
			}
		})
	} else {
		c.breakUp()
	}
	c.pump(side)
}

// breakUp breaks the connection: of what is on the way a part may still arrive, and each end notices in its own time.
func (c *conn) breakUp() {
	if c.broken {
		return
	}
	c.broken = true
	s := c.n.s
	for side := range c.directions {
		c.directions[side].cut = s.rng.IntN(len(c.directions[side].frames) + 1)
		d := s.between(0, 20*time.Millisecond)
		if s.chance(0.2) {
			d = s.between(0, 1500*time.Millisecond)
		}
		s.after(d, func() { c.close(side) })
	}
}

// close makes an end notice.
func (c *conn) close(side int) {
	if c.gone[side] {
		return
	}
	c.gone[side] = true
	if c.alive(side) {
		b := c.n.s.brokers[c.ends[side]]
		b.whenAwake(func() { b.disconnected(c) })
	}
	if c.gone[0] && c.gone[1] {
		for i, other := range c.n.conns {
			if other == c {
				c.n.conns = append(c.n.conns[:i], c.n.conns[i+1:]...)
				break
			}
		}
	}
}

// breakAll breaks the connections of a broker whose process ended.
func (n *network) breakAll(o topology.Ordinal) {
	for _, c := range append([]*conn(nil), n.conns...) {
		if c.ends[0] == o || c.ends[1] == o {
			c.breakUp()
		}
	}
}
