//go:build integration

package sim

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/ownership"
	"github.com/skeinmq/skein/internal/replication"
	"github.com/skeinmq/skein/internal/replication/wire"
)

// replica carries out the effects of a replication core, as its runner would.
type replica struct {
	b      *broker
	core   *replication.Core
	rounds map[uint64]*flight
	nextID uint64
	conns  map[uint64]*conn
	gens   []topology.Generation // opened here and not closed, in the order in which they came
	begins map[topology.GenerationID][]topology.LogEnd
	knows  map[uuid.UUID]bool // topics
	toOwn  time.Duration      // when the last message to the machine arrives: they keep their order
	toRep  time.Duration

	writeErr      error // the latest, for the status
	writeFailedAt time.Duration

	repairs []*gapRepair // the first is in progress
	losses  *replication.Losses
	closing bool // this Step is about how a generation ended
}

// flight is a round in flight.
type flight struct {
	pipeline *pipeline
	batches  []*pendingBatch
}

// Known and Layout make it a replication.TopicView.
func (r *replica) Known(t uuid.UUID) replication.TopicState {
	if r.Deleted(t) {
		return replication.TopicDeleted
	}
	if r.knows[t] {
		return replication.TopicKnown
	}
	return replication.TopicUnknown
}

func (r *replica) Deleted(t uuid.UUID) bool { return r.b.disk.tombstones[t] }

func (r *replica) Layout(t uuid.UUID) topology.Layout {
	if r.Known(t) == replication.TopicKnown {
		return topology.Layout(r.b.s.partitions(t))
	}
	return 0
}

func (b *broker) startReplica() {
	s := b.s
	r := &replica{
		b: b, rounds: map[uint64]*flight{}, conns: map[uint64]*conn{}, knows: map[uuid.UUID]bool{},
		begins: map[topology.GenerationID][]topology.LogEnd{}, losses: replication.NewLosses(),
	}
	for _, t := range s.topics {
		r.knows[t.id] = s.chance(0.7)
	}
	b.replica = r
	r.core = replication.NewCore(replication.CoreConfig{
		Self: b.ordinal, Disk: b.disk.id, Incarnation: b.run, Topics: r, Started: b.now(), Window: s.cfg.Window, FlushOnSeal: s.cfg.Interval,
		IdleAfter:  s.cfg.IdleAfter,
		MaxBacklog: func() int64 { return cmp.Or(s.cfg.MaxBacklog, math.MaxInt64) },
	})
	b.every(40*time.Millisecond, func() { r.step(replication.Tick{}) })
	b.every(500*time.Millisecond, r.repair)
	if s.cfg.Churn {
		b.every(time.Second, b.learnDeletions)
	}
}

// ordered lets do happen a moment from now, and after what was ordered before.
func (b *broker) ordered(last *time.Duration, do func()) {
	s := b.s
	*last = max(*last, s.now+s.between(0, 300*time.Microsecond))
	s.after(*last-s.now, b.guard(do))
}

func (b *broker) toReplica(ev replication.Event) {
	b.ordered(&b.replica.toRep, func() { b.replica.step(ev) })
}

func (b *broker) toOwner(ev ownership.Event) {
	b.ordered(&b.replica.toOwn, func() { b.ownerEvent(ev) })
}

// connected and disconnected tell of connections.
func (b *broker) connected(c *conn) {
	b.replica.conns[c.id] = c
	b.s.tracef(b, "connection %d with b%d", c.id, c.peer(b))
	b.replica.step(replication.Connected{Peer: c.peer(b), Conn: c.id, Dialed: c.side(b) == 0})
}

func (b *broker) disconnected(c *conn) {
	if p := b.peers[c.peer(b)]; p.conn == c {
		p.conn = nil
	}
	if b.replica.conns[c.id] == nil {
		return
	}
	delete(b.replica.conns, c.id)
	b.s.tracef(b, "connection %d with b%d is closed", c.id, c.peer(b))
	b.replica.step(replication.Disconnected{Conn: c.id})
}

// write begins a round.
func (b *broker) write(l *pipeline, id topology.GenerationID, list []*pendingBatch) {
	r := b.replica
	r.nextID++
	r.rounds[r.nextID] = &flight{l, list}
	ev := &replication.GroupCommit{ID: r.nextID, Gen: id}
	for _, c := range list {
		r.knows[c.attempt.log.Topic] = true // the listener asks before it writes (T2)
		ev.Batches = append(ev.Batches, &data.Append{Log: c.attempt.log, Batch: c.batch, Placed: c.attempt.placed, Base: c.attempt.at})
	}
	r.step(ev)
	b.s.noteOffsets(l, id, list, ev.Batches)
	if call := ev.ID; b.s.cfg.Interval {
		b.s.after(5*time.Millisecond, func() {
			if b.up && b.replica == r && r.rounds[call] != nil {
				b.whenAwake(func() { r.step(replication.Overdue{Gen: id}) })
			}
		})
	}
}

