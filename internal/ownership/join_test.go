package ownership

import (
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// pair returns broker self of a cluster that shrinks from three to two. Broker 1 has taken over the
// range of broker 2, and so leads two neighbors with the same replicas.
func pair(t *testing.T, self topology.Ordinal) (r *rig, a, b topology.Generation) {
	r = member(t, self, 3)
	first := genesisOf(3).Next
	for i, g := range first {
		d := after(g, ballot(2, 1), topology.Ordinal(min(i, 1)))
		next := &d.Next[0]
		next.Replicas = slices.DeleteFunc(next.Replicas, func(r topology.Replica) bool { return r.Ordinal == 2 })
		next.Followers = []topology.Ordinal{next.Replicas[1].Ordinal}
		next.ClusterSize, next.Epoch = 2, 2
		r.ask(0, topology.Commit{Decision: d})
	}
	r.size, r.epoch = 2, 2
	return r, r.gen(1), r.gen(2)
}

func jointOf(a, b topology.Generation, bal topology.Ballot, ends ...topology.LogEnd) topology.Decision {
	d := after(a, bal, a.Leader, ends...)
	d.Closes = []topology.GenerationID{a.ID(), b.ID()}
	next := &d.Next[0]
	next.End, next.Parents, next.Version = b.End, d.Closes, max(a.Version, b.Version)+1
	d.Tx = uuid.NewSHA1(d.Tx, []byte("joint"))
	next.Tx = d.Tx
	return d
}

func (r *rig) promiseJoint(from topology.Ordinal, b topology.Ballot, gens ...topology.Generation) topology.Promise {
	r.t.Helper()
	p, ok := r.ask(from, topology.Propose{Closing: gens, Ballot: b, Size: r.size, Epoch: r.epoch}).(topology.Promise)
	if !ok {
		r.t.Fatalf("no answer to the joint proposal of %v", b)
	}
	return p
}

func (r *rig) acceptJoint(from topology.Ordinal, d topology.Decision, gens ...topology.Generation) topology.Accepted {
	return r.ask(from, topology.Accept{Closing: gens, Decision: d}).(topology.Accepted)
}

// O10: neighbors with the same leader and replicas that form one natural range are joined by one
// decision.
func TestO10Join(t *testing.T) {
	r, a, b := pair(t, 1)
	r.states[a.ID()] = []topology.LogState{{Log: logAt(5), Layout: 12, End: 7, HighWatermark: 7}}
	r.states[b.ID()] = []topology.LogState{{Log: logAt(9), Layout: 12, End: 3, HighWatermark: 2}}
	r.see(0)
	c, p := must[topology.Propose](r, 0)
	if len(p.Closing) != 2 || p.Closing[0].ID() != a.ID() || p.Closing[1].ID() != b.ID() {
		t.Fatalf("closes %+v", p.Closing)
	}
	states := append(slices.Clone(r.states[a.ID()]), r.states[b.ID()]...)
	r.answer(c, topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot, States: states, Joint: []*topology.Decision{nil, nil}})
	_, acc := must[topology.Accept](r, 0)
	d := acc.Decision
	next := d.Next[0]
	switch {
	case len(d.Next) != 1 || next.Start != a.Start || next.End != b.End:
		t.Errorf("next %+v", d.Next)
	case next.Version != 3 || !slices.Equal(next.Parents, []topology.GenerationID{a.ID(), b.ID()}) || next.Reason != "join":
		t.Errorf("next %+v", next)
	case len(d.Ends) != 2:
		t.Errorf("ends %+v", d.Ends)
	}
	r.answer(Call{ID: lastCall(r), To: 0}, topology.Accepted{Outcome: topology.OutcomeAccepted, Ballot: d.Ballot})
}

func lastCall(r *rig) uint64 { return r.m.rpc.lastCall }

