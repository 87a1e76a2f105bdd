package reads

import (
	"bytes"
	"strings"
	"testing"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication"
)

// What lasts two looks is logged once, with its end, also over a change of generations; what does not is not.
func TestStepsAreLogged(t *testing.T) {
	var out bytes.Buffer
	s := NewHealthLog(zerolog.New(&out))
	version := topology.Version(1)
	look := func(inStep, lease bool) {
		g := topology.Generation{Version: version}
		s.Observe([]replication.RangeStatus{
			{Generation: g, Role: "leader", Lease: lease, Followers: []replication.FollowerStatus{{Ordinal: 2, Connected: true, InSync: inStep, Lag: 7}}},
			{Generation: topology.Generation{Version: 9}, Role: "follower"},
		})
	}
	want := func(what string, counts map[string]int) {
		t.Helper()
		for text, n := range counts {
			if got := strings.Count(out.String(), text); got != n {
				t.Errorf("%s: %q is logged %d times, want %d:\n%s", what, text, got, n, out.String())
			}
		}
		out.Reset()
	}
	const behind, again, ended, holds = "follower is out of sync", "in sync again", "lease expired", "lease restored"
	look(true, false)
	look(true, true)
	look(false, true)
	look(true, true)
	want("a moment", map[string]int{"message": 0})
	look(false, true)
	look(false, true)
	look(false, true)
	want("two looks", map[string]int{behind: 1, `"peer":2`: 1, `"lagRecords":7`: 1, again: 0})
	version = 2
	look(false, true)
	look(true, true)
	look(true, true)
	want("the end", map[string]int{behind: 0, again: 1})
	look(true, false)
	look(true, false)
	want("no lease", map[string]int{ended: 1})
	look(true, true)
	want("a lease", map[string]int{holds: 1, ended: 0})
}
