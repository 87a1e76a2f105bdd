package replication

import (
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/diskspace"
	"github.com/skeinmq/skein/internal/replication/wire"
)

// followerSession is a leader's view of one follower in one generation (P2):
//
//  1. The leader sends Begin, and repeats it until Ends reports the follower's durable ends.
//  2. The session is then synced. Batches follow from those ends, and Acks return in order.
//  3. A lost connection or a rejected message ends the session, and its messages no longer count.
type followerSession struct {
	g       *generation
	index   int // in span.progress
	ordinal topology.Ordinal
	disk    uuid.UUID

	conn          *conn
	begun         time.Time // when the latest Begin was sent
	synced        bool
	rejection     wire.Reason         // why the follower last declined to take part
	full          bool                // its disk has no space for produce requests
	depletion     diskspace.Depletion // if it is full
	seq           uint64              // of the latest wire.Append
	inflight      inflightQueue
	lastHeartbeat time.Time
	contact       time.Time // when the latest message that it responded to was sent (P8)
	heard         time.Time // when that response arrived
	term          leaseTerm
	lag           followerLag
	behind        []*span // spans with unsent batches
	reading       *catchUpRead
	backlog       backlog
	checkedConn   *conn // conn at the latest check (P22)

	latency       time.Duration  // moving average from sending batches to their acknowledgement
	deferred      []*groupCommit // not sent yet (P11)
	deferredBytes int64
}

// progress is one follower's state in one span.
type progress struct {
	acked     topology.Offset // durable there, without gaps
	sent      topology.Offset
	sentHW    topology.Offset
	sentStart topology.Offset
	resent    uint64        // rejections of messages before this Seq are outdated
	behind    bool          // the span is in followerSession.behind
	blocked   time.Time     // nothing is sent before then
	pause     time.Duration // the latest backoff after a failed write
}

// inflight is an unacknowledged wire.Append.
type inflight struct {
	seq   uint64
	sent  time.Time
	bytes int64
	ends  []inflightEnd
}

// inflightEnd is the end of one of its batches.
type inflightEnd struct {
	l    *span
	next topology.Offset
}

// inflightQueue is a ring whose entries are reused.
type inflightQueue struct {
	ring []inflight
	head int
	n    int
}

func (q *inflightQueue) push() *inflight {
	if q.n == len(q.ring) {
		ring := make([]inflight, max(8, 2*len(q.ring)))
		for i := range q.n {
			ring[i] = q.ring[(q.head+i)%len(q.ring)]
		}
		q.ring, q.head = ring, 0
	}
	f := &q.ring[(q.head+q.n)%len(q.ring)]
	q.n++
	f.ends, f.bytes = f.ends[:0], 0
	return f
}

func (q *inflightQueue) first() *inflight { return &q.ring[q.head] }

func (q *inflightQueue) pop() {
	q.head = (q.head + 1) % len(q.ring)
	q.n--
}

// inSync reports whether f is in session and needs no catch-up.
func (f *followerSession) inSync() bool { return f.synced && len(f.behind) == 0 }

// connected restarts the sessions with the peer of a dialed connection.
func (ld *leader) connected(cn *conn) {
	for _, g := range ld.gens.sorted {
		for _, f := range g.lead.followers {
			if f.ordinal == cn.peer {
				ld.endSession(f)
				f.conn = cn
				ld.beginSession(f)
			}
		}
	}
}

func (ld *leader) disconnected(cn *conn) {
	for _, g := range ld.gens.sorted {
		if f := ld.sessionOf(g.id, cn); f != nil {
			ld.endSession(f)
			f.conn = nil
		}
	}
}

// receive handles a follower's response. It ignores those for generations that are not led here.
func (ld *leader) receive(cn *conn, msg wire.Message) {
	switch m := msg.(type) {
	case *wire.Ack:
		if f := ld.sessionOf(m.Gen, cn); f != nil {
			ld.handleAck(f, m)
		}
	case *wire.Ends:
		if f := ld.sessionOf(m.Gen, cn); f != nil && !f.g.sealed {
			ld.handleEnds(f, m)
		}
	case *wire.HeartbeatAck:
		if f := ld.sessionOf(m.Gen, cn); f != nil {
			ld.handleHeartbeatAck(f, m)
		}
	}
}