// step gives the core an event, and begins what it wants done.
func (r *replica) step(ev replication.Event) {
	b := r.b
	run := b.incarnation
	if !b.up {
		return
	}
	if m, ok := ev.(*replication.Received); ok && b.s.mutation != none {
		if c := r.conns[m.Conn]; c != nil {
			b.s.mutation.received(b, c.peer(b), m.Msg)
		}
	}
	if _, cut := ev.(replication.Truncated); cut {
		r.closing = true
		defer func() { r.closing = false }()
	}
	r.trace(ev)
	effects := r.core.Step(b.now(), ev)
	if err := r.core.CheckInvariants(); err != nil {
		b.s.fail("broker %d after %T: %v", b.ordinal, ev, err)
	}
	// What the effects point to is used again by the next Step, which carrying out one of them must not cause.
	for _, eff := range effects {
		if eff = b.s.mutation.replicaEffect(b, eff); eff == nil {
			continue
		}
		if b.crashBetween() {
			return
		}
		r.do(eff)
		if !b.up || b.incarnation != run {
			return
		}
	}
	switch ev.(type) {
	case replication.Surveyed:
		b.s.check.oneOpen()
	case replication.Tick:
		b.s.check.oneLease()
	}
}

func (r *replica) do(eff replication.Effect) {
	b, s := r.b, r.b.s
	switch e := eff.(type) {
	case *replication.Store:
		store := *e
		store.Topics, store.Appends = slices.Clone(e.Topics), slices.Clone(e.Appends)
		s.after(b.diskDelay(), b.guard(func() { r.store(store) }))
	case *replication.Send:
		r.send(e)
	case *replication.Resolve:
		id, bases, errs := e.ID, slices.Clone(e.Bases), slices.Clone(e.Errs)
		f := r.rounds[id]
		if f == nil {
			s.fail("b%d resolves round %d twice", b.ordinal, id)
		}
		delete(r.rounds, id)
		// The core may be stepped again by the next round of the pipeline: not within this Step.
		s.after(0, b.guard(func() {
			for i, c := range f.batches {
				b.finish(f.pipeline, c, errs[i], bases[i])
			}
		}))
	case *replication.Advance:
		for _, m := range e.Marks {
			if m.Start > 0 {
				start := min(m.Start, max(b.store.Info(m.Log).End, m.Begin)) // within the span, records are in flight
				if err := b.store.SetStart(m.Log, start); err != nil {
					s.tracef(b, "start of %s: %v", s.logName(m.Log), err)
				}
			}
			s.check.onMajority(b, m.Log, m.HighWatermark)
			b.store.SetHighWatermark(m.Log, m.HighWatermark)
			s.check.advanced(b, m.Log, m.HighWatermark)
		}
	case *replication.Survey:
		id, gen, begins := e.ID, e.Gen, slices.Clone(e.Begins)
		s.after(b.diskDelay()/4, b.guard(func() {
			held, err := r.survey(gen, begins, e.Only)
			if !b.diskCrashed() {
				r.step(replication.Surveyed{ID: id, Logs: held, Err: err})
			}
		}))
	case *replication.Truncate:
		id, d := e.ID, e.Decision
		s.after(b.diskDelay(), b.guard(func() { r.cut(id, d, e.Only, e.Blocked) }))
	case *replication.Flush:
		id := e.ID
		s.after(b.diskDelay(), b.guard(func() {
			err := b.store.Checkpoint()
			if !b.diskCrashed() {
				r.step(replication.Flushed{ID: id, Err: err})
			}
		}))
	case *replication.FetchPieces:
		r.fetch(e.ID, e.Gen, slices.Clone(e.Pieces), slices.Clone(e.Begins))
	case *replication.Read:
		read := *e
		s.after(b.diskDelay()/2, b.guard(func() { r.read(read) }))
	case *replication.Sealed:
		states := slices.Clone(e.States)
		b.toOwner(ownership.Sealed{Gen: e.Gen, Ballot: e.Ballot, States: states, LeaseLeft: e.LeaseLeft, WasLeader: e.WasLeader, Err: e.Err})
	case *replication.Fetched:
		b.toOwner(ownership.Fetched{Gen: e.Gen, Ballot: e.Ballot, Err: e.Err})
	case *replication.Silent:
		b.toOwner(ownership.LeaderSilent{Gen: e.Gen, Silent: e.Silent})
	case replication.LostMajority:
		s.tracef(b, "rep: lost the majority of %s", s.genName(e.Gen))
		b.toOwner(ownership.LostMajority{Gen: e.Gen})
	case replication.CannotWrite:
		s.tracef(b, "rep: cannot write to %s: %s", s.genName(e.Gen), e.Reason)
		b.toOwner(ownership.CannotWrite{Gen: e.Gen, Why: e.Reason})
	case replication.LongCatchUp:
		s.tracef(b, "rep: long catch-up in %s", s.genName(e.Gen))
		b.toOwner(ownership.LongCatchUp{Gen: e.Gen})
	case replication.FaultsChanged:
		b.toOwner(ownership.FaultsChanged{Followers: e.Followers})
	case replication.Behind:
		b.toOwner(ownership.Behind{Peer: e.Peer, Gen: e.Gen})
	case replication.LogsTruncated:
		b.toOwner(ownership.LogsTruncated{Decisions: e.Decisions})
	case replication.Learn:
		topic := e.Topic
		s.after(s.between(time.Millisecond, 300*time.Millisecond), b.guard(func() { r.knows[topic] = true }))
	default:
		panic(fmt.Sprintf("effect %T", eff))
	}
}

