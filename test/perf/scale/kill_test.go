//go:build cluster

package scale

import (
	"strconv"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// Acknowledged records survive the kill of all brokers when most segment files are closed.
func TestKillWithMoreLogsThanOpenFiles(t *testing.T) {
	const topics, records = 12, 5 // 144 logs for 64 open segments
	for _, flush := range []string{"always", "interval"} {
		t.Run(flush, func(t *testing.T) {
			t.Parallel()
			c := harness.StartCluster(t, harness.ClusterOptions{
				Env:     map[string]string{"SKEIN_FLUSH": flush},
				Prepare: func(_ int, o *harness.Options) { o.Wrapper = []string{"sh", "-c", `ulimit -n 512 && exec "$@"`, "sh"} },
			})
			for record := range records {
				concurrently(t, topics*partitions, func(i int) error {
					return produce(c.Broker(0), topicName(i%topics), i/topics, []byte(strconv.Itoa(record)))
				})
			}
			c.Kill(0, 1, 2)
			c.StartAll(t)
			c.WaitWhole(t, time.Minute)
			for topic := range topics {
				c.WaitAlike(t, topicName(topic))
				for p, read := range c.Broker(topic%c.Size()).ReadAll(t, topicName(topic), partitions) {
					values := map[string]bool{} // a retry may have stored a record twice
					for _, r := range read {
						values[string(r.Value)] = true
					}
					if len(values) != records {
						t.Errorf("%s/%d has %v, want %d values", topicName(topic), p, values, records)
					}
				}
			}
		})
	}
}
