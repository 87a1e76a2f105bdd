//go:build integration

package retention

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/localdb"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const shortDefaultAge = "--retention-age=5s"

// reading is what a group got until it reached the end of its topic.
type reading struct {
	records, tombstones int
	skipped             []string
}

// join creates a group that has no member and has never committed.
func (c *cluster) join(group, topic string) {
	api := c.api.At(c.api.Next())
	api.Want(200, fmt.Sprintf("PUT /v1/consumer/register?consumerId=m&onNewGroup=startFromEarliest&group=%s&topic=%s", group, topic), "")
	time.Sleep(time.Second) // every leader stores its offsets
	api.Want(200, "POST /v1/consumer/goodbye?consumerId=m", "")
}

func (c *cluster) readAll(group, topic string) (got reading) {
	api := c.api.At(c.api.Next())
	member := "?consumerId=" + group
	api.Want(200, fmt.Sprintf("PUT /v1/consumer/register%s&onNewGroup=startFromEarliest&group=%s&topic=%s", member, group, topic), "")
	for empty := 0; empty < 2; {
		r := api.Do("POST /v1/consumer/poll"+member+"&wait=2s", "", "Accept", "application/vnd.skein.records+json")
		if skipped := r.Header.Get("Skein-Skipped"); skipped != "" {
			got.skipped = append(got.skipped, strings.Split(skipped, ",")...)
		}
		if r.Status != 200 {
			empty++
			continue
		}
		for _, run := range nodetest.Decode[[]struct{ Records []struct{ Value any } }](c.t, r) {
			got.records += len(run.Records)
		}
		got.tombstones += strings.Count(r.Body, `"value":null`)
		api.Want(204, "POST /v1/consumer/commit"+member+"&ack="+r.Header.Get("Skein-Poll-Id"), "")
	}
	api.Want(200, "POST /v1/consumer/goodbye"+member, "")
	return got
}

func (c *cluster) wantReading(group, topic string, records int, skipped ...string) {
	c.t.Helper()
	got := c.readAll(group, topic)
	if got.records != records || fmt.Sprint(got.skipped) != fmt.Sprint(skipped) {
		c.t.Errorf("group %s got %+v, want %d records and the skipped ranges %v", group, got, records, skipped)
	}
}

func (c *cluster) spread(topic string, partitions, records int) {
	for i := range records {
		c.ok(fmt.Sprintf("POST /v1/topic/%s/messages?partition=%d", topic, i%partitions), "1")
	}
}

func (c *cluster) starts(topic string) (sum topology.Offset) {
	for _, log := range nodetest.Decode[core.TopicInfo](c.t, c.ok("GET /v1/topics/"+topic, "")).Logs {
		sum += log.Start
	}
	return sum
}

