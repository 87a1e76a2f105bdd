package native

import (
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/lag"
)

// newCoveredRing returns three brokers, each of which leads one partition of the group "g".
func newCoveredRing(t *testing.T) *ring {
	r := newRing(t, 3)
	for p := range int32(3) {
		r.stands = append(r.stands, Standing{Group: "g", Topic: "t", Partitions: 3, Partition: p, End: 10, Committed: r.now.UnixMilli()})
	}
	return r
}

func unknownPartitions(g lag.GroupStatus) (list []int32) {
	for _, p := range g.Partitions {
		if p.Unknown {
			list = append(list, p.Partition)
		}
	}
	return list
}

func TestSampleOfAMissingRangeIsUnknown(t *testing.T) {
	r := newCoveredRing(t)
	r.pass(2, nil)
	judge := r.judge("g")
	r.brokers[1].unready = true
	if g, _ := judge.Group(t.Context(), "g"); g.CheckKnown() == nil || !slices.Equal(unknownPartitions(g), []int32{1}) {
		t.Errorf("on request: %+v", g)
	}
	if g, found := judge.Group(t.Context(), "absent"); found || g.CheckKnown() == nil {
		t.Errorf("a group that was not found: %+v", g)
	}
	if list, err := judge.Groups(t.Context()); err == nil || !slices.Equal(list, []string{"g"}) {
		t.Errorf("list: %q, %v", list, err)
	}

	for range 2 * lag.MissedRounds { // the offsets must not count as deleted
		r.pass(1, nil)
		g := judge.All()[0]
		_, hasOffset := g.Partitions[1].Committed()
		if !g.Incomplete || !hasOffset || !slices.Equal(unknownPartitions(g), []int32{1}) {
			t.Fatalf("sampled: %+v", g)
		}
	}
	if ends, _ := judge.TopicEnds("t"); !slices.Equal(ends, []int64{10, lag.Unknown, 10}) {
		t.Errorf("ends: %v", ends)
	}

	r.brokers[1].unready = false
	r.pass(2, nil)
	if g := judge.All()[0]; g.Incomplete || g.Lag != 30 {
		t.Errorf("afterwards: %+v", g)
	}
}

func TestFirstReportsAreNoTotal(t *testing.T) {
	r := newCoveredRing(t)
	judge := r.judge("g")
	if err := judge.look(t.Context()); err != nil {
		t.Fatal(err)
	}
	if g := judge.All()[0]; !g.Incomplete {
		t.Errorf("after one of three leaders has reported: %+v", g)
	}
	r.pass(1, nil)
	if g := judge.All()[0]; g.Incomplete || g.Lag != 30 {
		t.Errorf("after all have reported: %+v", g)
	}

	judge.save()
	judge.open()
	if g := judge.All()[0]; !g.Incomplete {
		t.Errorf("restored from a snapshot: %+v", g)
	}
}

func TestListHasTheGroupsThatRestartedHoldersLack(t *testing.T) {
	r := newCoveredRing(t)
	r.pass(3, nil)
	for _, b := range r.brokers {
		b.open() // without a snapshot
	}
	for _, b := range r.brokers {
		list, err := b.Groups(t.Context())
		if err != nil || !slices.Equal(list, []string{"g"}) {
			t.Errorf("broker %d lists %q, %v; want g", b.self, list, err)
		}
	}
}
