//go:build ecosystem

package ecosystem

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// Spring Kafka's share consumers drain a queue with key order, and release and renew records on the way.
func TestSpringShareConsumers(t *testing.T) {
	const keys, perRound = 8, 4
	lib := jars(t, "spring")
	classes := harness.Install(t, fmt.Sprintf("javac -Werror -proc:none -cp '%s' SpringWorker.java", lib), "testdata/SpringWorker.java")
	c := startCluster(t)
	c.createTopics("jobs")
	c.live().Must(t, http.StatusCreated, "PUT", harness.AdminPort, "/v1/queues/work", `{"topics":["jobs"],"ordering":"key","lease":"10s","maxDeliveries":0}`)
	worker := java(t, "Spring Kafka", lib+":"+classes, "SpringWorker", c.bootstrap, "jobs", "work")

	sent := 0
	for _, event := range []func(){func() {}, func() { c.Kill(1) }, func() { c.Start(t, 1); c.WaitWhole(t, timeout); c.Resize(t, 4, timeout) }} {
		for end := sent + perRound; sent < end; sent++ {
			for key := range keys {
				c.live().MustProduce(t, "jobs", fmt.Sprint(key), fmt.Sprint(sent))
			}
		}
		event()
		worker.Await("the queue is drained", func() bool {
			resp, err := c.live().Do("GET", harness.AdminPort, "/v1/queues/work", nil)
			return err == nil && strings.Contains(resp.Body, fmt.Sprintf(`"acked":%d,`, keys*sent))
		})
	}

	var next [keys]int
	for line := range strings.Lines(worker.Output()) {
		var key, n int
		if _, err := fmt.Sscanf(line, "accept %d %d", &key, &n); err != nil {
			continue
		} else if n != next[key] && n != next[key]-1 { // only the latest can lack its acknowledgement
			t.Fatalf("key %d continues with record %d, want %d", key, n, next[key])
		}
		next[key] = n + 1
	}
	for key, n := range next {
		if n != sent {
			t.Errorf("key %d: accepted %d of %d records", key, n, sent)
		}
	}
}
