//go:build integration

package cli

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestQueuesSeek(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.Create("a", 1)
	b.Create("b", 1)
	mustRun(t, b, "1\n2\n3\n", "produce", "a")
	wantRun(t, b, 0, "", "queues create one -t a")
	wantRun(t, b, 0, "", "queues create two -t a -t b --from earliest")
	wantRun(t, b, 0, "", "groups seek readers -t a --to earliest")

	wantRun(t, b, 0, "FROM TO a 0 0 2", "queues seek one --to +2 --yes")
	wantRun(t, b, 0, "FROM TO a 0 2 0", "groups seek one -t a --to earliest")
	wantRun(t, b, 2, "has several: a, b", "queues seek two --to latest")
	wantRun(t, b, 0, "FROM TO a 0 0 3", "queues seek two -t a --to latest --yes")
	for _, noQueue := range []string{"typo", "readers"} {
		wantRun(t, b, 1, "broker queues list", "queues seek -t a --to latest", noQueue)
		wantRun(t, b, 1, "broker queues list", "queues status", noQueue)
	}
}

func TestQueuesStatus(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.Create("jobs", 1)
	wantRun(t, b, 0, "", "queues create resize -t jobs --paused")
	wantRun(t, b, 0, "", "groups seek readers -t jobs --to earliest")
	mustRun(t, b, "1\n2\n3\n", "produce", "jobs")

	sample := func(args ...string) (verdict apiclient.GroupLag) {
		nodetest.Await(t, "a sample with all records", func() bool {
			err := json.Unmarshal([]byte(run(t, b, "", args...).out), &verdict)
			return err == nil && verdict.Lag == 3
		})
		return verdict
	}
	queue := sample("queues", "status", "resize", "--json")
	group := sample("groups", "lag", "readers", "--json")
	if queue.Bytes == 0 || queue.Bytes != group.Bytes {
		t.Errorf("the same records have %d bytes for the queue, and %d for a group", queue.Bytes, group.Bytes)
	}

	wantRun(t, b, 0, "Status Paused Backlog 3 Leased 0 Waiting 0", "queues status resize")
	all := mustRun(t, b, "", "queues", "status")
	if !strings.Contains(all, "the queue is paused") || strings.Contains(all, "readers") {
		t.Errorf("want only the paused queue in:\n%s", all)
	}
}

func TestQueuesReplayAndRename(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.Create("mails", 1)
	mustRun(t, b, "reminder\n", "produce", "mails", "--delay", "3d")
	mustRun(t, b, "invoice\n", "produce", "mails")
	mustRun(t, b, "", "queues", "work", "mail", "--topic", "mails", "--num", "1", "--", "true")

	wantRun(t, b, 0, "runs again: up to 1", "queues seek mail --to 1h")
	wantRun(t, b, 0, "reminder", "jobs list mail --state waiting")
	wantRun(t, b, 0, "invoice", "jobs list mail --state ready")

	const cause = "another queue reads topic mails"
	wantRun(t, b, 1, cause, "queues work renamed --topic mails --num 1 -- true")
	wantRun(t, b, 1, cause, "queues create renamed -t mails")
	wantRun(t, b, 0, "", "queues create renamed -t mails --from latest")
}
