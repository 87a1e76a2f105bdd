//go:build integration

package cli

import (
	"encoding/json"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestQueues(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.Create("jobs", 1)
	queues := func(line string, more ...string) string {
		t.Helper()
		return mustRun(t, b, "", append(strings.Fields("queues "+line), more...)...)
	}
	has := func(got, want string) {
		t.Helper()
		if !strings.Contains(strings.Join(strings.Fields(got), " "), want) {
			t.Errorf("want %q in:\n%s", want, got)
		}
	}
	receive := func(want string) string {
		t.Helper()
		var record struct{ Receipt string }
		line := queues("receive resize -t jobs --wait 20s --lease 1h")
		if has(line, want); json.Unmarshal([]byte(line), &record) != nil {
			t.Fatalf("printed %q", line)
		}
		return record.Receipt
	}
	has(queues("create resize -t jobs --max-deliveries 9 --retry-delay 1d --dead-letter-topic none"), "Max deliveries 9 Max leased 2000 Max per key none Max rate none Retry delay 24h")
	has(queues("config resize --max-per-key 4 --max-rate 6000/m"), "Max per key 4 Max rate 6000/1m")
	has(queues("config resize --max-rate none"), "Max rate none")
	has(queues("config resize --max-deliveries default --paused=false"), "Max deliveries 30")
	has(queues("config resize"), "Dead letter topic none")
	mustRun(t, b, "later\n", "produce", "jobs", "--delay", "1h")
	mustRun(t, b, "one\ntwo\n", "produce", "jobs")
	stale := receive(`"value":"one"`)
	queues("nack resize --delay 0s --reason busy", stale)
	again := receive(`"deliveries":2`)
	queues("nack resize --dead", receive(`"value":"two"`))

	for line, want := range map[string]struct {
		code int
		err  string
	}{
		"queues ack resize " + stale + " " + again:    {1, "were lost: " + stale},
		"queues ack resize":                           {2, "RECEIPT"},
		"queues describe nothing":                     {1, "broker queues list"},
		"queues delete resize nothing":                {1, "nothing was changed"},
		"queues receive resize":                       {2, "--topic"},
		"queues receive resize -t nothing":            {1, "broker topics list"},
		"queues config resize --lease 30":             {2, "--lease"},
		"queues config resize --ordering key":         {1, "ordering"},
		"queues work resize -t jobs true":             {2, `"--"`},
		"queues work resize -t jobs -- ./nothing":     {2, "nothing"},
		"queues work resize -t jobs -c 0 -- anything": {2, "--concurrency"},
		"queues work q -t t --job-timeout -1s -- x":   {2, "--job-timeout"},
		"queues work q -t t --postpone 0 -- x":        {2, "--postpone"},
		"queues work q -t t --postpone 8d -- x":       {2, "at most 7d"},
		"produce jobs --delay 9999d":                  {1, "the limit is 3650d"},
	} {
		if r := run(t, b, "x\n", strings.Fields(line)...); r.code != want.code || !strings.Contains(r.err, want.err) {
			t.Errorf("%s: %+v, want %+v", line, r, want)
		}
	}
	if out := queues("receive resize -t jobs"); out != "" {
		t.Errorf("an empty queue printed %q", out)
	}
	has(queues("list"), "resize jobs 0 0 1 1 ")
	has(queues("describe resize"), "Total 0 0 1 1 ")
	has(run(t, b, "", "groups", "dlq", "typo").err, "no group or queue is named typo")
	has(run(t, b, "", "schemas", "config", "typo").err, "has no versions")
	queues("config resize --paused")
	has(run(t, b, "", "queues", "receive", "resize", "-t", "jobs").err, "the queue is paused")
	has(queues("delete resize --yes"), "Queue resize deleted.")
}

func TestQueuesWork(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("sh"); err != nil {
		t.Skip(err)
	}
	b := startBroker(t)
	b.Create("jobs", 1)
	mustRun(t, b, "", "queues", "create", "resize", "--retry-delay", "1h")
	mustRun(t, b, "a:0\nb:65\nc:3\nd:0\n", "produce", "jobs", "-K", ":")
	const script = `echo "$SKEIN_JOB_KEY $SKEIN_JOB_TOPIC@$SKEIN_JOB_OFFSET $SKEIN_JOB_DELIVERIES"; printf 'first\nlast\n' >&2; exit $(cat)`
	if out := mustRun(t, b, "", "queues", "work", "resize", "-t", "jobs", "-n", "3", "--", "sh", "-c", script); out != "a jobs@0 1\nb jobs@1 1\nc jobs@2 1\n" {
		t.Errorf("printed %q", out)
	}
	var waiting struct{ Records []topology.QueueEntry }
	b.Do("GET /v1/queues/resize/records?state=waiting", "", &waiting)
	if len(waiting.Records) != 1 || waiting.Records[0].Reason != "exit status 3: last" {
		t.Errorf("waiting: %+v", waiting.Records)
	}
	var s topology.QueueStatus
	if b.Do("GET /v1/queues/resize", "", &s); s.Acked != 1 || s.Leased != 0 || s.Backlog != 1 {
		t.Errorf("counts: %+v", s.QueueCounts)
	}
}

func TestQueuesWorkBacksOff(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("sh"); err != nil {
		t.Skip(err)
	}
	b := startBroker(t)
	b.Create("jobs", 1)
	mustRun(t, b, "75\n0\n", "produce", "jobs")
	began := time.Now()
	mustRun(t, b, "", "queues", "work", "resize", "-t", "jobs", "-n", "2", "--back-off", "500ms", "--", "sh", "-c", "exit $(cat)")
	if took := time.Since(began); took < 500*time.Millisecond {
		t.Errorf("the second job ran within %v", took)
	}
	var job struct{ Deliveries int }
	if b.Do("GET /v1/queues/resize/jobs/jobs:0:0", "", &job); job.Deliveries != 0 {
		t.Errorf("the postponed job has used up %d deliveries", job.Deliveries)
	}

	r := run(t, b, "", "queues", "work", "resize", "-t", "jobs", "--back-off", "1s", "--postpone", "1s", "--", "sh")
	if !strings.Contains(r.err, "either --postpone or --back-off") {
		t.Errorf("printed %q", r.err)
	}
}

func TestQueuesWorkNamesATimeout(t *testing.T) {
	if _, err := exec.LookPath("sleep"); err != nil {
		t.Skip(err)
	}
	b := startBroker(t)
	b.Create("jobs", 1)
	mustRun(t, b, "a\n", "produce", "jobs")
	r := run(t, b, "", "queues", "work", "resize", "-t", "jobs", "-n", "1", "--job-timeout", "1s", "--", "sleep", "600")
	if !strings.Contains(r.err, "failed on delivery 1: the job timed out after 1s") || !strings.Contains(r.err, "Job jobs:") {
		t.Errorf("printed %q", r.err)
	}
	if help := mustRun(t, b, "", "queues", "work", "--help"); strings.Contains(help, " 0s)") {
		t.Errorf("the help gives a second default:\n%s", help)
	}
}
