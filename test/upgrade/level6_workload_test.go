//go:build cluster

package upgrade

import (
	"fmt"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// level6Load adds one tenant's jobs to a queue with maxPerKey at every restart. It cancels one,
// postpones one and leaves one ready, so that each release continues the other's lanes and marks.
// A schedule lives through all restarts.
type level6Load struct {
	c     *harness.Cluster
	steps int
}

const (
	cappedQueue = "/v1/queues/capped"
	jobsPerStep = 3
)

func startLevel6Load(t *testing.T, c *harness.Cluster) *level6Load {
	b := c.Broker(0)
	b.CreateTopic(t, "exports", 1, `{"retainUnsettled":true,"retentionMs":-1}`)
	b.Must(t, 201, "PUT", port, cappedQueue, `{"topics":["exports"],"maxPerKey":2}`)
	b.Must(t, 201, "PUT", port, "/v1/schedules/yearly", `{"topic":"exports","value":1,"cron":"@yearly","paused":true}`)
	l := &level6Load{c: c}
	l.step(t, b)
	return l
}

func exportPath(step, job int) string {
	return fmt.Sprint(cappedQueue, "/jobs/exports:0:", step*jobsPerStep+job)
}

func (l *level6Load) step(t *testing.T, b *harness.Broker) {
	t.Helper()
	for job := range jobsPerStep {
		post(t, b, "/v1/topic/exports/messages?partitionKey=tenant", `"export"`, "Idempotency-Key", fmt.Sprint(l.steps, "-", job))
	}
	post(t, b, exportPath(l.steps, 0)+"/cancel", "")
	post(t, b, exportPath(l.steps, 1)+"/retry?delay=24h", "")
	l.steps++
}

func (l *level6Load) finish(t *testing.T) {
	b := l.c.Broker(0)
	for range l.steps {
		job := leaseJob(t, b, cappedQueue, "exports")
		post(t, b, cappedQueue+"/ack?receipt="+job.Receipt, "")
	}
	for step := range l.steps {
		for job, state := range []string{"canceled", "waiting", "acked"} {
			awaitBody(t, b, exportPath(step, job), `"state":"`+state+`"`)
		}
	}
	awaitBody(t, b, "/v1/schedules/yearly", `"paused":true`)
}

// awaitBody is wantBody for a cluster whose leaders may be changing. The first result counts.
func awaitBody(t *testing.T, b *harness.Broker, path, want string) {
	t.Helper()
	harness.Eventually(t, settle, "a response from "+path, func() bool {
		r, err := b.Do("GET", port, path, nil)
		if err != nil || r.Status >= 500 {
			return false
		}
		if !strings.Contains(r.Body, want) {
			t.Errorf("%s lacks %s: %s", path, want, r.Body)
		}
		return true
	})
}
