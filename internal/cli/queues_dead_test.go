//go:build integration

package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// deadJobs gives the new queue "q" a dead job for each reason, and returns their ids.
func deadJobs(t *testing.T, b *nodetest.Proxy, reasons ...string) (ids []string) {
	t.Helper()
	b.Create("jobs", 1)
	b.Create("dlq.q", 2)
	for i, reason := range reasons {
		b.Add("jobs", 0, client.Record{Value: fmt.Append(nil, "job-", i)})
		var jobs []struct{ Receipt, ID string }
		b.Do("POST /v1/queues/q/receive?topic=jobs&wait=20s", "", &jobs)
		mustRun(t, b, "", "queues", "nack", "q", "--dead", "--reason", reason, jobs[0].Receipt)
		ids = append(ids, jobs[0].ID)
	}
	nodetest.Await(t, "the dead letters", func() bool { return b.Count("dlq.q") == len(reasons) })
	return ids
}

func wantRun(t *testing.T, b *nodetest.Proxy, code int, want, line string, more ...string) {
	t.Helper()
	r := run(t, b, "", append(strings.Fields(line), more...)...)
	if printed := strings.Join(strings.Fields(r.out+r.err), " "); r.code != code || !strings.Contains(printed, want) {
		t.Errorf("%s %q: %+v, want code %d and %q", line, more, r, code, want)
	}
}

func TestQueuesDead(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	ids := deadJobs(t, b, "timeout after 3s", "timeout after 17s", "bad \x1b[2Jimage", "corrupt")
	wantRun(t, b, 0, `1 bad \x1b[2Jimage job-2`, "queues dead list q")
	wantRun(t, b, 0, "--num 0", "queues dead list q -n 1")
	wantRun(t, b, 0, "ERROR 2 0s 0s timeout after *", "queues dead errors q")
	var listed []apiclient.DeadLetter
	out := mustRun(t, b, "", "queues", "dead", "list", "q", ids[3], "--json")
	if err := json.Unmarshal([]byte(out), &listed); err != nil || len(listed) != 1 || string(listed[0].Value) != `"job-3"` {
		t.Errorf("listed %s: %v", out, err)
	}

	wantRun(t, b, 2, "--all", "queues dead retry q")
	wantRun(t, b, 2, "--all", "queues dead discard q --all --error corrupt")
	wantRun(t, b, 2, "TOPIC:PARTITION", "queues dead retry q 17")
	wantRun(t, b, 1, "broker queues list", "queues dead retry typo --all")
	wantRun(t, b, 1, "no open dead letter", "queues dead discard q --error typo")
	wantRun(t, b, 0, "Queue q: would retry 4 jobs.", "queues dead retry q --all --dry-run")
	wantRun(t, b, 0, "Queue q: retried 2 jobs.", "queues dead retry q --error", "timeout after *")
	wantRun(t, b, 1, "discarded 1 dead letter. broker: no open dead letter was selected for "+ids[0], "queues dead discard q --yes", ids[0], ids[3])
	wantRun(t, b, 0, ids[3]+" dead (discarded) 1", "jobs list q --state dead")
	wantRun(t, b, 0, ids[2]+" dead 1", "jobs list q --state dead")

	b.Do("PATCH /v1/queues/q", `{"topics":[]}`, nil)
	wantRun(t, b, 1, "cannot retry 1 letter ("+ids[2]+"): the queue no longer reads", "queues dead retry q --all")
	wantRun(t, b, 0, `"discarded": 1`, "queues dead discard q --all --json --yes")
	wantRun(t, b, 0, "no open dead letters", "queues dead retry q --all")
	wantRun(t, b, 0, "have been redelivered or discarded", "groups dlq q")
}

func TestGroupsDLQRetriesAQueue(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	deadJobs(t, b, "first", "second")
	wantRun(t, b, 0, "second job-1", "groups dlq q --values")
	wantRun(t, b, 0, "jobs/0@1 sent back", "groups dlq q --redeliver --all")
	wantRun(t, b, 0, "no open dead letters", "queues dead list q")
	wantRun(t, b, 0, `"backlog": 2`, "queues describe q --json")
	readsTopic := func(request string) bool { return strings.Contains(request, "dlq.q") }
	if slices.ContainsFunc(b.Requests(), readsTopic) {
		t.Errorf("the commands used the dead-letter topic themselves: %q", b.Requests())
	}
}

func TestGroupsDLQDiscards(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	addDeadLetter(b, "deleted", "orders", 0, 7, "", "one")
	addDeadLetter(b, "deleted", "orders", 0, 8, "", "two")
	wantRun(t, b, 1, "discards 2 dead letters of group deleted", "groups dlq deleted --discard --all")
	wantRun(t, b, 1, "nothing was changed", "groups dlq deleted --discard --yes --offset 0:0 --offset 0:9")
	wantRun(t, b, 0, "0:0 orders/0@7 discarded", "groups dlq deleted --discard --yes --offset 0:0")
	wantRun(t, b, 0, "0:0 orders/0@7 was discarded", "groups dlq deleted --redeliver --offset 0:0")
	wantRun(t, b, 0, `"sentBack": true, "discarded": true }, { "partition": 0, "offset": 1`, "groups dlq deleted --json")
	wantRun(t, b, 1, "0:1 orders/0@8 gone", "groups dlq deleted --redeliver --all")
	wantRun(t, b, 2, "--produce requires --redeliver", "groups dlq deleted --discard --all --produce")
}

func TestGroupsDLQRestoresNoCompactedValue(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b := nodetest.Start(t, "--idempotency-window=1s").Proxy() // compaction waits for it
	b.Do("POST /v1/topics", `{"name":"users","partitions":1,"config":{"cleanupPolicy":"compact","segmentMs":1000}}`, nil)
	mustRun(t, b, "bob:first\nann:free\nann:pro\n", "produce", "users", "-K", ":")
	b.Join("g", "c", "users")
	addDeadLetter(b, "g", "users", 0, 1, "", "free")
	nodetest.AwaitWithin(t, 2*time.Minute, "compaction", func() bool { return len(b.Stored("users", 0)) == 2 })

	for _, flags := range []string{"", "--produce"} {
		wantRun(t, b, 1, "may not be the latest of its key", "groups dlq g --redeliver --offset 0:0 "+flags)
	}
	if n := len(b.Stored("users", 0)); n != 2 {
		t.Errorf("the topic has %d records, want 2", n)
	}
}

// A proxy may respond with 404 too.
func TestGroupsDLQClaimsNoAbsence(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	r := run(t, b, "", "groups", "dlq", "typo")
	if r.code != 0 || strings.Contains(r.err, "no dead letters") {
		t.Errorf("for an unknown group: %+v", r)
	}
	b.Inject(func(w http.ResponseWriter, _ *http.Request) bool {
		nodetest.Reject(w, http.StatusNotFound, "no such path")
		return true
	})
	wantRun(t, b, 1, "no such path", "groups dlq typo --json")
}
