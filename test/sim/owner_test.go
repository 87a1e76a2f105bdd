//go:build integration

package sim

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership"
	"github.com/skeinmq/skein/internal/replication"
)

// owner drives a machine and carries out its effects, as its Runner would.
type owner struct {
	b       *broker
	machine *ownership.Machine
	inbox   []ownership.Event
	effects ownership.Sequencer
	busy    bool
	replies map[uint64]func(any)
	asked   uint64
}

// ownerEvent gives the machine something to think about.
func (b *broker) ownerEvent(ev ownership.Event) {
	o := b.owner
	o.inbox = append(o.inbox, ev)
	if !o.busy {
		o.work()
	}
}

// ask is a request of another broker.
func (o *owner) ask(from topology.Ordinal, req any, reply func(any)) {
	if a, ok := req.(topology.Accept); ok {
		o.b.s.proposals = append(o.b.s.proposals, a.Decision)
		if o.b.s.mutation == acceptLower {
			reply = o.acceptAnyway(from, a, reply)
		}
	}
	o.asked++
	o.replies[o.asked] = reply
	o.b.ownerEvent(ownership.Request{ID: o.asked, From: from, Req: o.b.s.wire(req)})
}

// acceptAnyway asks again for a decision that was refused for a higher ballot, now with one a little higher than that.
func (o *owner) acceptAnyway(from topology.Ordinal, a topology.Accept, reply func(any)) func(any) {
	return func(resp any) {
		r, ok := resp.(topology.Accepted)
		if !ok || r.Outcome != topology.OutcomeHigher {
			reply(resp)
			return
		}
		own := a.Decision.Ballot
		a.Decision.Ballot = r.Ballot
		a.Decision.Ballot.Run[0]++
		o.asked++
		o.replies[o.asked] = func(resp any) {
			if r, ok := resp.(topology.Accepted); ok && r.Outcome == topology.OutcomeAccepted {
				r.Ballot = own
				resp = r
			}
			reply(resp)
		}
		o.b.ownerEvent(ownership.Request{ID: o.asked, From: from, Req: a})
	}
}

// work carries out effects and takes events until none is left, or too many effects wait for the disk.
func (o *owner) work() {
	b := o.b
	run := b.incarnation
	o.busy = true
	for {
		for eff, ok := o.effects.Next(); ok; eff, ok = o.effects.Next() {
			if b.crashBetween() {
				return
			}
			o.do(eff)
			if !b.up || b.incarnation != run {
				return
			}
		}
		if batch, ok := o.effects.StartWrite(); ok {
			if b.crashBetween() {
				return
			}
			o.write(batch)
		}
		if len(o.inbox) == 0 || o.effects.Full() {
			break
		}
		ev := o.inbox[0]
		o.inbox = o.inbox[1:]
		effects := o.machine.Step(b.now(), ev)
		b.s.traceEvent(b, ev, effects)
		if b.s.effectHash != nil {
			hashEffects(b.s.effectHash, b, effects)
		}
		for _, eff := range effects {
			if _, persists := eff.(ownership.Persist); persists {
				eff = b.s.mutation.effect(b, eff)
			}
			o.effects.Add(eff)
		}
	}
	o.busy = false
}

// write stores a batch after the time of the two syncs that the real database needs.
func (o *owner) write(batch ownership.Persist) {
	b := o.b
	took := b.diskDelay() + b.syncDelay
	b.s.after(took, b.guard(func() {
		if o.persist(batch) {
			o.effects.FinishWrite()
			b.ownerEvent(ownership.Persisted{Took: took})
		}
	}))
}

// persist is the synchronous update. It says whether to go on.
func (o *owner) persist(p ownership.Persist) bool {
	b := o.b
	err := b.disk.kv.Update(b.s.mutation != persistUnsynced, func(put func(key, value []byte), del func(key []byte)) {
		for _, kv := range p.Puts {
			put(kv.Key, kv.Value)
		}
		for _, key := range p.Dels {
			del(key)
		}
	})
	if err != nil {
		b.s.tracef(b, "the database failed: %v", err)
		b.crash(false)
		return false
	}
	b.recordStarts(p)
	return true
}

