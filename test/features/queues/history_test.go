//go:build integration

package queues

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestHistory(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(t *testing.T, size int) {
		nodetest.Bubble(t, func(t *testing.T) {
			c := nodetest.StartCluster(t, size)
			recentPast(newQueue(t, c, 3))
			failuresCountOnce(newQueue(t, c, 1))
			panicsAreLocated(newQueue(t, c, 1))
			failuresSurviveRestarts(newQueue(t, c, 1))
		})
	})
}

// start produces a job, and after a wait leases it to the worker "web-1".
func (q *queue) start(partition int, wait time.Duration, lease string) job {
	q.Helper()
	q.produce(fmt.Sprint("partition=", partition), "job")
	time.Sleep(wait)
	r := q.want(200, "POST /v1/queues/$Q/receive?topic=$Q&wait=30s&lease="+lease, "", "Skein-Worker", "web-1")
	return nodetest.Decode[[]job](q, r)[0]
}

// wantActivity compares the sums of the last hour, and its longest times in whole seconds.
func (q *queue) wantActivity(want string) {
	q.Helper()
	activity, err := q.client(q.api.Next()).GetQueueActivity(q.Context(), q.name)
	must(q, err)
	var sum client.ActivityMinute
	for _, m := range activity.Minutes {
		sum.Started += m.Started
		sum.Acked += m.Acked
		sum.Failed += m.Failed
		sum.Dead += m.Dead
		sum.MaxWaitSeconds = max(sum.MaxWaitSeconds, m.MaxWaitSeconds)
		sum.MaxRunSeconds = max(sum.MaxRunSeconds, m.MaxRunSeconds)
	}
	got := fmt.Sprintf("started=%d acked=%d failed=%d dead=%d wait=%.0f run=%.0f",
		sum.Started, sum.Acked, sum.Failed, sum.Dead, sum.MaxWaitSeconds, sum.MaxRunSeconds)
	if got != want {
		q.Errorf("the activity is %q, want %q", got, want)
	}
}

func recentPast(q *queue) {
	q.create(`"retryDelay":"1h","deadLetterTopic":""`)
	done := q.start(1, 3*time.Second, "1h")
	dead := q.start(2, 0, "1h")
	failed := q.start(0, 0, "1h")
	canceled := q.start(2, 0, "1h")
	started := q.job(done.ID).StartedAt
	q.settle("nack?dead=true&reason=corrupt", dead)
	time.Sleep(time.Second)
	q.settle("extend", done)
	q.settle("nack", failed)
	time.Sleep(time.Second)
	q.settle("ack", done)
	time.Sleep(time.Second)
	q.wantState("canceled", "POST", canceled.ID+"/cancel?force=true")
	ready := q.enqueue("partition=2", "ready")

	got := q.job(done.ID)
	if got.Worker != "web-1" || got.Deliveries != 1 || !got.StartedAt.Equal(started) || got.RunTime().Round(time.Second) != 2*time.Second {
		q.Errorf("the job that started at %v is %+v", started, got.QueueEntry)
	}
	if got := q.job(dead.ID); got.Reason != "corrupt" || got.Deliveries != 1 {
		q.Errorf("the dead job without a letter is %+v", got.QueueEntry)
	}
	if got := q.job(canceled.ID); !got.WasInterrupted() || got.Worker != "web-1" {
		q.Errorf("the canceled job is %+v", got.QueueEntry)
	}
	q.wantList("state=recent", canceled.ID, done.ID, failed.ID, dead.ID)
	q.wantList("state=all", failed.ID, done.ID, dead.ID, canceled.ID, ready)
	q.want(400, "GET /v1/queues/$Q/jobs?state=recent&after="+done.ID, "")
	q.wantActivity("started=4 acked=1 failed=2 dead=1 wait=3 run=2")

	q.wantState("ready", "POST", done.ID+"/retry")
	if got := q.job(done.ID); got.Deliveries != 0 || !got.EndedAt.IsZero() {
		q.Errorf("the retried job is %+v", got.QueueEntry)
	}
}

