//go:build integration

package sim

import (
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// writer is a client that writes records of one key, one after the other: it tries each until it is acknowledged. It
// finds the leader as a broker's router would, by asking any broker. There is no deduplication here, so each try is a
// record of its own: an unknown outcome may leave a copy behind, and that copy must never stand twice.
type writer struct {
	s       *Sim
	name    string
	log     topology.LogID
	tok     token.Token // where the partition starts
	record  int
	try     int
	waiting *attempt
	last    topology.Offset // of its last acknowledged record
	acks    int
	stop    bool
	once    bool    // it writes one record
	at      *broker // it writes there, whoever leads
	roams   bool    // it writes to any partition of the short-lived topic
	placed  bool    // it names the offset of each batch, and leaves holes (M1)
	ahead   int     // batches that it sends before each awaited one, without waiting for them
}

const writerPatience = 4 * time.Second

func (w *writer) start() { w.s.after(w.s.between(0, 50*time.Millisecond), w.next) }

// next tries to write the current record.
func (w *writer) next() {
	s := w.s
	if w.stop {
		return
	}
	if w.roams {
		w.roam()
	}
	leader := w.at
	if leader == nil {
		leader = s.findLeader(w.tok)
	}
	if leader == nil {
		s.after(s.between(20*time.Millisecond, 100*time.Millisecond), w.next)
		return
	}
	var pipeline []*attempt
	for range w.ahead + 1 {
		pipeline = append(pipeline, w.newAttempt())
	}
	a, tok := pipeline[w.ahead], w.tok
	w.waiting = a
	s.after(s.net.delay(), func() {
		if !leader.up {
			w.outcome(a, errNotWritten, 0)
			return
		}
		leader.whenAwake(func() {
			var next topology.Offset
			for _, sent := range pipeline {
				batch := s.batch(leader, sent.values)
				if w.placed {
					batch, next = w.place(leader, sent, batch, next)
				}
				if s.cfg.Churn && s.chance(0.05) {
					batch = batch[:len(batch)-1] // the leader rejects it within the group commit
				}
				leader.submit(&pendingBatch{attempt: sent, tok: tok, batch: batch, done: func(a *attempt, err error, base topology.Offset) {
					s.checkPipeline(pipeline)
					w.outcome(a, err, base)
				}})
			}
		})
	})
	s.after(writerPatience, func() {
		if w.waiting == a {
			s.tracef(nil, "%s gives up %s", w.name, a.values[0])
			w.waiting = nil
			w.next()
		}
	})
}

// newAttempt makes a batch of unique values for the writer's log.
func (w *writer) newAttempt() *attempt {
	s := w.s
	w.try++
	a := &attempt{writer: w.name, log: w.log}
	n := 1
	if !w.once && s.chance(0.3) {
		n = 1 + s.rng.IntN(3)
	}
	for i := range n {
		v := fmt.Sprintf("%s-%d.%d.%d", w.name, w.record, w.try, i)
		a.values = append(a.values, v)
		s.check.attempts[v] = a
	}
	s.order = append(s.order, a.values[0])
	return a
}

// checkPipeline requires that the acknowledged batches of one send are stored in their order.
func (s *Sim) checkPipeline(pipeline []*attempt) {
	last := topology.Offset(-1)
	for _, a := range pipeline {
		if a.fate != acked {
			continue
		}
		if a.base <= last {
			s.fail("%v is at %d of %s, and a batch sent before it at %d", a.values, a.base, s.logName(a.log), last)
		}
		last = a.base
	}
}

// errNotWritten and errLost are outcomes that the simulator itself tells.
var (
	errNotWritten = errors.New("not written")
	errLost       = errors.New("the broker ended")
)

// outcome is the answer to an attempt; it may come after the writer has given up.
func (w *writer) outcome(a *attempt, err error, base topology.Offset) {
	s := w.s
	if w.waiting != a {
		return
	}
	w.waiting = nil
	if err == nil {
		if w.acks > 0 && base <= w.last && !s.deleted(a.log) {
			s.fail("%s: its record before is at %d, and the next was acknowledged at %d: order of a key", w.name, w.last, base)
		}
		w.last, w.acks = base, w.acks+1
		w.record, w.try = w.record+1, 0
		w.stop = w.stop || w.once
		s.after(s.between(0, s.cfg.Think*time.Duration(1+w.ahead)), w.next)
		return
	}
	s.after(s.between(5*time.Millisecond, 50*time.Millisecond), w.next)
}

// findLeader asks some broker who leads, and checks with that one.
func (s *Sim) findLeader(t token.Token) *broker {
	b := s.brokers[s.rng.IntN(len(s.brokers))]
	if !b.up || s.now < b.pausedUntil {
		return nil
	}
	r, ok := b.route(t)
	if !ok {
		return nil
	}
	l := s.brokers[r.Generation.Leader]
	if !l.up {
		return nil
	}
	return l
}

// batch seals the records of an attempt.
func (s *Sim) batch(b *broker, values []string) []byte {
	s.builder.Reset(b.now().UnixMilli())
	s.builder.SetCompression(false)
	for _, v := range values {
		s.builder.Append(&recordbatch.Record{Timestamp: 1, Value: []byte(v)})
	}
	return s.builder.Seal(nil)
}

// pendingBatch is an attempt at its leader.
type pendingBatch struct {
	attempt *attempt
	tok     token.Token
	batch   []byte
	done    func(a *attempt, err error, base topology.Offset)
}

// pipeline is the unit of order of one natural range: it has one round in flight, or with Config.Overlaps several. When the number of brokers changes, the
// ranges of the largest ring there may be are taken: those of any smaller one consist of whole ones.
type pipeline struct {
	span    token.Range
	waiting []*pendingBatch
	round   []*pendingBatch // in flight
	// orderedIn is the generation in which all batches in flight have offsets. It is zero if one has none.
	orderedIn topology.GenerationID
	latest    map[topology.LogID]*attempt // that got an offset
}

func (b *broker) startPipelines() {
	b.pipelines = nil
	for _, r := range b.s.pieces() {
		b.pipelines = append(b.pipelines, &pipeline{span: r})
	}
}

// submit adds a batch to its pipeline.
func (b *broker) submit(c *pendingBatch) {
	for _, l := range b.pipelines {
		if l.span.Contains(c.tok) {
			l.waiting = append(l.waiting, c)
			b.pump(l)
		}
	}
}

// pump begins a round if none is in flight, or if it may overlap with those that are (P16).
func (b *broker) pump(l *pipeline) {
	if len(l.waiting) == 0 || l.round != nil && !b.s.cfg.Overlaps {
		return
	}
	r, ok := b.route(l.span.Start)
	mayOverlap := ok && r.Here && !r.Sealed && r.Generation.ID() == l.orderedIn
	if l.round != nil && !mayOverlap {
		return
	}
	list := l.waiting
	l.waiting = nil
	here := r.Here && !r.Sealed || b.s.mutation == runIgnored && r.Generation.Leader == b.ordinal
	if !ok || !here {
		for _, c := range list {
			b.s.check.notWritten(b, c.attempt)
			c.done(c.attempt, errNotWritten, 0)
		}
		return
	}
	l.round = append(l.round, list...)
	l.orderedIn = topology.GenerationID{}
	for _, c := range list {
		b.s.check.handed(c.attempt, r.Generation.ID())
	}
	b.write(l, r.Generation.ID(), list)
}

// finish tells the outcome of one batch of a round.
func (b *broker) finish(l *pipeline, c *pendingBatch, err error, base topology.Offset) {
	s := b.s
	switch {
	case s.deleted(c.attempt.log): // nothing is promised about its records any more (T3)
		c.attempt.fate = unknown
	case errors.Is(err, topology.ErrUnknownTopic):
		s.fail("b%d rejects %v of %s, whose topic exists: %v", b.ordinal, c.attempt.values, s.logName(c.attempt.log), err)
	case err == nil:
		s.tracef(b, "ACK %v at %d of %s", c.attempt.values, base, s.logName(c.attempt.log))
		s.check.acknowledged(b, c.attempt, base)
	case errors.Is(err, topology.ErrOutcomeUnknown):
		c.attempt.fate = unknown
	default:
		s.tracef(b, "NACK %v of %s: %v", c.attempt.values, s.logName(c.attempt.log), err)
		s.check.notWritten(b, c.attempt)
	}
	s.checkPredecessor(c.attempt)
	c.done(c.attempt, err, base)
	for i, other := range l.round {
		if other == c {
			l.round = append(l.round[:i:i], l.round[i+1:]...)
			break
		}
	}
	if len(l.round) == 0 {
		l.round = nil
		b.pump(l)
	}
}

// noteOffsets records that the core has seen a round. It links each batch that got an offset to the
// previous such batch of its log and generation.
func (s *Sim) noteOffsets(l *pipeline, id topology.GenerationID, list []*pendingBatch, appends []*data.Append) {
	if !s.cfg.Overlaps {
		return
	}
	l.orderedIn = id
	for i, c := range list {
		if appends[i].Version == 0 {
			l.orderedIn = topology.GenerationID{}
			continue
		}
		a := c.attempt
		if last := l.latest[a.log]; last != nil && last.gen == id {
			a.previous, last.next = last, a
		}
		if l.latest == nil {
			l.latest = map[topology.LogID]*attempt{}
		}
		l.latest[a.log] = a
	}
}

// checkPredecessor requires that a generation keeps a prefix of the batches that got offsets. A retry
// of a rejected batch would otherwise be stored behind its successor (P16).
func (s *Sim) checkPredecessor(a *attempt) {
	for _, pair := range [][2]*attempt{{a.previous, a}, {a, a.next}} {
		first, second := pair[0], pair[1]
		if first != nil && second != nil && first.fate == refused && second.fate == acked {
			s.fail("%v of %s is acknowledged, and %v before it was rejected (P16)", second.values, s.logName(a.log), first.values)
		}
	}
}

// losePending is what the end of a process means for what was in flight: nobody knows.
func (s *Sim) losePending(b *broker) {
	for _, l := range b.pipelines {
		for _, c := range l.round {
			if c.attempt.fate == inFlight {
				c.attempt.fate = unknown
			}
			c.done(c.attempt, errLost, 0)
		}
		for _, c := range l.waiting {
			c.done(c.attempt, errNotWritten, 0)
		}
		l.round, l.waiting = nil, nil
	}
}
