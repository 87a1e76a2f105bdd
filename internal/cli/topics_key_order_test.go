package cli

import (
	"fmt"
	"strings"
	"testing"
)

func TestGrowthSaysWhatHappensToKeyOrder(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	mustRun(t, b, "", "topics", "create", "t", "-p", "1")
	for _, c := range []struct{ args, want string }{
		{"-p 2 --dry-run", "can overtake older ones"},
		{"-p 2", "can be consumed before its older ones"},
		{"-p 2 --keep-key-order", "2 partitions. --keep-key-order covers only the partitions that are added while it is on.\n"},
		{"-p 3", "one unfinished record can hold up other keys"},
		{"--keep-key-order false", "write --keep-key-order=false"},
	} {
		r := run(t, b, "", append([]string{"topics", "config", "t"}, strings.Fields(c.args)...)...)
		if !strings.Contains(r.err, c.want) {
			t.Errorf("%s: %+v, want %q", c.args, r, c.want)
		}
	}
	if r := run(t, b, "", "topics", "config", "t", "-p", "4", "--dry-run"); r.err != "" {
		t.Errorf("with the setting, a dry run warns: %s", r.err)
	}
}

func TestGrowthOfCompactedTopicWarns(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	mustRun(t, b, "", "topics", "create", "t", "-p", "1", "--keep-key-order")
	const file = "topics: [{name: t, partitions: %d}]"
	for _, c := range []struct {
		args, stdin string
		warns       bool
	}{
		{"topics config t -p 2", "", false},
		{"topics config t -p 3 --cleanup-policy compact --dry-run", "", true},
		{"topics config t -p 3 --cleanup-policy compact", "", true},
		{"topics config t -p 3", "", false},
		{"topics apply -f -", fmt.Sprintf(file, 4), true},
		{"apply -f -", fmt.Sprintf(file, 5), true},
		{"apply -f -", fmt.Sprintf(file, 5), false},
	} {
		r := run(t, b, c.stdin, strings.Fields(c.args)...)
		if r.code != 0 || strings.Contains(r.err, "even after a tombstone") != c.warns {
			t.Errorf("%s %s: %+v, want a warning: %v", c.args, c.stdin, r, c.warns)
		}
	}
	wantRun(t, b, 0, "include the records that compaction has removed", "topics describe t")
}