func (ld *leader) sessionOf(id topology.GenerationID, cn *conn) *followerSession {
	g := ld.gens.byID[id]
	if g == nil {
		return nil
	}
	for _, f := range g.lead.followers {
		if f.conn == cn {
			return f
		}
	}
	return nil
}

func (ld *leader) beginSession(f *followerSession) {
	f.begun = ld.step.now
	ld.step.send(f.conn, &wire.Begin{Gen: f.g.id, Incarnation: ld.cfg.Incarnation})
}

func (ld *leader) endSession(f *followerSession) {
	f.synced, f.lag = false, followerLag{}
	ld.dropDeferred(f)
	for f.inflight.n > 0 {
		if f.conn != nil {
			f.conn.inflightBytes -= f.inflight.first().bytes
		}
		f.inflight.pop()
	}
	for _, l := range f.behind {
		l.progress[f.index].behind = false
	}
	clear(f.behind)
	f.behind = f.behind[:0]
	f.reading = nil
}

// handleEnds starts a session with the first Ends, whichever Begin it responds to. Outdated ends only
// cause duplicates. Waiting for the response to the latest Begin would never succeed on a connection
// whose round trip exceeds the heartbeat interval.
func (ld *leader) handleEnds(f *followerSession, m *wire.Ends) {
	if f.synced {
		return
	}
	f.heard = ld.step.now
	reason := m.Reason
	if reason == wire.ReasonNone && m.Disk != f.disk {
		reason = wire.ReasonNotReplica // only the disk that the decision names may acknowledge (O12)
	}
	if f.rejection = reason; reason != wire.ReasonNone {
		ld.handleRejection(f, reason)
		return
	}
	ld.endSession(f)
	f.synced = true
	g := f.g
	g.activateChanged(g.begins) // the follower may have lost records or marks of idle logs
	for _, l := range g.active {
		l.progress[f.index] = progress{acked: l.begin, sent: l.begin, sentHW: l.begin, resent: f.seq + 1}
	}
	for _, e := range m.Logs {
		if l := g.logs[e.Log]; l != nil && e.End > l.begin && e.End <= l.next {
			l.progress[f.index].acked, l.progress[f.index].sent = e.End, e.End
		}
	}
	for _, l := range g.active {
		if l.progress[f.index].sent < l.next {
			f.markBehind(l)
		}
		if l.hw > l.begin || l.start > 0 {
			l.markChanged()
		}
		ld.commits.advance(l)
	}
	f.trackLag(ld.step.now)
	ld.heartbeat(f)
	ld.catchUp(f)
}

// handleRejection ends a session that the follower declined.
func (ld *leader) handleRejection(f *followerSession, reason wire.Reason) {
	ld.endSession(f)
	f.rejection = reason
	if reason == wire.ReasonUnknown {
		if ld.mayBeOpening(f.g.opened) {
			f.g.lead.awaited = ld.step.now
		}
		ld.step.emit(Behind{Peer: f.ordinal, Gen: f.g.id})
	}
}

// maxLagTimeouts is how far, in failure timeouts, an in-sync follower may trail its leader. Under
// load a follower is always slightly behind, so lag is measured in time, as in Kafka.
const maxLagTimeouts = 5

// followerLag tracks how recently a follower had stored all records. It covers a single session.
type followerLag struct {
	caughtUp time.Time // the follower has stored everything that was appended before this
	sentAll  time.Time // becomes caughtUp once the messages that were in flight then are acknowledged
}

// trackLag runs at the start of a session, after each acknowledgement and at each tick.
func (f *followerSession) trackLag(now time.Time) {
	switch t := &f.lag; {
	case !f.inSync():
		t.sentAll = time.Time{}
	case f.inflight.n == 0:
		t.caughtUp, t.sentAll = now, now
	case t.sentAll.IsZero():
		t.sentAll = now
	case f.inflight.first().sent.After(t.sentAll):
		t.caughtUp, t.sentAll = t.sentAll, now
	}
}

// keepsUp reports whether f responds and trails the leader by at most maxLagTimeouts.
func (ld *leader) keepsUp(f *followerSession, now time.Time) bool {
	limit := maxLagTimeouts * ld.cfg.FailureTimeout
	idle := f.inSync() && f.inflight.n == 0
	return f.synced && now.Sub(f.heard) <= limit && (idle || now.Sub(f.lag.caughtUp) <= limit)
}