// recordStarts records the peers' start numbers in a write that has become durable. Only these let
// the broker recognize a restored copy after its own restart (O12).
func (b *broker) recordStarts(p ownership.Persist) {
	for _, kv := range p.Puts {
		var info ownership.DiskInfo
		if !bytes.HasPrefix(kv.Key, []byte("g/disk/")) || json.Unmarshal(kv.Value, &info) != nil {
			continue
		}
		if disk := b.s.brokers[info.Ordinal].disk; disk.id == info.Disk {
			disk.seen[b.ordinal] = info.Start
		}
	}
}

func (o *owner) do(eff ownership.Effect) {
	b, s := o.b, o.b.s
	switch e := s.mutation.effect(b, eff).(type) {
	case nil:
	case ownership.Call:
		if _, ok := e.Req.(topology.Copy); ok && s.mutation == noCopy {
			b.toOwner(ownership.Response{Call: e.ID, From: e.To, Req: e.Req, Resp: topology.Copied{Outcome: topology.OutcomeCopied}})
			return
		}
		s.net.call(b, e.To, e.Req, e.Timeout, func(to *broker, reply func(any)) {
			if to.refuses(b) || b.refuses(to) {
				reply(errReset)
				return
			}
			to.owner.ask(b.ordinal, e.Req, reply)
		}, func(resp any, err error) {
			if r, ok := resp.(error); ok {
				resp, err = nil, r
			}
			b.ownerEvent(ownership.Response{Call: e.ID, From: e.To, Req: e.Req, Resp: s.mutation.answer(s.wire(resp)), Err: err})
		})
	case ownership.Reply:
		if reply := o.replies[e.ID]; reply != nil {
			delete(o.replies, e.ID)
			reply(e.Resp)
		}
	case ownership.Seal:
		b.toReplica(replication.SealRequested{Gen: e.Gen, Ballot: e.Ballot})
	case ownership.Fetch:
		b.toReplica(replication.FetchRequested{Gen: e.Gen, Ballot: e.Ballot, Pieces: e.Pieces})
	case ownership.Apply:
		s.check.decided(b, e.Decision)
		b.toReplica(replication.Applied{Decision: e.Decision})
		b.replica.closed(e.Decision)
	case ownership.Truncate:
		b.truncateToDerived(e.Decision)
	case ownership.Open:
		b.opened(e.Gen, e.Begins)
		b.toReplica(replication.Opened{Gen: e.Gen, Begins: e.Begins, PollsFrom: e.PollsFrom})
	case ownership.Changed:
		b.routes = nil
	case ownership.LogEntry:
	case ownership.Reject:
		b.drop(e.Peer)
	case ownership.Fatal:
		s.tracef(b, "ends: %v", e.Err)
		b.fatal = e.Err
		b.refused = errors.Is(e.Err, ownership.ErrSuperseded) || errors.Is(e.Err, ownership.ErrRestoredCopy)
		b.crash(false)
	default:
		panic(fmt.Sprintf("effect %T", eff))
	}
}

// wire gives the receiver its own copy of a message, now and then, by what is sent over the wire. It is dear, so most runs
// trust the machines with values that nobody changes.
func (s *Sim) wire(msg any) any {
	if msg == nil || !s.cfg.JSON {
		return msg
	}
	text, err := json.Marshal(msg)
	if err != nil {
		panic(err)
	}
	copied := reflect.New(reflect.TypeOf(msg))
	if err := json.Unmarshal(text, copied.Interface()); err != nil {
		panic(err)
	}
	return copied.Elem().Interface()
}

