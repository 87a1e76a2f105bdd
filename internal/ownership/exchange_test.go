package ownership

import (
	"encoding/hex"
	"slices"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/topology"
)

func (r *rig) setLevel(level topology.FeatureLevel) {
	r.m.cfg.Level = func() topology.FeatureLevel { return level }
}

func idleStates(n int) []topology.LogState {
	states := make([]topology.LogState, n)
	for i := range states {
		id := uuid.UUID{byte(i), byte(i >> 8)}
		states[i] = topology.LogState{Log: topology.LogID{Topic: id}, Layout: 3, End: 7, HighWatermark: 7}
	}
	return sortedStates(states)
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
func failOver(t *testing.T, logs int, proposerLevel, peerLevel topology.FeatureLevel) int {
	proposer, peer := member(t, 1, 3), member(t, 2, 3)
	proposer.setLevel(proposerLevel)
	peer.setLevel(peerLevel)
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
		isJSON := r.kept[string(partKey(endsPrefix, g.ID(), 0))][0] == '['
		if isJSON != (r.m.cfg.Level() < topology.Level3) {
			t.Errorf("broker %d at level %d: ends stored as JSON = %v", r.self, r.m.cfg.Level(), isJSON)
		}
		r.start()
		if !slices.Equal(r.m.closed[g.ID()].Ends, raiseEnds(nil, stateTable(want))) {
			t.Errorf("broker %d stored the wrong ends", r.self)
		}
	}
	return size
}

func TestO18MessagesCarryOnlyWhatDiffers(t *testing.T) {
	few := failOver(t, 256, topology.Level3, topology.Level3)
	many := failOver(t, 64*256, topology.Level3, topology.Level3)
	t.Logf("%d and %d bytes", few, many)
	if many > few*5/4 {
		t.Errorf("64 times the idle logs took %d bytes instead of %d", many, few)
	}
}

func TestO18BrokersActivateTheLevelAtDifferentTimes(t *testing.T) {
	failOver(t, 256, topology.Level2, topology.Level3)
	failOver(t, 256, topology.Level3, topology.Level2)
}

func TestO18UnknownPagesAreNotAccepted(t *testing.T) {
	r := member(t, 2, 3)
	g := r.gen(0)
	d := after(g, ballot(2, 1), 1)
	d.Pages = new(pageCache).pack(stateTable(idleStates(3)), missingPages{}.has)
	if a := r.accept(1, g, d); a.Outcome != topology.OutcomeFailed || len(a.Missing) != 3*hashSize || len(r.m.registers) > 0 {
		t.Fatalf("response = %+v, want three missing pages and no vote", a)
	}
}

func TestPageEncoding(t *testing.T) {
	id := uuid.UUID{0: 0xab, 15: 0xcd}
	states := []topology.LogState{
		{Log: topology.LogID{Topic: id, Partition: 1}, Layout: 12, Start: 2, End: 300, HighWatermark: 300},
		{Log: topology.LogID{Topic: id, Partition: 2}, Layout: 12, End: 5, HighWatermark: 4, Gone: true},
	}
	const want = "00000002" + "0000001b" + "01ab0000000000000000000000000000cd0c0102ac02" + "0602000504"
	packed := new(pageCache).pack(stateTable(states), allPages)
	if got := hex.EncodeToString(packed); got != want {
		t.Fatalf("encoding = %s, want %s", got, want)
	}
	if got, err := unpack(new(pageCache), packed, asState); err != nil || !slices.Equal(got, states) {
		t.Fatalf("decoded %v, %v", got, err)
	}
	for n := range packed {
		if _, err := unpack(new(pageCache), packed[:n], asState); err == nil {
			t.Errorf("the first %d bytes were decoded without an error", n)
		}
	}
}

func TestO18RecentTablesAreReusedOnlyIfEqual(t *testing.T) {
	var sender, receiver pageCache
	own := idleStates(100)
	receiver.addTable(stateTable(own))
	changed := slices.Clone(own)
	changed[50].End++
	for i, states := range [][]topology.LogState{slices.Clone(own), changed, changed[:99], changed} {
		got, err := unpack(&receiver, sender.pack(stateTable(states), allPages), asState)
		if err != nil || !slices.Equal(got, states) {
			t.Fatalf("table %d was not restored: %v", i, err)
		}
		if reused := &got[0] == &own[0]; reused != (i == 0) {
			t.Errorf("table %d: reused is %v", i, reused)
		}
	}
}
