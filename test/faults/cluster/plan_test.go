//go:build cluster

package cluster

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// move is a part of the ring that gets another leader or other replicas, as `broker cluster plan scale` tells it.
type move struct {
	Start    int64 `json:"start,string"`
	End      int64 `json:"end,string"`
	From     int   `json:"from"`
	To       int   `json:"to"`
	Replicas []int `json:"replicas"`
}

// TestPlanComesTrue compares what `broker cluster plan scale` tells with what moves when the cluster is then scaled so.
//
//ci:soak
func TestPlanComesTrue(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{Size: 3, Most: 6, Env: patient})
	for _, n := range []int{4, 6, 5, 3} {
		c.WaitWhole(t, time.Minute)
		out := commandOutput(t, c.Broker(0), "cluster", "plan", "scale", fmt.Sprint(n), "--json")
		var plan struct{ Moves []move }
		if err := json.Unmarshal(out, &plan); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		before := rangesAt(t, c.Broker(0))
		c.Resize(t, n, time.Minute)
		var moved []move
		for late := time.Now().Add(30 * time.Second); !reflect.DeepEqual(moved, plan.Moves); time.Sleep(100 * time.Millisecond) { // followers change last
			if time.Now().After(late) {
				t.Fatalf("from %d to %d brokers the plan was\n%+v\nand it became\n%+v", len(before), n, plan.Moves, moved)
			}
			moved = moves(before, rangesAt(t, c.Broker(0)))
		}
	}
}

// rangesAt are the generations that cover the ring, by start, as a broker knows them.
func rangesAt(t *testing.T, b *harness.Broker) (list []harness.GenerationView) {
	t.Helper()
	view, err := b.Cluster()
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range view.Ranges {
		list = append(list, r.Generation)
	}
	slices.SortFunc(list, func(a, b harness.GenerationView) int { return cmp.Compare(a.Start, b.Start) })
	return list
}

// moves are the parts of the ring, cut wherever a range begins before or after, whose leader or replicas are others afterwards. The ring begins
// with a range: that of broker 0.
func moves(before, after []harness.GenerationView) (list []move) {
	var starts []int64
	for _, g := range slices.Concat(before, after) {
		starts = append(starts, g.Start)
	}
	slices.Sort(starts)
	starts = slices.Compact(starts)
	at := func(ranges []harness.GenerationView, token int64) (int, []int) {
		i := slices.IndexFunc(ranges, func(g harness.GenerationView) bool { return g.Start > token })
		if i < 0 {
			i = len(ranges)
		}
		g := ranges[i-1]
		return g.Leader, append([]int{g.Leader}, g.Followers...)
	}
	for i, start := range starts {
		from, had := at(before, start)
		to, has := at(after, start)
		if from != to || !reflect.DeepEqual(slices.Sorted(slices.Values(had)), slices.Sorted(slices.Values(has))) {
			list = append(list, move{start, starts[(i+1)%len(starts)], from, to, has})
		}
	}
	return list
}
