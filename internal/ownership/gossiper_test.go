package ownership

import (
	"context"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// P2: a follower that repeatedly reports an unknown generation is sent its decision once.
func TestBehindSendsOnce(t *testing.T) {
	r := member(t, 1, 3)
	r.see(0, 2)
	for v := range 20 {
		r.ask(2, topology.Commit{Decision: after(r.gen(0), ballot(uint64(v+2), 2), 2)})
	}
	r.calls = nil
	for range 50 {
		r.step(Behind{Peer: 0, Gen: r.gen(0).ID()})
	}
	if n := len(r.m.announcer.outboxes[0].queue); n > 1 {
		t.Fatalf("%d decisions wait to be sent", n)
	}
}

// A late hello or digest from an earlier incarnation does not disconnect the current one.
func TestLateDigestOfAnEarlierRun(t *testing.T) {
	r := member(t, 0, 3)
	r.see(1)
	now := infoOf(1, 3)
	now.Run, now.Start = named(0x41, 1), 2
	r.step(PeerSeen{now})
	r.ask(1, topology.Digest{Broker: infoOf(1, 3)})
	if find[Reject](r.out) >= 0 || r.m.members.peers[1].info.Run != now.Run {
		t.Fatal("the later run is cut off")
	}
}

// O13: every broker learns every decision, but only replicas get the ends.
func TestO13EndsGoToReplicas(t *testing.T) {
	r := member(t, 0, 6)
	r.see(1, 2, 3, 4, 5)
	g := *r.m.history.Generation(topology.GenerationID{Start: r.m.history.OpenIDs()[0].Start, Version: 1}) // replicas 0, 3, 1
	d := after(g, ballot(2, 3), 3, topology.LogEnd{Log: logAt(0), Layout: 24, End: 5})
	r.ask(3, topology.Commit{Decision: d})
	for o := range topology.Ordinal(6) {
		_, replica := g.Replica(o)
		got := r.ask(o, topology.FetchDecisions{}).(topology.Decisions)
		if len(got.Decisions) != 2 {
			t.Fatalf("broker %d gets %d decisions", o, len(got.Decisions))
		}
		if last := got.Decisions[1]; last.NoEnds == replica || (len(last.Ends) > 0) != replica {
			t.Errorf("broker %d, replica %v: no ends is %v", o, replica, last.NoEnds)
		}
		if rest := r.ask(o, topology.FetchDecisions{Above: r.m.history.OpenIDs()}).(topology.Decisions); len(rest.Decisions) != 0 {
			t.Errorf("broker %d gets %d decisions that it knows", o, len(rest.Decisions))
		}
	}
}

// O13: a digest that names an unknown generation triggers a fetch.
func TestO13Digests(t *testing.T) {
	r := member(t, 0, 3)
	r.see(1)
	d := after(r.gen(1), ballot(2, 2), 2)
	r.ask(1, topology.Digest{Broker: infoOf(1, 3), Open: []topology.GenerationID{d.Next[0].ID()}})
	c, _ := must[topology.FetchDecisions](r, 1)
	r.answer(c, topology.Decisions{Decisions: []topology.Decision{d}})
	if r.m.history.CreatedBy(d.Next[0].ID()) == nil {
		t.Fatal("not learned")
	}
}

// silence is a peer that never responds.
type silence struct{ line }

func (silence) ReadBrokerIsUp(ctx context.Context, _, _ topology.Ordinal) (bool, error) {
	<-ctx.Done()
	return false, ctx.Err()
}

// O14: a call to a hung peer times out.
func TestO14CallsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, err := New(RunnerConfig{
			Machine: Config{Size: 3, Rand: rand.New(rand.NewPCG(1, 2))}, Ledger: &memory{}, Peers: silence{}, Replication: &logs{},
		})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		r.call(ctx, Call{ID: 7, To: 1, Req: topology.AskUp{About: 2}, Timeout: time.Second})
		if a, ok := r.next(); !ok || a.(Response).Call != 7 || ctx.Err() != nil {
			t.Errorf("the call ended with %+v, and the hour with %v", a, ctx.Err())
		}
	})
}
