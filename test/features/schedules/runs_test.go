//go:build integration || cluster

package schedules

import (
	"fmt"
	"strings"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/core/topology"
)

// lease returns the receipt of a queue's next job on the topic "work".
func (b broker) lease(queue string) string {
	b.t.Helper()
	var jobs []struct{ Receipt string }
	b.Do("POST /v1/queues/"+queue+"/receive?topic=work&wait=20s&lease=1h", "", &jobs)
	return jobs[0].Receipt
}

func (b broker) runNow(name string) (jobID string) {
	b.t.Helper()
	jobID, err := b.cluster.Client(client.Config{}).RunSchedule(b.t.Context(), name)
	must(b.t, err)
	return jobID
}

func (b broker) wantOutcomes(name, states string, problem topology.ScheduleProblem) topology.Schedule {
	b.t.Helper()
	s, raw, err := b.api.Schedule(b.t.Context(), name)
	must(b.t, err)
	var got []topology.QueueState
	for _, run := range s.Outcomes.Runs {
		got = append(got, run.State())
	}
	if fmt.Sprint(got) != "["+states+"]" || s.Outcomes.Problem(s.LastSkipped) != problem {
		b.t.Fatalf("got %s, want %q and %q", raw, states, problem)
	}
	b.put(name, string(raw)) // a response can be sent back
	return s
}

func (b broker) wantOnPage(text string) {
	b.t.Helper()
	page := b.cluster.API(b.t).Want(200, "GET /ui/queues/schedules", "")
	if !strings.Contains(page.Body, text) {
		b.t.Errorf("the page lacks %q:\n%s", text, page.Body)
	}
}

func testOutcomes(b broker) {
	b.Create("work", 1)
	before := b.put("monthly", `{"topic":"work","value":1,"cron":"0 3 L * *","timeZone":"utc"}`)
	b.wantOutcomes("monthly", "", topology.ProblemUnread)
	b.wantOnPage("No queue")

	id := b.runNow("monthly")
	b.Do("POST /v1/queues/q/nack?delay=1h&receipt="+b.lease("q"), "", nil)
	s := b.wantOutcomes("monthly", "retrying", topology.ProblemFailing)
	if s.LastJobID != id || !s.Outcomes.Runs[0].Manual || !s.NextRun.Equal(before.NextRun) || s.TimeZoneData == "" {
		b.t.Errorf("got %+v after job %q", s, id)
	}

	b.Do("PATCH /v1/schedules/monthly", `{"paused":true}`, nil)
	b.runNow("monthly")
	b.Do("PATCH /v1/schedules/monthly", `{"paused":false}`, nil)
	b.Do("POST /v1/queues/q/nack?dead=true&receipt="+b.lease("q"), "", nil)
	b.wantOutcomes("monthly", "dead retrying", topology.ProblemFailing)
	b.wantOnPage("Jobs failing")

	b.runNow("monthly")
	b.Do("POST /v1/queues/q/ack?receipt="+b.lease("q"), "", nil)
	b.runNow("monthly")
	b.wantOutcomes("monthly", "ready acked dead retrying", "")
	b.runNow("monthly")
	b.runNow("monthly")
	b.wantOutcomes("monthly", "ready ready ready acked dead", topology.ProblemWaiting)
}

func testSkipIfUnfinished(b broker) {
	wantJobs := func(when string, want int) {
		b.t.Helper()
		since := time.Now().Add(time.Second)
		b.await("slow", "skips "+when, func(s topology.Schedule) bool { return s.LastSkipped.After(since) })
		got := b.Count("work")
		if got != want {
			b.t.Fatalf("%s: got %d jobs, want %d", when, got, want)
		}
	}
	b.Create("work", 2)
	b.put("slow", `{"topic":"work","value":1,"every":"1 second","skipIfUnfinished":true}`)
	wantJobs("before the first worker", 1)

	first := b.lease("q")
	b.Do("PUT /v1/queues/other", `{"from":"earliest","topics":["work"]}`, nil)
	second := b.lease("other")
	b.Do("PUT /v1/queues/filtered", `{"from":"earliest","topics":["work"],"filter":["a=b"]}`, nil)
	if b.cluster.Size() > 1 {
		b.cluster.Kill(1)
		b.cluster.AwaitReady()
	}
	wantJobs("while it runs", 1)
	b.wantOutcomes("slow", "leased", topology.ProblemWaiting)
	b.Do("POST /v1/queues/q/ack?receipt="+first, "", nil)
	wantJobs("while another queue runs it", 1)
	b.Do("POST /v1/queues/other/nack?dead=true&receipt="+second, "", nil)
	wantJobs("after it has ended", 2)

	manual := b.runNow("slow")
	for _, queue := range []string{"q", "other"} {
		b.Do("POST /v1/queues/"+queue+"/jobs/"+manual+"/cancel", "", nil)
	}
	wantJobs("after only a manual run has ended", 3)
}
