//go:build kafka

package kafkaclients

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// TestShareConsumerThroughOneAddress drains a queue with confluent-kafka through a kill and a scale-up.
// The queue's key order and backoff were set over HTTP.
func TestShareConsumerThroughOneAddress(t *testing.T) {
	t.Parallel()
	const keys, perRound, backoffMS, timeout = 8, 4, 1500, 2 * time.Minute
	harness.Need(t, "python3")
	c := harness.StartOneAddress(t, harness.ClusterOptions{Most: 4})
	b := c.Broker(0)
	b.CreateTopic(t, "jobs", 6, "")
	b.Must(t, http.StatusCreated, "PUT", harness.AdminPort, "/v1/queues/work",
		fmt.Sprintf(`{"topics":["jobs"],"ordering":"key","lease":"5s","maxDeliveries":0,"retryDelay":"%dms"}`, backoffMS))
	worker := harness.StartProcess(t, "share.py", timeout, command(t, 5*timeout, python(t, "testdata/share.py", c.Bootstrap[0], "jobs", "work")...))

	sent := 0
	produce := func() {
		for end := sent + perRound; sent < end; sent++ {
			for key := range keys {
				b.MustProduce(t, "jobs", fmt.Sprint(key), fmt.Sprint(sent))
			}
		}
	}
	drain := func(stage string) {
		worker.Await("it has accepted every record "+stage, func() bool {
			var next, releasedAt [keys]int
			for line := range strings.Lines(worker.Output()) {
				var key, n, at int
				var verdict string
				switch _, err := fmt.Sscanf(line, "%d %d %s %d\n", &key, &n, &verdict, &at); {
				case err != nil || !strings.HasSuffix(line, "\n"): // a log message, or an incomplete line
				case n != next[key] && n != next[key]-1: // only the latest can lack its acknowledgement
					t.Fatalf("%s: key %d continues with record %d, want %d", stage, key, n, next[key])
				case verdict == "RELEASE":
					releasedAt[key] = at
				case n == 1 && at < releasedAt[key]+backoffMS:
					t.Fatalf("key %d was redelivered after %d ms", key, at-releasedAt[key])
				default:
					next[key] = n + 1
				}
			}
			for _, n := range next {
				if n < sent {
					return false
				}
			}
			return true
		})
	}
	produce()
	drain("at the start")
	produce()
	c.Kill(1)
	drain("after a kill")
	c.Start(t, 1)
	c.WaitWhole(t, timeout)
	produce()
	c.Resize(t, 4, timeout)
	produce()
	drain("after scaling")
}

// TestShareConsumerWithAnUnevenBacklog has one member, which asks three brokers in turn although only one
// has records. Waiting for the default 500 ms at each of the others would cost a second per record.
func TestShareConsumerWithAnUnevenBacklog(t *testing.T) {
	t.Parallel()
	const records, timeout = 60, 2 * time.Minute
	harness.Need(t, "python3")
	c := harness.StartKafka(t, harness.ClusterOptions{})
	b := c.Broker(0)
	b.CreateTopic(t, "jobs", 3, "")
	b.Must(t, http.StatusCreated, "PUT", harness.AdminPort, "/v1/queues/work", `{"topics":["jobs"],"ordering":"key"}`)
	for range records {
		b.MustProduce(t, "jobs", "0", "0") // with key order, each takes a fetch
	}
	worker := harness.StartProcess(t, "share.py", timeout, command(t, timeout, python(t, "testdata/share.py", c.Bootstrap[0], "jobs", "work")...))
	accepted := func() int { return strings.Count(worker.Output(), "ACCEPT") }
	worker.Await("it has accepted a record", func() bool { return accepted() > 0 })
	began := time.Now()
	worker.Await("it has accepted every record", func() bool { return accepted() >= records })
	if elapsed := time.Since(began); elapsed > records*time.Second/2 {
		t.Errorf("%d records took %v", records, elapsed)
	}
}
