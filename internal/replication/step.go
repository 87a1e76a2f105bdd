package replication

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/wire"
)

// step holds the time of the current Step and collects its effects.
type step struct {
	now      time.Time
	lastTick time.Time
	lastID   uint64

	effects []Effect
	marks   []Mark // become one Advance
	advance Advance

	sends         arena[Send]
	acks          arena[wire.Ack]
	appends       arena[wire.Append]
	heartbeats    arena[wire.Heartbeat]
	heartbeatAcks arena[wire.HeartbeatAck]
	resolves      arena[Resolve]
}

func (s *step) begin(now time.Time) {
	clear(s.effects)
	s.now, s.effects, s.marks = now, s.effects[:0], s.marks[:0]
	s.sends.n, s.acks.n, s.appends.n, s.heartbeats.n, s.heartbeatAcks.n, s.resolves.n = 0, 0, 0, 0, 0, 0
}

func (s *step) emit(e Effect) { s.effects = append(s.effects, e) }

func (s *step) nextID() uint64 {
	s.lastID++
	return s.lastID
}

func (s *step) send(to *conn, m wire.Message) *Send {
	e := s.sends.take()
	e.To, e.Conn, e.Msg, e.Refs = to.peer, to.id, m, e.Refs[:0]
	s.emit(e)
	return e
}

// markCommitted moves the high watermark in the local store.
func (s *step) markCommitted(l *span) {
	if !l.stale {
		s.marks = append(s.marks, Mark{Log: l.log, HighWatermark: l.hw})
	}
}

// flush emits the marks and then the resolutions, so that readers see a record before its producer
// gets a response.
func (s *step) flush(untruncated untruncated) {
	if len(untruncated) > 0 { // their tails are not the committed records of those offsets
		s.marks = slices.DeleteFunc(s.marks, func(m Mark) bool { return untruncated.has(m.Log) })
	}
	if len(s.marks) > 0 {
		s.advance.Marks = s.marks
		s.emit(&s.advance)
	}
	for _, r := range s.resolves.all[:s.resolves.n] {
		s.emit(r)
	}
}

// conn is a data connection. A broker leads over the connections that it dialed.
type conn struct {
	id            uint64
	peer          topology.Ordinal
	dialed        bool
	inflightBytes int64 // sent and not acknowledged
}

type connections map[uint64]*conn

// latest returns the newest dialed or accepted connection to a peer, or nil.
func (c connections) latest(peer topology.Ordinal, dialed bool) (found *conn) {
	for _, cn := range c {
		if cn.peer == peer && cn.dialed == dialed && (found == nil || cn.id > found.id) {
			found = cn
		}
	}
	return found
}
