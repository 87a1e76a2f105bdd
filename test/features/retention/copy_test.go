//go:build integration

package retention

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// slowRepair keeps a copy unfinished for longer than any test.
const slowRepair = "--repair-rate=1KiB"

func (c *cluster) fill(topic string, records int) {
	c.t.Helper()
	for range records {
		if status := c.produceLarge(topic); status != 200 {
			c.t.Fatalf("produce to %s: status %d", topic, status)
		}
	}
}

// logAt describes one broker's copy of a topic's only partition.
func (c *cluster) logAt(broker int, topic string) core.PartitionInfo {
	r := c.api.At(c.URL(broker)).Want(200, "GET /v1/topics/"+topic, "")
	return nodetest.Decode[core.TopicInfo](c.t, r).Logs[0]
}

// storedAt returns the bytes of a topic on one broker's disk. A description may have the leader's.
func (c *cluster) storedAt(broker int, topic string) (bytes int64) {
	r := c.api.At(c.URL(broker)).Want(200, fmt.Sprintf("GET /v1/brokers/%d/logs", broker), "")
	id := nodetest.Decode[core.TopicInfo](c.t, c.ok("GET /v1/topics/"+topic, "")).ID
	for _, h := range nodetest.Decode[topology.Holdings](c.t, r).Logs {
		if h.Log.Topic == id {
			bytes += h.Bytes
		}
	}
	return bytes
}

// awaitLeader waits until all running brokers agree on whether a broker leads a topic.
func (c *cluster) awaitLeader(topic string, broker int, leads bool) {
	c.t.Helper()
	other := (broker + 1) % c.Size()
	c.await("a change of leader", func() bool {
		leader := c.logAt(other, topic).Leader
		return leader != nil && leads == (int(*leader) == broker)
	})
}

// whileDown kills the leader of a topic, calls write, and returns once that broker leads again.
func (c *cluster) whileDown(topic string, write func()) (leader int) {
	leader = int(*c.log(topic).Leader)
	time.Sleep(time.Second)
	c.Kill(leader)
	c.Stop(leader)
	c.awaitLeader(topic, leader, false)
	write()
	c.Start(leader)
	c.AwaitReady()
	c.awaitLeader(topic, leader, true)
	return leader
}

func (c *cluster) wantStart(topic string, want topology.Offset) {
	c.t.Helper()
	for i := range c.Size() {
		if start := c.logAt(i, topic).Start; start != want {
			c.t.Errorf("%s starts at %d on broker %d, want %d", topic, start, i, want)
		}
	}
}

func (c *cluster) wantUnfinishedCopy(leader int, topic string, records int64) {
	c.t.Helper()
	if stored := c.storedAt(leader, topic); stored >= records*largeBytes {
		c.t.Fatalf("the leader has %d bytes, so the test proves nothing", stored)
	}
}

// The leader's copy has one old record, and then ends in a gap because it has truncated a write.
func TestP21UnseenRecordsDoNotExpire(t *testing.T) {
	integration.Simulation(t)
	run(t, 3, func(c *cluster) {
		const retention = 150 * time.Second
		c.createTopic("events", `"retentionMs":150000`)
		c.ok("POST /v1/topics", `{"name":"other","partitions":3}`)
		c.produce("events")
		first := time.Now()
		leader := c.whileDown("events", func() {
			time.Sleep(retention / 3)
			c.fill("events", 30)
			for partition := range 3 { // these occupy repair, which would otherwise begin with the end of events
				value := make([]byte, 900<<10)
				rand.Read(value)
				c.ok(fmt.Sprint("POST /v1/topic/other/messages?partition=", partition), string(value), "Content-Type", "application/octet-stream")
			}
		})
		c.Isolate(leader)
		_, _ = c.api.At(c.URL(leader)).Try("POST /v1/topic/events/messages", `"never acknowledged"`)
		c.awaitLeader("events", leader, false)
		c.Network.Heal()
		c.awaitLeader("events", leader, true)

		time.Sleep(time.Until(first.Add(retention + passes)))
		c.wantStart("events", 1)
		c.wantUnfinishedCopy(leader, "events", 30)
		time.Sleep(retention / 2)
		c.wantStart("events", c.log("events").End)
	}, slowRepair)
}

