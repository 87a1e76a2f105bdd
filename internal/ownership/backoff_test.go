package ownership

import (
	"context"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// O7: proposers that preempt each other wait twice as long each time, but not for a broker that is
// down.
func TestO7ThoseWhoContendWaitLonger(t *testing.T) {
	r := member(t, 0, 3)
	r.see(1, 2)
	g := r.gen(0)
	wait := func() time.Duration { return r.m.backoff.timers[g.ID()].notBefore.Sub(r.now) }
	for n := range 8 {
		from := topology.Ordinal(1 + n%2)
		r.promise(from, g, ballot(uint64(n+2), from))
		least := r.m.cfg.FinishWait << min(n, maxYieldDoublings)
		if got := wait(); got < least || got > 3*least {
			t.Fatalf("after %d promises others are left %v, want %v to %v", n+1, got, least, 3*least)
		}
	}
	r.step(PeerDown{1})
	if wait() <= 3*r.m.cfg.FinishWait {
		t.Error("the wait for a broker that is there is over, as another has gone")
	}
	r.step(PeerDown{2})
	if got := wait(); got > 3*r.m.cfg.FinishWait {
		t.Errorf("still %v for a broker that is gone", got)
	}
}

// O7: a replica gives a live proposer one more round before it completes the generation itself.
func TestO7ProposerIsUp(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(r *rig)
		after  time.Duration // at most
		not    time.Duration // at least
	}{
		"he is up":   {func(*rig) {}, 1900 * time.Millisecond, 1300 * time.Millisecond},
		"he is down": {func(r *rig) { r.step(PeerDown{2}) }, 900 * time.Millisecond, 300 * time.Millisecond},
		"he is in another run": {func(r *rig) {
			info := infoOf(2, 3)
			info.Run, info.Start = named(0x41, 2), info.Start+1
			r.step(PeerSeen{info})
		}, 900 * time.Millisecond, 300 * time.Millisecond},
	} {
		r := member(t, 1, 3)
		r.see(0, 2)
		r.promise(2, r.gen(0), ballot(2, 2))
		tc.change(r)
		r.pass(tc.not - 50*time.Millisecond)
		if _, _, ok := call[topology.Propose](r, 0); ok {
			t.Errorf("%s: finished at once", name)
		}
		r.pass(tc.after - tc.not + 100*time.Millisecond)
		if _, _, ok := call[topology.Propose](r, 0); !ok {
			t.Errorf("%s: not finished", name)
		}
	}
}

func TestO7ProgressIsNotOutbid(t *testing.T) {
	proposer, peer := member(t, 1, 3), member(t, 2, 3)
	g := proposer.gen(0)
	proposer.see(2)
	peer.see(1)
	proposer.holdSeal = true
	proposer.ask(0, topology.StepDown{Generation: g.ID()})
	for range 35 {
		proposer.relay(peer)
		proposer.pass(100 * time.Millisecond)
		peer.pass(100 * time.Millisecond)
	}
	if _, p, ok := call[topology.Propose](peer, 1); ok {
		t.Fatalf("ballot %v outbid a proposer that reports progress", p.Ballot)
	}
	peer.pass(2 * time.Second) // the reports stop
	must[topology.Propose](peer, 1)
}

func TestO7SlowReplicaGetsTheSameBallot(t *testing.T) {
	r := member(t, 1, 3)
	r.see(2)
	r.ask(0, topology.StepDown{Generation: r.gen(0).ID()})
	c, first := must[topology.Propose](r, 2)
	r.pass(c.Timeout)
	r.step(Response{Call: c.ID, From: c.To, Req: c.Req, Err: context.DeadlineExceeded})
	if _, again := must[topology.Propose](r, 2); again.Ballot != first.Ballot {
		t.Errorf("ballot = %v, want %v", again.Ballot, first.Ballot)
	}
}
