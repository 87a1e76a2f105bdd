//go:build kafka

package kafkajvm

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// TestShareMembersKeepTheirLeases runs jobs that take 40% of the lease, with as many members as brokers. A
// member that fetched from all brokers would buffer three jobs, and lose the lease of the last.
func TestShareMembersKeepTheirLeases(t *testing.T) {
	const members, perPartition = 3, 4
	c := startCluster(t, harness.ClusterOptions{})
	b := c.live()
	b.CreateTopic(t, "jobs", members, "")
	b.Must(t, http.StatusCreated, "PUT", harness.AdminPort, "/v1/queues/work", `{"topics":["jobs"],"lease":"10s"}`)
	workers := c.java(clientJars, "ShareWorkers", c.properties("group.id=work", "max.poll.records=1"), "jobs", fmt.Sprint(members), "4000")
	admin := kadm.NewClient(c.client())
	workers.Await("each member has one partition", func() bool {
		groups, err := admin.DescribeShareGroups(t.Context(), "work")
		assigned := 0
		for _, m := range groups["work"].Members {
			assigned += len(m.Assignment["jobs"])
		}
		return err == nil && len(groups["work"].Members) == members && assigned == members
	})
	produced := 0
	countRuns := func(jobsPerPartition int) int {
		for p := range members {
			path := fmt.Sprint("/v1/topic/jobs/messages?split=lines&partition=", p)
			b.Must(t, http.StatusOK, "POST", harness.AdminPort, path, strings.Repeat("{}\n", jobsPerPartition), "Content-Type", "text/plain")
			produced += jobsPerPartition
		}
		workers.Await("every job is acknowledged", func() bool {
			var q struct{ Acked int }
			b.MustJSON(t, &q, "GET", harness.AdminPort, "/v1/queues/work", "")
			return q.Acked == produced
		})
		return strings.Count(workers.newLines(), "running job ")
	}
	countRuns(1) // the fetches of earlier assignments may still be waiting
	if runs := countRuns(perPartition); runs != members*perPartition {
		t.Errorf("%d jobs ran %d times:\n%s", members*perPartition, runs, workers.Output())
	}
}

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
