//go:build integration

package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership"
	"github.com/skeinmq/skein/internal/replication"
	"github.com/skeinmq/skein/internal/replication/wire"
)

// mutation is a rule that is broken on purpose, to see that the simulator notices. The cores stay as they are: what goes in
// and out of them is changed.
type mutation string

const (
	none              mutation = ""
	promiseNotKept    mutation = "promises and acceptances are not persisted"                 // O5
	persistUnsynced   mutation = "the ledger is not synced"                                   // O5
	noSeal            mutation = "a replica promises without sealing"                         // O1
	sealLate          mutation = "a replica promises before what is in flight has ended"      // F8
	acceptLower       mutation = "a lower ballot overwrites a higher one"                     // F3
	noCopy            mutation = "the highest end is decided without a copy"                  // F9
	beginForgotten    mutation = "where a stretch begins is forgotten"                        // F5
	noCut             mutation = "a tail is not cut"                                          // P4
	gapCounted        mutation = "a follower with a gap counts"                               // P3
	ackUnstored       mutation = "a chunk is acknowledged before it is durable"               // P5
	offsetTwice       mutation = "an offset is given to two chunks"                           // F4
	runIgnored        mutation = "a leader goes on after a restart"                           // F2, O15
	diskIgnored       mutation = "a new disk goes by the name of the old one"                 // F1, O12
	oldCopyTaken      mutation = "a restored copy takes part"                                 // O12
	leaseFromReceipt  mutation = "the lease counts from when an answer came"                  // F20
	pollsAtOnce       mutation = "a new leader serves groups at once"                         // P8
	markEarly         mutation = "the high watermark is told too high"                        // P1
	resolveAsWritten  mutation = "what is in flight when a generation ends counts as written" // P4
	resolveAsRefused  mutation = "what is in flight when a generation ends counts as refused" // P4
	twoAttemptsAtOnce mutation = "acceptances are counted for the ballot before"              // O3

	jointHalfKept     mutation = "a joint ballot is kept for one of two generations"                  // O10, O5
	jointIgnored      mutation = "a joint decision that was accepted is not finished"                 // O10, F6
	jointHalfCut      mutation = "the second of two ranges that are joined is not cut"                // O10, P4
	jointHalfBegins   mutation = "stretches of the second of two ranges that are joined begin at 0"   // O10, F5
	splitHalfBegins   mutation = "stretches of the second half of a split begin at 0"                 // O9, F5
	leavesWithRecords mutation = "a leaver goes while it holds what others lack"                      // P6
	leavesNamed       mutation = "a leaver goes while it is named"                                    // O10
	endedNotMarked    mutation = "who takes part no more does not know that what it holds is decided" // P6
)

// effect changes what a machine wants done.
func (m mutation) effect(b *broker, eff ownership.Effect) ownership.Effect {
	switch m {
	case promiseNotKept:
		if p, ok := eff.(ownership.Persist); ok {
			kept := ownership.Persist{Dels: p.Dels}
			for _, kv := range p.Puts {
				if !strings.HasPrefix(string(kv.Key), "g/promise") && !strings.HasPrefix(string(kv.Key), "g/accept") {
					kept.Puts = append(kept.Puts, kv)
				}
			}
			return kept
		}
	case beginForgotten:
		if o, ok := eff.(ownership.Open); ok {
			o.Begins = nil
			return o
		}
	case jointHalfKept:
		if p, ok := eff.(ownership.Persist); ok {
			var promises []int
			for i, kv := range p.Puts {
				if strings.HasPrefix(string(kv.Key), "g/promise") {
					promises = append(promises, i)
				}
			}
			if len(promises) == 2 {
				p.Puts = slices.Delete(slices.Clone(p.Puts), promises[1], promises[1]+1)
			}
			return p
		}
	case jointHalfBegins, splitHalfBegins:
		if o, ok := eff.(ownership.Open); ok {
			made := b.s.check.made[o.Gen.ID()]
			if made == nil {
				return o
			}
			if m == jointHalfBegins && len(made.Closes) == 2 {
				second := b.s.check.gens[made.Closes[1]]
				o.Begins = slices.DeleteFunc(slices.Clone(o.Begins), func(e topology.LogEnd) bool { return second.Contains(e.Token()) })
			}
			if m == splitHalfBegins && len(made.Next) == 2 && made.Next[1].ID() == o.Gen.ID() {
				o.Begins = nil
			}
			return o
		}
	case pollsAtOnce:
		if o, ok := eff.(ownership.Open); ok {
			o.PollsFrom = b.now()
			return o
		}
	case runIgnored:
		if o, ok := eff.(ownership.Open); ok && o.Gen.Leader == b.ordinal {
			o.Gen.Run = b.run
			return o
		}
	case noSeal, sealLate:
		if e, ok := eff.(ownership.Seal); ok {
			b.toOwner(ownership.Sealed{Gen: e.Gen.ID(), Ballot: e.Ballot, States: b.replica.states(e.Gen)})
			if m == sealLate {
				b.s.after(20*time.Millisecond, b.guard(func() {
					b.toReplica(replication.SealRequested{Gen: e.Gen, Ballot: e.Ballot})
				}))
			}
			return nil
		}
		if e, ok := eff.(ownership.Fetch); ok {
			b.replica.fetchUnsealed(e, e.Pieces)
			return nil
		}
	case noCopy:
		switch e := eff.(type) {
		case ownership.Fetch:
			b.toOwner(ownership.Fetched{Gen: e.Gen.ID(), Ballot: e.Ballot})
			return nil
		}
	}
	return eff
}