// O10: a joint ballot is promised and accepted for both generations or neither, in one write, and both
// are sealed before the response.
func TestO10BothOrNeither(t *testing.T) {
	r, a, b := pair(t, 0)
	if p := r.promise(1, b, ballot(5, 1)); p.Outcome != topology.OutcomePromised {
		t.Fatalf("%+v", p)
	}
	if p := r.promiseJoint(1, ballot(4, 1), a, b); p.Outcome != topology.OutcomeHigher || p.Ballot != ballot(5, 1) {
		t.Fatalf("promised below what one has: %+v", p)
	}
	if r.m.registers[a.ID()] != nil {
		t.Fatal("one of the two was promised")
	}
	if got := r.acceptJoint(1, jointOf(a, b, ballot(4, 1)), a, b); got.Outcome != topology.OutcomeHigher || r.m.registers[a.ID()] != nil {
		t.Fatalf("accepted below what one has promised: %+v", got)
	}
	r.holdSeal, r.seals = true, nil
	r.id++
	id := r.id
	effects := r.step(Request{ID: id, From: 1, Req: topology.Propose{Closing: []topology.Generation{a, b}, Ballot: ballot(6, 1), Size: 2, Epoch: 2}})
	persists := 0
	for _, e := range effects {
		if _, ok := e.(Persist); ok {
			persists++
		}
	}
	if persists != 1 || len(r.seals) != 2 {
		t.Fatalf("%d changes of storage, %d seals", persists, len(r.seals))
	}
	r.sealed(r.seals[0])
	if r.replies[id] != nil {
		t.Fatal("answered with one of the two sealed")
	}
	r.sealed(r.seals[1])
	if p, ok := r.replies[id].(topology.Promise); !ok || p.Outcome != topology.OutcomePromised || len(p.Joint) != 2 {
		t.Fatalf("%+v", r.replies[id])
	}
	r.holdSeal = false
	joint := jointOf(a, b, ballot(6, 1))
	if got := r.acceptJoint(1, joint, a, b); got.Outcome != topology.OutcomeAccepted {
		t.Fatalf("%+v", got)
	}
	r.start() // O5: both are kept
	for _, g := range []topology.Generation{a, b} {
		if p := r.promise(1, g, ballot(7, 1)); p.Accepted == nil || p.Accepted.Tx != joint.Tx {
			t.Fatalf("what was accepted for %v is gone: %+v", g.ID(), p)
		}
	}
}

// finder returns replica 0, which accepts the listed decisions in order and then completes a.
func finder(t *testing.T, accept func(r *rig, a, b topology.Generation)) (r *rig, a, b topology.Generation) {
	r, a, b = pair(t, 0)
	accept(r, a, b)
	info := infoOf(1, 2)
	info.Epoch, info.Run = 2, named(0x41, 1) // another run: the leader is gone
	r.step(PeerSeen{info})
	r.pass(restartGrace + 50*time.Millisecond)
	return r, a, b
}

// F6: a proposer that finds a joint decision gets promises for both generations, and completes it if
// it is the highest in both.
func TestF6JointDecisionIsFinished(t *testing.T) {
	var joint topology.Decision
	r, a, b := finder(t, func(r *rig, a, b topology.Generation) {
		joint = jointOf(a, b, ballot(5, 1))
		r.acceptJoint(1, joint, a, b)
	})
	done := r.drive(1, func(acc topology.Accept) bool {
		if len(acc.Closing) != 2 || acc.Decision.Tx != joint.Tx || acc.Closing[0].ID() != a.ID() || acc.Closing[1].ID() != b.ID() {
			t.Fatalf("%+v", acc.Decision)
		}
		return true
	})
	if !done {
		t.Fatal("it is not finished")
	}
}

