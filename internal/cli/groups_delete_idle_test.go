//go:build integration

package cli

import (
	"strings"
	"testing"
	"time"
)

func TestDeleteIdleGroups(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.Create("orders", 2)
	mustRun(t, b, "", "groups", "seek", "abandoned", "--topic", "orders", "--to", "earliest")
	mustRun(t, b, "", "queues", "create", "jobs", "--topic", "orders")
	b.Join("live", "member", "orders")
	wantGroups := func(step string, wantAbandoned bool) {
		t.Helper()
		list := mustRun(t, b, "", "groups", "list")
		keptOthers := strings.Contains(list, "live") && strings.Contains(list, "jobs")
		if !keptOthers || strings.Contains(list, "abandoned") != wantAbandoned {
			t.Fatalf("after %s, the groups are:\n%s", step, list)
		}
	}
	nextWeek := time.Now().AddDate(0, 0, 7)

	mustRunAt(t, b, nextWeek, "groups", "delete", "--idle", "8d")
	wantGroups("a longer idle time", true)

	selected := mustRunAt(t, b, nextWeek, "groups", "delete", "--idle", "6d", "--dry-run")
	if !strings.Contains(selected, "abandoned") || strings.Count(selected, "\n") != 2 {
		t.Errorf("the dry run selects:\n%s", selected)
	}
	wantGroups("a dry run", true)

	for _, args := range []string{"--idle 0", "--idle=", "--idle -1d", "--idle 6d abandoned", "--idle 6d --topic orders", "abandoned --dry-run"} {
		r := runCtx(t.Context(), t, b, nextWeek, "", strings.Fields("groups delete "+args)...)
		if r.code == 0 {
			t.Errorf("%s was accepted", args)
		}
	}
	wantGroups("invalid commands", true)

	mustRunAt(t, b, nextWeek, "groups", "delete", "--idle", "6d", "--yes")
	wantGroups("the deletion", false)
}