// fetchUnsealed copies pieces past the core, which copies to what is sealed only.
func (r *replica) fetchUnsealed(e ownership.Fetch, pieces []topology.Piece) {
	if len(pieces) == 0 {
		r.b.toOwner(ownership.Fetched{Gen: e.Gen.ID(), Ballot: e.Ballot})
		return
	}
	p := pieces[0]
	r.stream(streaming{p.Source, p.Log, p.From, p.To, false}, func(err error) {
		if err != nil {
			r.b.toOwner(ownership.Fetched{Gen: e.Gen.ID(), Ballot: e.Ballot, Err: err})
			return
		}
		r.fetchUnsealed(e, pieces[1:])
	})
}

// states is what the store holds of a generation, as if it were sealed.
func (r *replica) states(g topology.Generation) []topology.LogState {
	var list []topology.LogState
	held, _ := r.survey(g, r.begins[g.ID()], nil)
	for _, h := range held {
		begin := beginOf(r.begins[g.ID()], h.Log)
		if h.Version != g.Version {
			h.End = begin
		}
		list = append(list, topology.LogState{Log: h.Log, Layout: h.Layout, Start: h.Start, End: max(h.End, begin), HighWatermark: h.HighWatermark})
	}
	return list
}

// replicaEffect changes what a core wants done.
func (m mutation) replicaEffect(b *broker, eff replication.Effect) replication.Effect {
	switch e := eff.(type) {
	case *replication.Truncate:
		if m == noCut {
			id := e.ID
			b.s.after(0, b.guard(func() { b.replica.step(replication.Truncated{ID: id}) }))
			return nil
		}
	case *replication.Resolve:
		for i, err := range e.Errs {
			switch {
			case m == resolveAsWritten && err != nil:
				e.Errs[i] = nil
			case m == resolveAsRefused && err == nil && b.s.closing(b):
				e.Errs[i] = topology.ErrGenerationClosed
			}
		}
	case *replication.Send:
		switch msg := e.Msg.(type) {
		case *wire.Ack:
			if m == gapCounted {
				msg.Rejected = nil
			}
		case *wire.HeartbeatAck:
			if m == leaseFromReceipt {
				msg.Sent = -1
			}
		case *wire.Heartbeat:
			if m == markEarly {
				for i := range msg.Marks {
					msg.Marks[i].HighWatermark++
				}
			}
		}
	}
	return eff
}

// closing tells whether the last thing that a broker was told is how a generation ended.
func (s *Sim) closing(b *broker) bool { return b.replica.closing }

// received changes a message on its way to a core.
func (m mutation) received(b *broker, from topology.Ordinal, msg wire.Message) {
	switch e := msg.(type) {
	case *wire.Append:
		if m == runIgnored {
			e.Incarnation = b.replica.runOf(e.Gen, e.Incarnation)
		}
		if m == offsetTwice && from < b.ordinal && b.s.chance(0.05) {
			b.s.replace(&e.Entries[b.s.rng.IntN(len(e.Entries))])
		}
	case *wire.Begin:
		if m == runIgnored {
			e.Incarnation = b.replica.runOf(e.Gen, e.Incarnation)
		}
	case *wire.Heartbeat:
		if m == runIgnored {
			e.Incarnation = b.replica.runOf(e.Gen, e.Incarnation)
		}
	case *wire.HeartbeatAck:
		if e.Sent == -1 {
			e.Sent = b.now().UnixNano()
		}
	}
}

