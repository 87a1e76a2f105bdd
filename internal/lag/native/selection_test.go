package native

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/lag"
)

func TestWindowsAreBoundedAndShared(t *testing.T) {
	for _, brokers := range []int{1, 3} {
		r := newRing(t, brokers)
		add := func(owner, group, member string) {
			for p := range int32(10) {
				r.stands = append(r.stands, Standing{
					Group: group, Owner: owner, Member: member, Topic: "t", Partitions: 10, Partition: p, Offset: 1, End: 3, Committed: r.now.UnixMilli(),
				})
			}
		}
		for _, b := range r.brokers {
			b.cfg.MaxWindows = 50
		}
		for i := range 40 {
			add("a", fmt.Sprint("throwaway-", i), "")
		}
		r.pass(1, nil)
		add("a", "active", "member")
		add("b", "other", "")
		r.pass(1, nil)
		add("a", "newest", "")
		r.pass(3, nil)

		monitored, unmonitored := map[string]bool{}, 0
		for _, b := range r.brokers {
			windows, left := b.usage()
			if unmonitored += left; windows > 50 || b.Report().Windows != windows {
				t.Errorf("broker %d has %d windows and counts %d, want at most 50", b.self, b.Report().Windows, windows)
			}
			for _, g := range b.All() {
				monitored[g.Group] = true
			}
		}
		if !monitored["active"] || !monitored["other"] || unmonitored == 0 {
			t.Errorf("%d brokers monitor %v and leave out %d groups", brokers, monitored, unmonitored)
		}
		groups, _ := r.brokers[0].Groups(t.Context())
		if len(groups) != 43 {
			t.Fatalf("got %d groups, want all 43", len(groups))
		}
		omitted := groups[slices.IndexFunc(groups, func(g string) bool { return !monitored[g] })]
		if g := r.ask(omitted, lag.Err); g.Lag != 20 || !g.Unmonitored || !strings.Contains(g.Cause, "not monitored") {
			t.Errorf("got %+v, want a lag of 20 and a note that the group is not monitored", g)
		}
	}
}
