package reads

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication"
)

func TestP13InSyncNeedsBothReports(t *testing.T) {
	g := topology.Generation{Version: 2}
	type ranges = [3]replication.RangeStatus
	for name, tc := range map[string]struct {
		harm func(*ranges)
		want []topology.Ordinal
	}{
		"healthy":            {func(*ranges) {}, []topology.Ordinal{0, 1, 2}},
		"repairing":          {func(r *ranges) { r[1].Missing = 7 }, []topology.Ordinal{0, 2}},
		"not scanned":        {func(r *ranges) { r[1].Missing = -1 }, []topology.Ordinal{0, 2}},
		"leader repairing":   {func(r *ranges) { r[0].Missing = 7 }, []topology.Ordinal{1, 2}},
		"lagging":            {func(r *ranges) { r[0].Followers[1].KeepsUp = false }, []topology.Ordinal{0, 1}},
		"earlier generation": {func(r *ranges) { r[2].Generation.Version = 1 }, []topology.Ordinal{0, 1}},
		"other disk":         {func(r *ranges) { r[2].Role = "none" }, []topology.Ordinal{0, 1}},
		"leader sealed":      {func(r *ranges) { r[0].Sealed = true }, nil},
	} {
		r := ranges{
			{Generation: g, Role: "leader", Followers: []replication.FollowerStatus{{Ordinal: 1, KeepsUp: true}, {Ordinal: 2, KeepsUp: true}}},
			{Generation: g, Role: "follower"}, {Generation: g, Role: "follower"},
		}
		tc.harm(&r)
		reports := map[topology.Ordinal][]replicaReport{}
		for o := range r {
			reports[topology.Ordinal(o)] = replicaReports(r[o : o+1])
		}
		if got := inSyncReplicas(reports)[g.ID()]; !slices.Equal(got, tc.want) {
			t.Errorf("%s: ISR = %v, want %v", name, got, tc.want)
		}
	}
}

func TestP13CacheIsVoidOnceAPeerIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(3)
		want := func(when string, isr ...topology.Ordinal) {
			t.Helper()
			if got := c.brokers[0].isr.InSync()[c.generation.ID()]; !slices.Equal(got, isr) {
				t.Errorf("%s: ISR = %v, want %v", when, got, isr)
			}
		}
		want("healthy", 0, 1, 2)
		c.brokers[1].down = true
		want("a follower is down", 0, 2)
		c.brokers[2].lagging = true
		want("cached", 0, 2)
		time.Sleep(isrRefreshAfter)
		want("the other one lags", 0)
	})
}
