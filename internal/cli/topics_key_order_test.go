//go:build integration

package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestGrowthSaysWhatHappensToKeyOrder(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	mustRun(t, b, "", "topics", "create", "t", "-p", "1")
	if r := run(t, b, "", "topics", "config", "t", "-p", "2", "--dry-run"); r.code != 0 || r.err != "" {
		t.Errorf("a dry run warns: %+v", r)
	}
	for _, c := range []struct{ args, want string }{
		{"-p 2", "one unfinished record can hold up other keys"},
		{"-p 3 --keep-key-order=false", "No consumer waits"},
		{"-p 4", "No consumer waits"},
		{"--keep-key-order false", "write --keep-key-order=false"},
	} {
		r := run(t, b, "", append([]string{"topics", "config", "t"}, strings.Fields(c.args)...)...)
		if !strings.Contains(r.err, c.want) {
			t.Errorf("%s: %+v, want %q", c.args, r, c.want)
		}
	}
}

func TestApplyKeepsKeyOrder(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	for _, c := range []struct {
		topic, want string
		boundaries  int
	}{
		{"partitions: 1", "created", 0},
		{"partitions: 2", "changed", 1},
		{"partitions: 2", "unchanged", 1},
		{"partitions: 2, config: {keepKeyOrder: default}", "unchanged", 1},
		{"partitions: 3, config: {retention: 1d}", "changed", 2},
		{"partitions: 3, config: {keepKeyOrder: false}", "changed", 0},
	} {
		out := mustRun(t, b, fmt.Sprintf("topics: [{name: t, %s}]", c.topic), "apply", "-f", "-")
		var topic topology.Topic
		b.Do("GET /v1/topics/t", "", &topic)
		if !strings.Contains(out, "Topic t "+c.want) || len(topic.Boundaries()) != c.boundaries {
			t.Errorf("%s: %q and the boundaries %v, want %s and %d", c.topic, out, topic.Boundaries(), c.want, c.boundaries)
		}
	}
}

func TestCompactedTopicGrowsOnlyWhileEmpty(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	mustRun(t, b, "", "topics", "create", "t", "-p", "1", "--cleanup-policy", "compact")
	mustRun(t, b, "", "topics", "config", "t", "-p", "2")
	mustRun(t, b, "v\n", "produce", "t", "--key", "k")
	for _, args := range []string{"topics config t -p 3 --dry-run", "topics config t -p 3", "topics apply -f -", "apply -f -"} {
		r := run(t, b, "topics: [{name: t, partitions: 3}]", strings.Fields(args)...)
		if r.code == 0 || !strings.Contains(r.err, "create a larger topic") {
			t.Errorf("%s: %+v, want an error with the remedy", args, r)
		}
	}
	mustRun(t, b, "topics: [{name: t, partitions: 2}]", "apply", "-f", "-")
	wantRun(t, b, 0, "include the records that compaction has removed", "topics describe t")
}
