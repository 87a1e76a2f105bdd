//go:build integration

package cli

import (
	"regexp"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

func TestStaticMemberWithoutCommits(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.Create("orders", 1)
	heartbeat := func(r core.ConsumerHeartbeat) {
		t.Helper()
		r.Group, r.MemberID, r.InstanceID = "billing", "m", "host-1"
		if _, err := b.Core.KafkaGroups.ConsumerHeartbeat(t.Context(), core.Caller{}, r); err != nil {
			t.Fatal(err)
		}
	}
	want := func(pattern string, args ...string) {
		t.Helper()
		if out := mustRun(t, b, "", append([]string{"groups"}, args...)...); !regexp.MustCompile(pattern).MatchString(out) {
			t.Errorf("%q printed\n%s\nwant %s", args, out, pattern)
		}
	}
	heartbeat(core.ConsumerHeartbeat{RebalanceTimeout: time.Minute, Topics: []string{"orders"}, Regex: new(`log\d`), Owned: []core.KafkaPartitions{}})
	want(`consumer +host-1 +log\\d *\n`, "describe", "billing")
	want(`(?s)Members +1\n.*no committed offsets yet.*orders +0 `, "lag", "billing")

	mustRun(t, b, "1\n", "produce", "orders")
	want(`billing +1 +unknown `, "list")
	want(`(?s)Lag +unknown\n.*orders +0 +- +1 +unknown `, "describe", "billing")
	want(`billing +Unknown +unknown +unknown `, "lag")
	want(`(?s)Status +Unknown\nLag +unknown\n.*orders +0 +Unknown +unknown `, "lag", "billing")

	heartbeat(core.ConsumerHeartbeat{Epoch: core.LeaveTemporarily, RebalanceTimeout: -1})
	want(`host-1 .* stopped\n`, "describe", "billing")
	want(`"away": true`, "describe", "billing", "--json")
}