// runOf is the run that a generation names.
func (r *replica) runOf(id topology.GenerationID, run [16]byte) [16]byte {
	for _, g := range r.gens {
		if g.ID() == id {
			return g.Run
		}
	}
	return run
}

// replace puts another batch in the place of one.
func (s *Sim) replace(w *wire.Entry) {
	h, err := recordbatch.ParseHeader(w.Batch)
	if err != nil {
		return
	}
	for _, first := range s.order {
		a := s.check.attempts[first]
		if a.log == w.Log && a.fate == refused && len(a.values) == int(h.Records) {
			batch := s.batch(s.brokers[0], a.values)
			recordbatch.SetPosition(batch, h.BaseOffset, h.Version)
			w.Batch = batch
			return
		}
	}
}

// answer changes what a machine is answered.
func (m mutation) answer(resp any) any {
	p, ok := resp.(topology.Promise)
	if !ok || m != jointIgnored {
		return resp
	}
	if p.Accepted != nil && len(p.Accepted.Closes) > 1 {
		p.Accepted = nil
	}
	p.Joint = slices.Clone(p.Joint)
	for i, d := range p.Joint {
		if d != nil && len(d.Closes) > 1 {
			p.Joint[i] = nil
		}
	}
	return p
}

// scaling changes N all the time, while brokers and messages are lost.
var scaling = Config{
	Brokers: 3, Most: 5, Every: 150 * time.Millisecond, Kinds: []kind{resize, resize, kill, powerCut, isolate, cutBoth, pause, goodbye},
	Loss: 0.1, Late: 0.3, Slow: 300 * time.Millisecond,
}

// mutations says how each is looked for: in what kind of run, and how many seeds may pass.
var mutations = []struct {
	m     mutation
	cfg   Config
	seeds int
}{
	{promiseNotKept, Config{Brokers: 3, Every: 150 * time.Millisecond, Kinds: []kind{kill, powerCut, pause, isolate, cutBoth}, Loss: 0.1, Late: 0.3, Slow: time.Second}, 300},
	{persistUnsynced, Config{Brokers: 3}, 300},
	{noSeal, Config{Brokers: 3}, 300},
	{sealLate, Config{Brokers: 3}, 300},
	{noCopy, Config{Brokers: 3}, 300},
	{beginForgotten, Config{Brokers: 3}, 300},
	{noCut, Config{Brokers: 3}, 300},
	{gapCounted, Config{Brokers: 3}, 300},
	{ackUnstored, Config{Brokers: 3}, 300},
	{offsetTwice, Config{Brokers: 3}, 300},
	{runIgnored, Config{Brokers: 3}, 300},
	{diskIgnored, Config{Brokers: 3}, 300},
	{oldCopyTaken, Config{Brokers: 3, Every: 150 * time.Millisecond, Kinds: []kind{kill, powerCut, oldCopy, isolate}}, 300},
	{leaseFromReceipt, Config{Brokers: 3, Every: 300 * time.Millisecond, Kinds: []kind{pause}, Loss: 0.01}, 300},
	{pollsAtOnce, Config{Brokers: 3, Every: 150 * time.Millisecond, Kinds: []kind{cutBoth, cutOneWay, goodbye, isolate}, Late: 0.1, Slow: 400 * time.Millisecond}, 300},
	{markEarly, Config{Brokers: 3}, 300},
	{resolveAsWritten, Config{Brokers: 3}, 300},
	{resolveAsRefused, Config{Brokers: 3}, 300},
	{jointHalfBegins, scaling, 300},
	{splitHalfBegins, scaling, 300},
	{leavesNamed, Config{Brokers: 3, Most: 6}, 300},
}

// TestMutationsAreFound: a simulator that never fails proves nothing. Each rule is broken in turn, and found broken.
func TestMutationsAreFound(t *testing.T) {
	t.Parallel()
	if !*allSeeds {
		t.Skip("needs -all-seeds")
	}
	for _, mu := range mutations {
		t.Run(string(mu.m), func(t *testing.T) {
			mu.cfg.Mutation = mu.m
			for seed := range uint64(mu.seeds) {
				if err := New(seed+1, mu.cfg).Run(); err != nil {
					text, _, _ := strings.Cut(err.Error(), "\n")
					t.Logf("seed %d: %.300s", seed+1, text)
					return
				}
			}
			t.Errorf("%d seeds have not noticed it", mu.seeds)
		})
	}
}
