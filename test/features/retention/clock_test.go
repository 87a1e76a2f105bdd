//go:build integration

package retention

import (
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
)

const year = 365 * 24 * time.Hour

func (c *cluster) setClocks(ahead time.Duration) {
	for i := range c.Size() {
		c.Machine(i).SetClock(ahead)
	}
}

// Each fault calls write once. The records must stay for their real retention, and no longer.
func TestWrongClockDeletesNothingEarly(t *testing.T) {
	integration.Simulation(t)
	faults := []struct {
		name  string
		size  int
		apply func(c *cluster, write func())
	}{
		{"step ahead", 1, func(c *cluster, write func()) {
			write()
			c.setClocks(year)
		}},
		{"restart ahead", 1, func(c *cluster, write func()) {
			write()
			c.restart(func() { time.Sleep(year) })
		}},
		{"all restart ahead", 3, func(c *cluster, write func()) {
			write()
			c.restart(func() { time.Sleep(year) })
		}},
		{"behind, then corrected", 1, func(c *cluster, write func()) {
			c.setClocks(-year)
			write()
			c.restart(func() { c.setClocks(0) })
		}},
		{"former leader behind", 3, func(c *cluster, write func()) {
			leader := int(*c.log("events").Leader)
			c.Machine(leader).SetClock(-year)
			time.Sleep(10 * time.Second)
			write()
			c.Stop(leader)
		}},
		{"new broker ahead", 3, func(c *cluster, write func()) {
			write()
			leader := int(*c.log("events").Leader)
			c.Machine(leader).SetClock(year)
			c.ReplaceDisk(leader)
			c.AwaitSettled()
		}},
	}
	for _, fault := range faults {
		t.Run(fault.name, func(t *testing.T) {
			run(t, fault.size, func(c *cluster) {
				c.createTopic("events", `"retentionMs":70000`)
				c.createTopic("state", `"cleanupPolicy":"compact","segmentMs":1000,"minCompactionLagMs":3600000`)
				fault.apply(c, func() {
					c.produce("events")
					c.ok("POST /v1/topic/state/messages?partitionKey=k", `"older"`)
					c.ok("POST /v1/topic/state/messages?partitionKey=k", `"newer"`)
					time.Sleep(2 * time.Second)
				})
				c.wantNoDeletion("events")
				c.awaitDeletion("events", 1)
				state := c.ok("GET /v1/topic/state/partitions/0/records?offset=0", "").Body
				if !strings.Contains(state, "older") {
					c.t.Errorf("compaction has not waited for its lag: %s", state)
				}
			})
		})
	}
}

func TestWrongClockKeepsTieredRecords(t *testing.T) {
	integration.Simulation(t)
	run(t, 1, func(c *cluster) {
		c.createTopic("events", `"retentionMs":80000,"remoteStorage":true,"localRetentionMs":1000`)
		c.produce("events")
		c.await("the eviction", func() bool { return c.log("events").Bytes == 0 })
		c.restart(func() { time.Sleep(year) })
		c.wantNoDeletion("events")
		c.awaitDeletion("events", 1)
	}, "--archive-url=file://"+t.TempDir())
}
