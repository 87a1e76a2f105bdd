//go:build integration

package cli

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestJobsGetShowsWhyAJobDied(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	ids := deadJobs(t, b, "Traceback:\n  bad \x1b[2Jimage", strings.Repeat("\x00", 100))
	wantRun(t, b, 0, `Last error: Traceback: bad \x1b[2Jimage`, "jobs get q", ids[0])
	wantRun(t, b, 0, "Queue q State dead (given up) Deliveries 1 Died", "jobs get", ids[0])
	wantRun(t, b, 0, " 1 "+strings.Repeat(`\x00`, 15)+"... job-1", "queues dead list q")
	wantRun(t, b, 1, "takes a whole error or group", "queues dead retry q --error image")

	mustRun(t, b, "", "queues", "dead", "discard", "q", "--yes", ids[1])
	wantRun(t, b, 0, "it has no open dead letter", "jobs get q", ids[1])

	b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		isDenied := strings.Contains(r.URL.Path, "/dead-letters")
		if isDenied {
			nodetest.Reject(w, http.StatusForbidden, "permission denied")
		}
		return isDenied
	})
	wantRun(t, b, 0, "its dead letter could not be read: permission denied", "jobs get q", ids[0])
}

func TestJobsGetShowsWhyAJobWaits(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.Create("jobs", 1)
	b.Do("PUT /v1/queues/capped", `{"topics":["jobs"],"maxPerKey":1}`, nil)
	b.Do("PUT /v1/queues/idle", `{"from":"earliest","topics":["jobs"],"paused":true}`, nil)
	b.Add("jobs", 0, client.Record{Key: []byte("k"), Value: []byte(strings.Repeat("x", 5000))})
	b.Add("jobs", 0, client.Record{Key: []byte("k"), Value: []byte("second")})
	b.Do("POST /v1/queues/capped/receive?topic=jobs&wait=20s&lease=10m&maxRecords=2", "", nil)

	wantRun(t, b, 0, "Note its partition is limited by maxPerKey", "jobs get jobs:0:1")
	wantRun(t, b, 0, "Note the queue is paused", "jobs get jobs:0:1")
	wantRun(t, b, 0, "x... (--json prints all of it)", "jobs get capped jobs:0:0")
	wantRun(t, b, 0, strings.Repeat("x", 5000), "jobs get capped jobs:0:0 --json")
	wantRun(t, b, 1, "no queue that you may see reads topic typo", "jobs get typo:0:1")
	wantRun(t, b, 2, "--json needs a queue", "jobs get jobs:0:1 --json")
	wantRun(t, b, 2, "too few arguments; usage: broker jobs cancel QUEUE ID...", "jobs cancel jobs:0:1")

	mustRun(t, b, "", "schedules", "set", "s", "-t", "jobs", "--value", "1", "--every", "1d")
	wantRun(t, b, 0, "Queues capped, idle (paused)", "schedules describe s")
}

func TestJobsRetryReadsLocalTime(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	id := deadJobs(t, b, "failed")[0]
	tokyo := time.Now().In(time.FixedZone("JST", 9*60*60))
	day := tokyo.AddDate(0, 0, 2).Format(time.DateOnly)
	// The broker converts the time to a delay, so the seconds of the result can be later.
	for clock, want := range map[string]string{" 18:00:10": "T09:00:", "T18:00:10Z": "T18:00:"} {
		out := mustRunAt(t, b, tokyo, "jobs", "retry", "q", id, "--deliver-at", day+clock)
		if !strings.Contains(out, day+want) {
			t.Errorf("%s: got %q, want %s", clock, out, want)
		}
	}
	wantRun(t, b, 2, "invalid time", "jobs retry q --deliver-at 15m", id)
	wantRun(t, b, 2, "looks like seconds", "jobs retry q --deliver-at 1798268895", id)
}

func TestJobsWait(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.Create("jobs", 1)
	b.Do("PUT /v1/queues/q", `{"topics":["jobs"],"lease":"1h"}`, nil)
	b.Add("jobs", 0, client.Record{Value: []byte("good")}, client.Record{Value: []byte("bad")})
	var leased []struct{ Receipt string }
	b.Do("POST /v1/queues/q/receive?topic=jobs&wait=20s&maxRecords=2", "", &leased)
	wantRun(t, b, 0, "job jobs:0:0 running for", "queues describe q")
	wantRun(t, b, 1, "is still leased after the timeout", "jobs wait q jobs:0:0 --timeout 50ms")
	wantRun(t, b, 1, "no such job", "jobs wait q jobs:0:9")

	b.Do("POST /v1/queues/q/nack?dead=true&reason=broken&receipt="+leased[1].Receipt, "", nil)
	var hasFailed atomic.Bool
	b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		if !r.URL.Query().Has("wait") || hasFailed.Swap(true) {
			return false
		}
		b.Do("POST /v1/queues/q/ack?receipt="+leased[0].Receipt, "", nil)
		nodetest.Reject(w, http.StatusServiceUnavailable, "no leader")
		return true
	})
	wantRun(t, b, 0, "is acked.", "jobs wait q jobs:0:0")
	wantRun(t, b, 1, "is dead: broken", "jobs wait q jobs:0:0 jobs:0:1")
	wantRun(t, b, 1, `"state": "dead"`, "jobs wait q jobs:0:1 --json")
}