// drive responds for a broker with empty registers, until done accepts an Accept sent to it.
func (r *rig) drive(to topology.Ordinal, done func(acc topology.Accept) bool) bool {
	for range 50 {
		if c, p, ok := call[topology.Propose](r, to); ok {
			resp := topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot}
			if len(p.Closing) == 2 {
				resp.Joint = []*topology.Decision{nil, nil}
			}
			r.answer(c, resp)
		} else if c, acc, ok := call[topology.Accept](r, to); ok {
			if r.m.proposer.attempts[acc.Closing[0].ID()] != nil && done(acc) {
				return true
			}
			r.answer(c, topology.Accepted{Outcome: topology.OutcomeAccepted, Ballot: acc.Decision.Ballot})
		} else {
			r.pass(50 * time.Millisecond)
		}
	}
	return false
}

// F6: a joint decision that is not the highest in both registers is void. A decision for one
// generation is completed by itself.
func TestF6JointDecisionIsDismissed(t *testing.T) {
	var single topology.Decision
	r, a, b := finder(t, func(r *rig, a, b topology.Generation) {
		r.acceptJoint(1, jointOf(a, b, ballot(5, 1)), a, b)
		single = after(b, ballot(6, 1), 1)
		r.accept(1, b, single)
	})
	// b binds to what was accepted for it alone; a finds the joint decision, asks for both, and is free then.
	seen := map[topology.GenerationID]topology.Accept{}
	r.drive(1, func(acc topology.Accept) bool {
		if len(acc.Closing) != 1 {
			t.Fatalf("the joint decision is finished: %+v", acc.Decision)
		}
		seen[acc.Closing[0].ID()] = acc
		_, both := seen[a.ID()]
		return both
	})
	if acc, ok := seen[b.ID()]; !ok || acc.Decision.Tx != single.Tx {
		t.Fatalf("what was accepted for one alone is not finished: %+v", seen)
	}
	if acc, ok := seen[a.ID()]; !ok || len(acc.Decision.Closes) != 1 {
		t.Fatalf("the other one is not finished alone: %+v", seen)
	}
}

// O10, F6: a replica never accepts a joint decision of which one generation is closed.
func TestF6NoJointDecisionOverAClosedOne(t *testing.T) {
	r, a, b := pair(t, 0)
	r.ask(1, topology.Commit{Decision: after(b, ballot(4, 1), 1)})
	if p := r.promiseJoint(1, ballot(5, 1), a, b); p.Outcome != topology.OutcomeClosed || len(p.Known) == 0 {
		t.Fatalf("%+v", p)
	}
	if got := r.acceptJoint(1, jointOf(a, b, ballot(5, 1)), a, b); got.Outcome != topology.OutcomeClosed {
		t.Fatalf("%+v", got)
	}
	if r.m.registers[a.ID()] != nil {
		t.Fatal("the other one is sealed")
	}
}

// F12, O16: a decision must cover exactly what it closes, with versions above all parents.
func TestO16Tree(t *testing.T) {
	for name, change := range map[string]func(d *topology.Decision){
		"too short":   func(d *topology.Decision) { d.Next[0].End = d.Next[0].End - 5 },
		"other start": func(d *topology.Decision) { d.Next[0].Start++ },
		"version":     func(d *topology.Decision) { d.Next[0].Version++ },
		"a hole": func(d *topology.Decision) {
			d.Next = append(d.Next, d.Next[0])
			d.Next[0].End -= 9
			d.Next[1].Start = d.Next[0].End + 1
		},
		"other parents": func(d *topology.Decision) { d.Closes[0], d.Closes[1] = d.Closes[1], d.Closes[0] },
		"one twice":     func(d *topology.Decision) { d.Closes[1] = d.Closes[0] },
	} {
		t.Run(name, func(t *testing.T) {
			r, a, b := pair(t, 0)
			d := jointOf(a, b, ballot(5, 1))
			d.Closes = slices.Clone(d.Closes)
			change(&d)
			if c := r.ask(1, topology.Commit{Decision: d}).(topology.Committed); c.Outcome != topology.OutcomeFailed {
				t.Fatalf("%+v", c)
			}
		})
	}
}
