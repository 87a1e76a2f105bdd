package ownership

import (
	"slices"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership/pages"
)

func idleStates(n int) []topology.LogState {
	states := make([]topology.LogState, n)
	for i := range states {
		id := uuid.UUID{byte(i), byte(i >> 8)}
		states[i] = topology.LogState{Log: topology.LogID{Topic: id}, Layout: 3, End: 7, HighWatermark: 7}
	}
	slices.SortFunc(states, compareStates)
	return states
}

// relay delivers the calls from r to peer and returns their size on the wire, with the responses.
func (r *rig) relay(peer *rig) (size int) {
	for len(r.calls) > 0 {
		c := r.calls[0]
		r.calls = r.calls[1:]
		resp := peer.ask(r.self, c.Req)
		size += len(encode(c.Req)) + len(encode(resp))
		r.answer(c, resp)
	}
	return size
}

// failOver closes a range whose two survivors disagree on two logs. It checks the stored decision
// and returns the bytes exchanged.
func failOver(t *testing.T, logs int) int {
	proposer, peer := member(t, 1, 3), member(t, 2, 3)
	g, want := proposer.gen(0), idleStates(logs)
	for i, r := range []*rig{proposer, peer} {
		ahead := i * (logs - 1)
		want[ahead].End, want[ahead].HighWatermark = 9, 9
		r.states[g.ID()] = idleStates(logs)
		r.states[g.ID()][ahead] = want[ahead]
	}
	proposer.see(2)
	proposer.holdSeal = true // the peer's promise arrives first
	proposer.ask(0, topology.StepDown{Generation: g.ID()})
	size := proposer.relay(peer)
	proposer.sealed(proposer.seals[0])
	size += proposer.relay(peer)
	for _, r := range []*rig{proposer, peer} {
		if r.kept[string(partKey(endsPrefix, g.ID(), 0))][0] == '[' {
			t.Errorf("broker %d stored the ends as JSON", r.self)
		}
		r.start()
		if !slices.Equal(r.m.history.ClosedBy(g.ID()).Ends, pages.States(want).Raise(nil)) {
			t.Errorf("broker %d stored the wrong ends", r.self)
		}
	}
	return size
}

func TestO18MessagesCarryOnlyWhatDiffers(t *testing.T) {
	few := failOver(t, 256)
	many := failOver(t, 64*256)
	t.Logf("%d and %d bytes", few, many)
	if many > few*5/4 {
		t.Errorf("64 times the idle logs took %d bytes instead of %d", many, few)
	}
}

func TestO18UnknownPagesAreNotAccepted(t *testing.T) {
	r := member(t, 2, 3)
	g := r.gen(0)
	d := after(g, ballot(2, 1), 1)
	d.Pages = new(pages.Cache).Pack(pages.States(idleStates(3)), pages.Missing{}.Has)
	if a := r.accept(1, g, d); a.Outcome != topology.OutcomeFailed || len(a.Missing) != 3*pages.HashSize || len(r.m.registers) > 0 {
		t.Fatalf("response = %+v, want three missing pages and no vote", a)
	}
}
