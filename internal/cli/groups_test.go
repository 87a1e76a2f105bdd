//go:build integration

package cli

import (
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
)

func TestSeekOutsideTheLog(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	for to, code := range map[string]int{"1767225600": 1, "1767225600000000": 1, "20260101": 1, "5000": 0} {
		r := run(t, b, "", "groups", "seek", "g", "-t", "orders", "--to", to)
		if want := []string{"clamped", "looks like a timestamp"}[code]; r.code != code || !strings.Contains(r.err, want) {
			t.Errorf("--to %s: exit code %d, stderr %q", to, r.code, r.err)
		}
	}
}

func TestKafkaGroupShowsPartitionsWithoutCommit(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.Create("grow", 1)
	session := core.KafkaSession{Group: "gg", Generation: -1}
	if err := b.Core.KafkaGroups.CommitOffsets(t.Context(), core.Caller{}, session, []core.KafkaOffset{{Topic: "grow"}}); err != nil {
		t.Fatal(err)
	}
	mustRun(t, b, "", "groups", "lag", "gg")
	mustRun(t, b, "", "topics", "config", "grow", "-p", "2")
	mustRun(t, b, strings.Repeat("x\n", 20), "produce", "grow", "-p", "1")
	for command, want := range map[string]string{"describe": "grow 1 - 20 ", "lag": " 20 no committed offset"} {
		if out := mustRun(t, b, "", "groups", command, "gg"); !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			t.Errorf("%s lacks %q:\n%s", command, want, out)
		}
	}
}
