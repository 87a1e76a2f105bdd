//go:build integration

package cli

import (
	"os/exec"
	"testing"
)

func TestQueuesWorkRunsTheLatestJobOfAKey(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("cat"); err != nil {
		t.Skip(err)
	}
	b := startBroker(t)
	b.Create("changes", 1)
	wantRun(t, b, 0, "Ordering latest", "queues create reindex --topic changes --ordering latest")
	mustRun(t, b, "a:1\na:2\na:3\n", "produce", "changes", "-K", ":")
	if out := mustRun(t, b, "", "queues", "work", "reindex", "-t", "changes", "-n", "1", "--", "cat"); out != "3" {
		t.Errorf("the command got %q", out)
	}
	wantRun(t, b, 0, "2 replaced", "queues describe reindex")
	wantRun(t, b, 0, "2 replaced", "queues list")
	wantRun(t, b, 0, "State replaced (by a later job of its key)", "jobs get reindex changes:0:0")
	wantRun(t, b, 0, "changes:0:1", "jobs list reindex --state replaced")
	wantRun(t, b, 0, "will not run: a later job of its key has replaced it", "jobs retry reindex changes:0:1")
}

func TestApplyDeclaresTheOrderingLatest(t *testing.T) {
	a := newApplyTest(t)
	const file = `
topics: [{name: changes, partitions: 1}]
queues: [{name: reindex, topics: [changes], ordering: latest}]`
	a.apply("admin", file, 0, "")
	a.apply("admin", file, 0, "--check")
	a.wantText(a.run("admin", 0, "queues config reindex --json"), `"ordering": "latest"`)
	a.wantText(a.apply("admin", "queues: [{name: reindex, ordering: key}]", 0, "--yes"), "ordering: latest -> key")
	a.broker.Do("POST /v1/topic/changes/messages", "1", nil)
	a.wantText(a.apply("admin", file, 1, "--yes"), "no unfinished job", "nothing was changed")
}
