package pages

import (
	"encoding/hex"
	"slices"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestPageEncoding(t *testing.T) {
	id := uuid.UUID{0: 0xab, 15: 0xcd}
	states := []topology.LogState{
		{Log: topology.LogID{Topic: id, Partition: 1}, Layout: 12, Start: 2, End: 300, HighWatermark: 300},
		{Log: topology.LogID{Topic: id, Partition: 2}, Layout: 12, End: 5, HighWatermark: 4, Gone: true},
	}
	const want = "00000002" + "0000001b" + "01ab0000000000000000000000000000cd0c0102ac02" + "0602000504"
	packed := new(Cache).Pack(States(states), All)
	if got := hex.EncodeToString(packed); got != want {
		t.Fatalf("encoding = %s, want %s", got, want)
	}
	if got, err := new(Cache).UnpackStates(packed); err != nil || !slices.Equal(got, states) {
		t.Fatalf("decoded %v, %v", got, err)
	}
	for n := range packed {
		if _, err := new(Cache).UnpackStates(packed[:n]); err == nil {
			t.Errorf("the first %d bytes were decoded without an error", n)
		}
	}
}

func TestO18RecentTablesAreReusedOnlyIfEqual(t *testing.T) {
	var sender, receiver Cache
	own := make([]topology.LogState, 100)
	for i := range own {
		own[i] = topology.LogState{Log: topology.LogID{Topic: uuid.UUID{byte(i)}}, Layout: 3, End: 7, HighWatermark: 7}
	}
	receiver.Add(States(own))
	changed := slices.Clone(own)
	changed[50].End++
	for i, states := range [][]topology.LogState{slices.Clone(own), changed, changed[:99], changed} {
		got, err := receiver.UnpackStates(sender.Pack(States(states), All))
		if err != nil || !slices.Equal(got, states) {
			t.Fatalf("table %d was not restored: %v", i, err)
		}
		if reused := &got[0] == &own[0]; reused != (i == 0) {
			t.Errorf("table %d: reused is %v", i, reused)
		}
	}
}
