//go:build integration

package queues

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestHungJobIsNotOK(t *testing.T) {
	start := func(t *testing.T) *nodetest.Cluster {
		return nodetest.StartCluster(t, 1, "--lag-refresh=1s", "--lag-stop-least=3s", "--lag-stop-most=10s")
	}
	nodetest.RunScenarios(t, start, map[string]nodetest.Scenario{
		"plain":    hungJob{ordering: "none", othersRun: true, want: "WARN"}.run,
		"latest":   hungJob{ordering: "latest", othersRun: true, hasSuccessor: true, want: "ERR"}.run,
		"key":      hungJob{ordering: "key", othersRun: true, hasSuccessor: true, want: "ERR"}.run,
		"one slot": hungJob{ordering: "none", hasSuccessor: true, want: "ERR"}.run,
	})
}

type hungJob struct {
	ordering     string
	othersRun    bool
	hasSuccessor bool
	want         string
}

func (h hungJob) run(t testing.TB, c *nodetest.Cluster) {
	q := newQueue(t, c, 1)
	q.create(fmt.Sprintf(`"lease":"1h","ordering":%q`, h.ordering))
	runOther := func() {
		q.produce("", "other")
		q.settle("ack", q.takeOne("other", 1))
	}
	runOther()
	q.produce("", "hung1")
	q.want(200, "POST /v1/queues/$Q/receive?topic=$Q&wait=30s", "", "Skein-Worker", "host:7")
	if h.hasSuccessor {
		q.produce("", "hung2")
	}

	wantAfter := func(seconds int, status, cause string) {
		for range seconds {
			if h.othersRun {
				runOther()
			}
			time.Sleep(time.Second)
		}
		got := nodetest.Decode[struct{ Status, Cause string }](t, q.want(200, "GET /v1/groups/$Q/lag", ""))
		if got.Status != status || !strings.Contains(got.Cause, cause) {
			t.Fatalf("the queue is %+v, want %s with %q", got, status, cause)
		}
	}
	wantAfter(7, "OK", "")
	wantAfter(7, h.want, q.expand("job $Q:0:1 has been running"))
	wantAfter(0, h.want, "at worker host:7")
}