// diskCrashed ends the broker when its machine ended in a step of the disk.
func (b *broker) diskCrashed() bool {
	if b.disk.fs.Crashed() {
		b.crash(true)
		return true
	}
	return false
}

// store is one commit.
func (r *replica) store(e replication.Store) {
	b, s := r.b, r.b.s
	if len(e.Topics) > 0 {
		err := b.disk.kv.Update(true, func(put func(key, value []byte), _ func(key []byte)) {
			for _, t := range e.Topics {
				put(append([]byte("g/parts/"), t.Topic[:]...), binary.BigEndian.AppendUint32(nil, uint32(t.Layout)))
			}
		})
		if err != nil {
			b.crash(true)
			return
		}
	}
	if s.mutation == ackUnstored {
		s.after(s.between(0, 30*time.Millisecond), b.guard(func() {
			b.store.Commit(e.Appends)
			if b.diskCrashed() {
				return
			}
			for _, a := range e.Appends {
				b.disk.held[a.Log] = max(b.disk.held[a.Log], b.store.Info(a.Log).End)
			}
		}))
		s.after(0, b.guard(func() { r.step(replication.Stored{ID: e.ID}) }))
		return
	}
	b.store.Commit(e.Appends)
	for _, a := range e.Appends {
		if a.Err != nil {
			s.tracef(b, "store %s at %d: %v", s.logName(a.Log), a.Base, a.Err)
			r.observeWrite(a.Err)
		}
	}
	for _, a := range e.Appends {
		if a.Err == nil {
			b.disk.held[a.Log] = max(b.disk.held[a.Log], b.store.Info(a.Log).End)
		}
	}
	if b.diskCrashed() {
		return
	}
	if s.cfg.Retention { // the checker must see each batch that the followers committed before this write
		for _, a := range e.Appends {
			s.check.advanced(b, a.Log, b.store.HighWatermark(a.Log))
		}
	}
	s.after(s.between(0, 500*time.Microsecond), b.guard(func() { r.step(replication.Stored{ID: e.ID}) }))
}

// send puts a message on its connection. It may be lost, never changed.
func (r *replica) send(e *replication.Send) {
	b, s := r.b, r.b.s
	c := r.conns[e.Conn]
	if c == nil {
		return
	}
	msg := s.overTheWire(e.Msg)
	id := e.Conn
	c.send(b, frame{msg: msg, deliver: func(to *broker) {
		if to.replica.conns[id] != nil {
			to.replica.step(&replication.Received{Conn: id, Msg: msg})
		}
	}})
}

// overTheWire gives the receiver its own copy of a frame.
func (s *Sim) overTheWire(m wire.Message) wire.Message {
	got, err := wire.Decode(m.Kind(), encodeMessage(nil, m))
	if err != nil {
		s.fail("%T does not survive the wire: %v", m, err)
	}
	return got
}

// logs returns the stored logs, limited to only unless that is nil (P10).
func (r *replica) logs(only []topology.LogEnd) []topology.LogID {
	return slices.DeleteFunc(r.b.store.Logs(), func(log topology.LogID) bool {
		return only != nil && !slices.ContainsFunc(only, func(e topology.LogEnd) bool { return e.Log == log })
	})
}