func TestDefaultAgeKeepsWhatAGroupHasNotRead(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		topics := []string{"committed", "never", "grown", "deleted", "kafka"}
		for _, topic := range topics {
			c.ok("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":4}`, topic))
		}
		c.spread("committed", 4, 4)
		c.wantReading("committed", "committed", 4)
		for _, topic := range []string{"never", "grown", "deleted"} {
			c.join(topic, topic)
		}
		c.kafkaGroup("kafka").catchUp()
		c.ok("PATCH /v1/topics/grown", `{"partitions":10}`)
		for _, topic := range []string{"committed", "never", "deleted", "kafka"} {
			c.spread(topic, 4, 20)
		}
		c.spread("grown", 10, 20)

		time.Sleep(passes)
		c.restart(func() {})
		if c.Size() > 1 {
			c.Kill(0)
		}
		time.Sleep(passes)
		for topic, want := range map[string]topology.Offset{"committed": 4, "never": 0, "grown": 0, "deleted": 0, "kafka": 20} {
			if got := c.starts(topic); got != want {
				c.t.Errorf("retention has deleted %d records of %s, want %d", got, topic, want)
			}
		}
		if g := c.groupLag("never"); g.Lost != 0 || g.RetentionUsed != 0 {
			c.t.Errorf("a group that loses nothing has the status %+v", g)
		}

		c.ok("DELETE /v1/groups/deleted", "")
		for _, topic := range topics[:3] {
			c.wantReading(topic, topic, 20)
		}
		for _, topic := range topics {
			c.await("retention in "+topic, func() bool { return c.starts(topic) >= 20 })
		}
	}, shortDefaultAge)
}

func TestOwnLimitsDeleteUnreadRecords(t *testing.T) {
	integration.Simulation(t)
	run(t, 1, func(c *cluster) {
		c.ok("POST /v1/topics", `{"name":"aged","partitions":2,"config":{"retentionMs":5000}}`)
		c.createTopic("sized", `"retentionBytes":1048576`)
		c.join("aged", "aged")
		c.join("sized", "sized")
		c.spread("aged", 2, 4)
		for range 12 {
			c.produceLarge("sized")
		}
		time.Sleep(2 * passes)
		c.wantReading("aged", "aged", 0, "aged/0:0-2", "aged/1:0-2")
		c.wantReading("sized", "sized", 4, "sized/0:0-8") // the age takes none of the rest
	}, shortDefaultAge)
}

func TestHoldsGiveWayOnlyAsFarAsNeeded(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		const records = 160 // 40 MiB
		c.createTopic("large", `"segmentBytes":1048576`)
		c.createTopic("small", "")
		c.createQueue("jobs", "")
		for _, topic := range []string{"large", "small"} {
			c.join(topic, topic)
		}
		for range records {
			c.produceLarge("large")
		}
		c.spread("small", 1, 20)
		c.produce("jobs")
		c.wantNoDeletion("large")

		// Only one disk is low. In a cluster, it is a follower's.
		low := (int(*c.log("large").Leader) + 1) % c.Size()
		c.Machine(low).SetFreeSpace(60 << 20)
		time.Sleep(2 * passes)
		lost := int(c.log("large").Start)
		if lost == 0 || lost > records*2/3 {
			c.t.Fatalf("%d of %d records gave way", lost, records)
		}
		c.wantLoss("large", int64(lost))

		c.Machine(low).SetFreeSpace(1 << 30)
		c.restart(func() {})
		time.Sleep(2 * passes)
		c.wantReading("large", "large", records-lost, fmt.Sprintf("large/0:0-%d", lost))
		c.wantReading("small", "small", 20)
		c.ack("jobs")
	}, shortDefaultAge)
}

func TestTieredTopicKeepsUnreadRecordsInTheArchive(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		c := runWithStore(t, 1, storetest.NewMemory(), "--retention-age=1m")
		c.createTopic("tiered", `"remoteStorage":true`)
		c.join("away", "tiered")
		c.spread("tiered", 1, 20)
		time.Sleep(time.Minute)
		c.await("the eviction", func() bool { return c.log("tiered").Bytes == 0 })
		c.setFreeSpace(0, 20<<20)
		c.wantNoDeletion("tiered")
		c.wantReading("away", "tiered", 20)
		c.awaitDeletion("tiered", 20)
	})
}

// skipTime lets time pass while the brokers are down, which costs nothing. They must forget their clock
// readings, or they would take the stop for a step of the clock.
func (c *cluster) skipTime(d time.Duration) {
	c.restart(func() {
		for i := range c.Size() {
			dir := c.DataDir(i)
			db, err := localdb.Open(localdb.Config{Dir: filepath.Join(dir, "db"), Ordinal: topology.Ordinal(i), Witness: filepath.Join(dir, "data", "db.witness")})
			if err != nil {
				c.t.Fatal(err)
			}
			forget := func(_ func(key, value []byte), del func(key []byte)) { del([]byte("w/timelines")) }
			if err := errors.Join(db.Update(true, forget), db.Close()); err != nil {
				c.t.Fatal(err)
			}
		}
		time.Sleep(d)
	})
}

// eraseCustomers lets a group read ten keys, and then deletes five of them while it is away.
func (c *cluster) eraseCustomers(topic, config string) {
	write := func(key int, value string) {
		record := fmt.Sprintf(`{"key":"customer-%d","value":%s}`, key, value)
		c.ok("POST /v1/topic/"+topic+"/messages", record, "Content-Type", "application/vnd.skein.records+json")
	}
	c.createTopic(topic, `"cleanupPolicy":"compact","segmentMs":1000`+config)
	for key := range 10 {
		write(key, "1")
	}
	c.wantReading(topic, topic, 10)
	for key := range 5 {
		write(key, "null")
	}
	write(10, "1") // the last record of a log always stays
}

func TestGroupGetsItsTombstonesOrIsTold(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		c.eraseCustomers("default", "")
		c.eraseCustomers("own", `,"deleteRetentionMs":1000`)
		c.eraseCustomers("low", "")
		for range 2 { // the tombstones begin to age when the horizon has passed the first records
			time.Sleep(passes)
			c.skipTime(25 * time.Hour)
		}
		time.Sleep(passes)

		c.wantReading("own", "own", 1, "own/0:10-16")
		time.Sleep(passes)
		c.wantLoss("own", 5)
		c.wantReading("new", "own", 6)
		if got := c.readAll("default", "default"); got.tombstones != 5 || len(got.skipped) > 0 {
			c.t.Errorf("the group got %+v, want 5 tombstones", got)
		}
		time.Sleep(passes)
		c.wantReading("later", "default", 6)

		c.setFreeSpace(0, 9<<20)
		time.Sleep(passes)
		c.setFreeSpace(0, 1<<30)
		c.wantReading("low", "low", 1, "low/0:10-16")
	})
}