func failuresCountOnce(q *queue) {
	q.create(`"retryDelay":"1h"`)
	q.settle("nack?count=false&delay=1h&reason=later", q.start(0, 0, "1h"))
	late := q.start(0, 0, "1s")
	time.Sleep(2 * time.Second)
	if f := q.job(late.ID).Failure; f == nil || f.Worker != "web-1" {
		q.Errorf("the failure of an expired lease is %+v", f)
	}
	q.settle("nack?location=&trace=", late)
	q.settle("nack", late)
	q.wantActivity("started=2 acked=0 failed=1 dead=0 wait=0 run=1")
}

func sendMail(user map[string]string) { user["sent"] = "mail" }

func exportUser(user map[string]string) { user["sent"] = "export" }

func panicsAreLocated(q *queue) {
	q.create(`"maxDeliveries":1`)
	q.produce("", "mail1", "mail2", "export1")
	c := q.client(q.api.Next())
	stop := q.work(c, client.WorkConfig{}, func(_ context.Context, j *client.Job) error {
		tasks := map[string]func(map[string]string){"mail": sendMail, "export": exportUser}
		tasks[string(j.Key)](nil)
		return nil
	})
	q.letters().take("", "mail1", "mail2", "export1")
	stop()

	merged, err := c.GroupDeadLetters(q.Context(), q.name)
	must(q, err)
	groups, err := c.GroupDeadLettersByLocation(q.Context(), q.name)
	must(q, err)
	if len(merged) != 1 || len(groups) != 2 || !strings.HasSuffix(groups[0].Location, " in queues.sendMail") {
		q.Fatalf("the groups are %+v, and by location %+v", merged, groups)
	}
	status, err := c.GetJob(q.Context(), q.name, q.name+":0:0")
	must(q, err)
	if status.Failure.Location != groups[0].Location || !strings.Contains(status.Failure.Trace, "panicsAreLocated") {
		q.Errorf("the dead job is %+v", status)
	}
	for location, want := range map[string]int64{"": 3, groups[0].Location: 2, topology.UnknownLocation: 0} {
		action := client.DeadLetterAction{Error: merged[0].Error, Location: location, DryRun: true}
		result, err := c.DiscardDeadLetters(q.Context(), q.name, action)
		must(q, err)
		if result.Matched != want {
			q.Errorf("the location %q selects %d letters, want %d", location, result.Matched, want)
		}
	}
	q.want(400, "POST /v1/queues/$Q/dead-letters/discard?error=x&location=+", "")
}

func failuresSurviveRestarts(q *queue) {
	q.create(`"retryDelay":"1h"`)
	retrying := q.start(0, 0, "1h")
	dead := q.start(0, 0, "1h")
	running := q.start(0, 0, "1h")
	nack := "nack?reason=boom&location=a.py:1%0A+in+f&trace=x" + url.QueryEscape(strings.Repeat("é", 1100))
	q.settle(nack, retrying)
	q.settle(nack+"&dead=true", dead)
	q.letters().take("", "job")
	started := q.job(running.ID).StartedAt

	restarted := time.Now()
	for i := range q.c.Size() {
		q.c.Kill(i)
		if i == 1 {
			q.c.AwaitReady()
			page := nodetest.Decode[topology.JobPage](q, q.want(200, "GET /v1/queues/$Q/jobs?state=recent", ""))
			if !page.Incomplete {
				q.Error("the recent jobs are complete without a broker")
			}
		}
		q.c.Start(i)
		q.c.AwaitReady()
		q.c.AwaitSettled()
	}

	want := topology.Failure{Worker: "web-1", Location: "a.py:1 in f", Trace: "x" + strings.Repeat("é", 1023)}
	listed := nodetest.Decode[topology.JobPage](q, q.want(200, "GET /v1/queues/$Q/jobs?state=dead", "")).Jobs[0]
	for _, got := range []topology.Job{q.job(retrying.ID), q.job(dead.ID), listed} {
		if got.Reason != "boom" || got.Deliveries != 1 || got.Failure == nil || *got.Failure != want {
			q.Errorf("the job is %+v, with the failure %+v", got.QueueEntry, got.Failure)
		}
	}
	if got := q.job(running.ID).StartedAt; got.IsZero() || !got.Equal(started) {
		q.Errorf("the running job started at %v, want %v", got, started)
	}
	activity := nodetest.Decode[topology.QueueActivity](q, q.want(200, "GET /v1/queues/$Q/activity", ""))
	if activity.CompleteSince.Before(restarted) {
		q.Errorf("the activity is complete since %v, before the restarts at %v", activity.CompleteSince, restarted)
	}
}