// survey looks what the store holds of a range when a generation opens.
func (r *replica) survey(g topology.Generation, begins, only []topology.LogEnd) ([]replication.LocalLog, error) {
	b := r.b
	var list []replication.LocalLog
	for _, log := range r.logs(only) {
		if !g.Contains(b.s.tokenOf(log)) {
			continue
		}
		begin := beginOf(begins, log)
		h := r.held(log, g.Version, begin)
		switch info := b.store.Info(log); {
		case len(g.Replicas) == 1: // what is damaged is lost, but its offsets were given
			h.End = max(h.End, info.End)
		case info.Version < g.Version && info.End > begin && r.vacant(log, begin):
			if err := b.store.Truncate(log, begin); err != nil {
				return nil, err
			}
			h.End = begin
		}
		list = append(list, h)
	}
	return list, nil
}

// vacant tells whether nothing is held of a log from an offset on.
func (r *replica) vacant(log topology.LogID, from topology.Offset) bool {
	end := r.b.store.Info(log).End
	return slices.ContainsFunc(r.b.store.Gaps(log, end), func(gap data.OffsetRange) bool {
		return gap.From <= from && gap.To >= end
	})
}

func beginOf(begins []topology.LogEnd, log topology.LogID) topology.Offset {
	for _, e := range begins {
		if e.Log == log {
			return e.End
		}
	}
	return 0
}

// held is what the store holds of a log: of the span of version, from begin on without a gap.
func (r *replica) held(log topology.LogID, version topology.Version, begin topology.Offset) replication.LocalLog {
	store := r.b.store
	info := store.Info(log)
	end := info.End
	if info.Version == version {
		for _, gap := range store.Gaps(log, end) {
			if gap.To > max(begin, store.HighWatermark(log)) && gap.From < end {
				end = max(gap.From, begin)
				break
			}
		}
	}
	return replication.LocalLog{
		Log: log, Layout: topology.Layout(r.b.s.partitions(log.Topic)), Start: info.Start, End: end, Last: info.End,
		HighWatermark: store.HighWatermark(log), Version: info.Version,
	}
}

// cut cuts what lies beyond decided ends (P4).
func (r *replica) cut(id uint64, d topology.Decision, only []topology.LogEnd, blocked []topology.LogID) {
	b, s := r.b, r.b.s
	var failed []topology.LogID
	var ended, margins []topology.LogEnd
	if d.NoEnds {
		r.step(replication.Truncated{ID: id})
		return
	}
	var version topology.Version
	for _, c := range d.Closes {
		version = max(version, c.Version)
	}
	for _, log := range r.logs(only) {
		info := b.store.Info(log)
		tok := s.tokenOf(log)
		if info.Version > version || !slices.ContainsFunc(d.Next, func(g topology.Generation) bool { return g.Contains(tok) }) {
			continue
		}
		e, ok := d.Ended(log)
		if !ok && s.deleted(log) && b.store.HighWatermark(log) > 0 {
			continue // the decision omits the logs of deleted topics (T3)
		}
		if ok && s.mutation != endedNotMarked {
			ended = append(ended, e)
		}
		if !slices.Contains(blocked, log) {
			margins = append(margins, e)
		}
		e.End = max(replication.TruncationPoint(&d, e, info.End), info.Start)
		if info.End <= e.End || r.vacant(log, e.End) {
			continue
		}
		b.disk.held[log] = min(b.disk.held[log], e.End) // also when it fails midway
		err := b.store.Truncate(log, e.End)
		if b.diskCrashed() {
			return
		}
		if errors.Is(err, data.ErrBelowHighWatermark) && !s.deleted(log) {
			s.fail("b%d: cut %s to %d: %v", b.ordinal, s.logName(log), e.End, err)
		}
		if err != nil {
			s.tracef(b, "cut %s to %d: %v", s.logName(log), e.End, err)
			failed = append(failed, log)
			b.uncut++
			continue
		}
		s.tracef(b, "cut %s from %d to %d", s.logName(log), info.End, e.End)
	}
	margins = slices.DeleteFunc(margins, func(e topology.LogEnd) bool { return slices.Contains(failed, e.Log) })
	if err := replication.FillMargins(b.store, &d, version, margins); err != nil {
		s.tracef(b, "margins: %v", err)
	}
	if b.diskCrashed() {
		return
	}
	r.step(replication.Truncated{ID: id, Failed: failed, Ended: ended})
}

// encodeMessage appends the payload of m to b, as the transport sends it in parts.
func encodeMessage(b []byte, m wire.Message) []byte {
	b = wire.AppendHead(b, m)
	if m, ok := m.(*wire.Append); ok {
		for i := range m.Entries {
			b = append(b, m.Entries[i].Batch...)
		}
	}
	return b
}