// traceEvent tells what a machine heard and what it does about it, but for what happens all the time.
func (s *Sim) traceEvent(b *broker, ev ownership.Event, effects []ownership.Effect) {
	if !s.tracing {
		return
	}
	quiet := len(effects) == 0
	switch e := ev.(type) {
	case ownership.Tick, ownership.Persisted, ownership.Health:
		quiet = true
	case ownership.Request:
		if _, ok := e.Req.(topology.Digest); ok {
			quiet = true
		} else {
			s.tracef(b, "<- b%d asks %s", e.From, s.message(e.Req))
		}
	case ownership.Response:
		if _, ok := e.Req.(topology.Digest); ok {
			quiet = true
		} else if e.Err != nil {
			s.tracef(b, "<- b%d gives no answer to %T: %v", e.From, e.Req, e.Err)
		} else {
			s.tracef(b, "<- b%d answers %s", e.From, s.message(e.Resp))
		}
	case ownership.Sealed:
		s.tracef(b, "own: sealed %s for %s: %s", s.genName(e.Gen), ballotName(e.Ballot), s.statesName(e.States))
	case ownership.PeerSeen:
		s.tracef(b, "own: sees b%d disk %s run %s", e.Info.Ordinal, short(e.Info.Disk), short(e.Info.Run))
	case ownership.LeaderSilent:
		s.tracef(b, "own: leader of %s silent: %v", s.genName(e.Gen), e.Silent)
	default:
		s.tracef(b, "own: %T%+v", ev, ev)
	}
	for _, eff := range effects {
		switch e := eff.(type) {
		case ownership.Call:
			if _, ok := e.Req.(topology.Digest); !ok {
				s.tracef(b, "  -> b%d %s", e.To, s.message(e.Req))
			}
		case ownership.Reply:
			if _, ok := e.Resp.(topology.Digest); !ok {
				s.tracef(b, "  reply %s", s.message(e.Resp))
			}
		case ownership.Persist:
			if !quiet {
				s.tracef(b, "  persist %d", len(e.Puts)+len(e.Dels))
			}
		case ownership.Seal:
			s.tracef(b, "  seal %s for %s", s.genName(e.Gen.ID()), ballotName(e.Ballot))
		case ownership.Fetch:
			s.tracef(b, "  fetch %v", e.Pieces)
		case ownership.Apply:
			s.tracef(b, "  apply %s", s.decisionName(e.Decision))
		case ownership.Open:
			s.tracef(b, "  open %s led by b%d", s.genName(e.Gen.ID()), e.Gen.Leader)
		case ownership.LogEntry:
			s.tracef(b, "  note %s %v", e.Msg, e.Fields)
		case ownership.Reject:
			s.tracef(b, "  refuse b%d: %v", e.Peer, e.Why)
		}
	}
}

func (s *Sim) statesName(states []topology.LogState) string {
	text := ""
	for _, st := range states {
		text += fmt.Sprintf(" %s=%d,hw %d", s.logName(st.Log), st.End, st.HighWatermark)
	}
	return text
}

// message is a message in one line.
func (s *Sim) message(m any) string {
	switch m := m.(type) {
	case topology.Propose:
		return fmt.Sprintf("propose %s ballot %s", s.genName(m.Closing[0].ID()), ballotName(m.Ballot))
	case topology.Promise:
		text := fmt.Sprintf("promise: %s %s%s %s", m.Outcome, ballotName(m.Ballot), s.statesName(m.States), m.Text)
		if m.Accepted != nil {
			text += " accepted " + s.decisionName(*m.Accepted)
		}
		return text
	case topology.Accept:
		return "accept " + s.decisionName(m.Decision)
	case topology.Accepted:
		return fmt.Sprintf("accepted: %s %s %s", m.Outcome, ballotName(m.Ballot), m.Text)
	case topology.Commit:
		return "commit " + s.decisionName(m.Decision)
	case topology.Committed:
		return fmt.Sprintf("committed: %s have %d", m.Outcome, m.Have)
	case topology.Copy:
		return fmt.Sprintf("copy %s ballot %s %v", s.genName(m.Closing), ballotName(m.Ballot), m.Pieces)
	case topology.Copied:
		return fmt.Sprintf("copied: %s %s", m.Outcome, m.Text)
	case topology.StepDown:
		return fmt.Sprintf("step down %s: %s", s.genName(m.Generation), m.Reason)
	case topology.Decisions:
		return fmt.Sprintf("%d decisions", len(m.Decisions))
	default:
		return fmt.Sprintf("%T%+v", m, m)
	}
}
