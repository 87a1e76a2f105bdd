package ownership

import (
	"context"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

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
	r.step(Answered{Call: c.ID, From: c.To, Req: c.Req, Err: context.DeadlineExceeded})
	if _, again := must[topology.Propose](r, 2); again.Ballot != first.Ballot {
		t.Errorf("ballot = %v, want %v", again.Ballot, first.Ballot)
	}
}
