//go:build kafka

package kafkajvm

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

// TestShareGroup drains a queue with key order through a kill and a scale-up, and then administers it.
func TestShareGroup(t *testing.T) {
	const keys, perRound, delay = 12, 10, 3 * time.Second
	c := startCluster(t, harness.ClusterOptions{Most: 4})
	c.live().CreateTopic(t, "jobs", 6, "")
	c.live().Must(t, http.StatusCreated, "PUT", harness.AdminPort, "/v1/queues/work", `{"topics":["jobs"],"ordering":"key","lease":"5s","maxDeliveries":0}`)
	worker := c.java(allJars, toolsPackage+"consumer.ConsoleShareConsumer", "--bootstrap-server", c.bootstrap, "--group", "work", "--topic", "jobs")
	producer, sent := c.client(kgo.DefaultProduceTopic("jobs")), 0
	produce := func() {
		var records []*kgo.Record
		for end := sent + perRound; sent < end; sent++ {
			for key := range keys {
				records = append(records, &kgo.Record{Key: fmt.Append(nil, key), Value: fmt.Appendf(nil, "job %d %d", key, sent)})
			}
		}
		must(t, producer.ProduceSync(t.Context(), records...).FirstErr())
	}
	var next [keys]int
	drain := func(stage string) {
		worker.Await("it has every record "+stage, func() bool {
			for line := range strings.Lines(worker.newLines()) {
				var key, n int
				if _, err := fmt.Sscanf(line, "job %d %d", &key, &n); err != nil {
					continue
				} else if n != next[key] && n != next[key]-1 { // only the latest can lack its acknowledgement
					t.Fatalf("%s: key %d continues with record %d, want %d", stage, key, n, next[key])
				}
				next[key] = n + 1
			}
			done := 0
			for _, n := range next {
				done += n
			}
			return done == keys*sent
		})
	}
	produce()
	drain("at the start")

	start := time.Now()
	must(t, producer.ProduceSync(t.Context(), &kgo.Record{Value: []byte("delayed"), Headers: []kgo.RecordHeader{{Key: "skein-delay", Value: []byte(delay.String())}}}).FirstErr())
	if worker.awaitOutput("delayed"); time.Since(start) < delay {
		t.Errorf("the delayed record came after %v", time.Since(start))
	}

	victim := c.coordinator("work")
	produce()
	c.Kill(victim)
	produce()
	drain("after a kill")
	c.Start(t, victim)
	c.WaitWhole(t, timeout)
	produce()
	c.Resize(t, 4, timeout)
	produce()
	drain("after scaling")

	l, groups := launcher{c.java(allJars, "Launcher")}, c.tool("consumer.group.ShareGroupCommand")
	worker.Await("it has acknowledged everything, and is a member", func() bool {
		var q struct{ Backlog int }
		c.live().MustJSON(t, &q, "GET", harness.AdminPort, "/v1/queues/work", "")
		return q.Backlog == 0 && strings.Contains(l.run(groups+"--list --state", 0), "Stable")
	})
	l.run(groups+"--describe --group work", 0, `^work +jobs +5 +\d+ +0\s*$`)
	l.run(groups+"--describe --group work --members", 0, `console-share-consumer +6 +jobs:0,1,2,3,4,5`)
	l.run(c.tool("ConfigCommand")+"--describe --group work", 0, "share.record.lock.duration.ms=5000")
	worker.stop()
	l.run(groups+"--describe --group work --state", 0, "Empty +0")
	l.run(groups+"--reset-offsets --group work --topic jobs --to-earliest --execute", 0, `^work +jobs +5 +0`)
	l.run(groups+"--describe --group work", 0, `^work +jobs +\d +0 +[1-9]`)
	l.run(groups+"--delete-offsets --group work --topic jobs", 0, "^jobs +Successful")
	l.run(groups+"--delete --group work", 0, "was successful")
	l.run(groups+"--list", 0, noOutput)
}