func TestP21LimitsApplyWhileTheLeaderCopies(t *testing.T) {
	integration.Simulation(t)
	const records, kept = 40, 12
	const limit = `"retentionBytes":3000000` // more than 11 records
	gaps := map[string]func(c *cluster) (leader int){
		"whole log": func(c *cluster) int {
			c.fill("events", records)
			return c.replaceLeader("events")
		},
		"start": func(c *cluster) int {
			c.fill("events", records-2)
			leader := c.replaceLeader("events")
			c.fill("events", 2)
			return leader
		},
		"middle": func(c *cluster) int {
			c.fill("events", 2)
			leader := c.whileDown("events", func() { c.fill("events", records-4) })
			c.fill("events", 2)
			return leader
		},
		"end": func(c *cluster) int {
			c.fill("events", 2)
			return c.whileDown("events", func() { c.fill("events", records-2) })
		},
	}
	for name, writeWithGap := range gaps {
		t.Run(name, func(t *testing.T) {
			run(t, 3, func(c *cluster) {
				c.createTopic("events", `"retentionMs":3600000`)
				leader := writeWithGap(c)
				time.Sleep(time.Second) // the preview omits a write that the leader has not stored itself
				preview := nodetest.Decode[core.TopicInfo](c.t, c.ok("PATCH /v1/topics/events", `{"dryRun":true,"config":{`+limit+`}}`))
				if preview.RecordsToDelete == nil {
					c.t.Error("the preview has no count")
				} else if n := *preview.RecordsToDelete; n != records-kept {
					c.t.Errorf("the preview counts %d records, want %d", n, records-kept)
				}
				c.configure("events", limit)
				time.Sleep(passes)
				c.wantStart("events", records-kept)
				c.wantUnfinishedCopy(leader, "events", kept)

				c.configure("events", `"retentionMs":1000`)
				time.Sleep(passes)
				c.wantStart("events", records)
				c.produce("events")
			}, slowRepair)
		})
	}
}

func (c *cluster) replaceLeader(topic string) (leader int) {
	leader = int(*c.log(topic).Leader)
	c.ReplaceDisk(leader)
	c.awaitLeader(topic, leader, false)
	c.AwaitReady()
	c.awaitLeader(topic, leader, true)
	return leader
}

func TestP21FollowersAreEvictedWhileTheLeaderCopies(t *testing.T) {
	integration.Simulation(t)
	run(t, 3, func(c *cluster) {
		c.createTopic("events", `"remoteStorage":true,"localRetentionBytes":100000000`)
		c.fill("events", 40)
		leader := c.replaceLeader("events")
		c.configure("events", `"localRetentionBytes":3000000`)
		follower := (leader + 1) % c.Size()
		c.await("the eviction", func() bool { return c.storedAt(follower, "events") < 16*largeBytes })
		c.wantUnfinishedCopy(leader, "events", 12)
		c.wantStart("events", 0)
	}, slowRepair, "--archive-url=file://"+t.TempDir())
}

// An operator raises the retention while a leader is cut off, just before its records would expire.
func TestP21IsolatedLeaderAppliesNoOutdatedLimit(t *testing.T) {
	integration.Simulation(t)
	run(t, 3, func(c *cluster) {
		c.createTopic("events", `"retentionMs":30000`)
		c.produce("events")
		leader := int(*c.log("events").Leader)
		c.Isolate(leader)
		c.awaitLeader("events", leader, false)
		other := c.api.At(c.URL((leader + 1) % c.Size()))
		other.Want(200, "PATCH /v1/topics/events", `{"config":{"retentionMs":3600000}}`)
		time.Sleep(time.Minute)
		c.Network.Heal()
		c.AwaitSettled()
		time.Sleep(passes)
		c.wantStart("events", 0)
	})
}

func TestP21IsolatedLeaderCompactsByNoOutdatedPolicy(t *testing.T) {
	integration.Simulation(t)
	run(t, 3, func(c *cluster) {
		c.createTopic("state", `"cleanupPolicy":"compact","segmentMs":1000,"minCompactionLagMs":30000`)
		c.ok("POST /v1/topic/state/messages?partitionKey=k", `"older"`)
		c.ok("POST /v1/topic/state/messages?partitionKey=k", `"newer"`)
		leader := int(*c.log("state").Leader)
		c.Isolate(leader)
		c.awaitLeader("state", leader, false)
		other := c.api.At(c.URL((leader + 1) % c.Size()))
		other.Want(200, "PATCH /v1/topics/state", `{"config":{"minCompactionLagMs":3600000}}`)
		time.Sleep(90 * time.Second)
		c.Network.Heal()
		c.AwaitSettled()
		time.Sleep(passes)
		records := c.api.At(c.URL(leader)).Want(200, "GET /v1/topic/state/partitions/0/records?offset=0", "").Body
		if !strings.Contains(records, "older") {
			c.t.Errorf("compaction has not waited for the new lag: %s", records)
		}
	})
}

// The first logical start follows what retention was allowed to delete, not what it asked for (A3).
func TestTieringKeepsUnsettledJobs(t *testing.T) {
	integration.Simulation(t)
	run(t, 1, func(c *cluster) {
		c.createQueue("jobs", keepsJobs)
		c.produce("jobs")
		c.wantNoDeletion("jobs")
		c.configure("jobs", `"remoteStorage":true,"localRetentionMs":1000`)
		c.wantNoDeletion("jobs")
		c.ack("jobs")
	}, "--archive-url=file://"+t.TempDir())
}
