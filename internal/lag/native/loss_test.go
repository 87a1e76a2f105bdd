package native

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
)

func TestLossIsCountedOnceAndNamedForAnHour(t *testing.T) {
	r := newRing(t, 3)
	r.stands = []Standing{{Group: "g", Topic: "t", Partitions: 1, Committed: r.now.UnixMilli(), Offset: 100, End: 100}}
	steps := []struct {
		overrun topology.Overrun
		wait    time.Duration
		lost    int64
	}{
		{topology.Overrun{From: 10, To: 20}, time.Minute, 10},
		{topology.Overrun{From: 10, To: 25}, time.Minute, 15},
		{topology.Overrun{From: 40, To: 50}, 59 * time.Minute, 25},
		{topology.Overrun{From: 40, To: 50}, 2 * time.Minute, 0},
		{topology.Overrun{From: 60, To: 70, At: r.now.Add(-time.Hour).UnixMilli()}, time.Minute, 0},
		{topology.Overrun{From: 80, To: 83}, time.Minute, 3},
	}
	for i, step := range steps {
		r.stands[0].Start = int64(step.overrun.To)
		r.stands[0].Retention.Overrun = step.overrun
		r.pass(int(step.wait/(10*time.Second)), nil)
		want := lag.OK
		if step.lost > 0 {
			want = lag.Warn
		}
		if g := r.ask("g", want); g.Lost != step.lost {
			t.Fatalf("step %d: lost %d, want %d", i, g.Lost, step.lost)
		}
	}
}

func TestTopicThatIsNoLongerReadKeepsItsLag(t *testing.T) {
	r := newRing(t, 1)
	r.stands = []Standing{
		{Group: "g", Topic: "new", Partitions: 1, Committed: r.now.UnixMilli()},
		{Group: "g", Topic: "old", Partitions: 1, Committed: r.now.AddDate(0, -1, 0).UnixMilli(), End: 100},
	}
	r.pass(30, nil)
	if g := r.ask("g", lag.Err); g.Lag != 100 {
		t.Errorf("the status is %+v", g)
	}
}
