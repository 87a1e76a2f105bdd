//go:build integration

package truth

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// A list waits for the missing ranges until its time is up. That can happen in the middle of an
// attempt, which must not cost the queues that earlier attempts have read.
func TestPartialListKeepsTheReadableQueues(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 6)
		api := c.API(t).At(c.URL(4))
		api.Want(http.StatusCreated, "POST /v1/topics", `{"name":"jobs"}`)
		for i := range 20 {
			api.Want(http.StatusCreated, fmt.Sprint("PUT /v1/queues/queue-", i), `{"from":"earliest","topics":["jobs"]}`)
		}
		countListed := func() int { return strings.Count(api.Want(http.StatusOK, "GET /v1/groups", "").Body, `"name":"queue-`) }

		c.Kill(0) // these two are neighbors on the ring, so two ranges lose their quorum
		c.Kill(3)
		time.Sleep(10 * time.Second)
		readable := countListed()
		if readable == 0 {
			t.Fatal("no queue is listed")
		}
		for _, latency := range []time.Duration{40, 50, 60, 70} {
			c.Slow(4, latency*time.Millisecond)
			listed := countListed()
			if listed != readable {
				t.Errorf("at a latency of %d ms: %d queues are listed, want %d", latency, listed, readable)
			}
		}
	})
}
