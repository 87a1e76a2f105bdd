//go:build integration

package retention

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// consumerGroup is a group of either protocol, on a topic of the same name.
type consumerGroup struct {
	name string
	// catchUp runs a consumer until it has committed the end of every partition.
	catchUp func()
}

func (c *cluster) nativeGroup(name string) consumerGroup {
	return consumerGroup{name, func() {
		api := c.api.At(c.URL(0))
		member := "?consumerId=" + name
		api.Want(200, "PUT /v1/consumer/register"+member+"&onNewGroup=startFromEarliest&group="+name+"&topic="+name, "")
		r := api.Do("POST /v1/consumer/poll"+member, "")
		for r.Status == 200 {
			ack := "&ack=" + r.Header.Get("Skein-Poll-Id")
			api.Want(204, "POST /v1/consumer/commit"+member+ack, "")
			r = api.Do("POST /v1/consumer/poll"+member, "")
		}
		api.Want(200, "POST /v1/consumer/goodbye"+member, "")
	}}
}

func (c *cluster) kafkaGroup(name string) consumerGroup {
	return consumerGroup{name, func() {
		admin := kadm.NewClient(c.Kafka())
		defer admin.Close()
		ends, err := admin.ListEndOffsets(c.t.Context(), name)
		if err == nil {
			err = admin.CommitAllOffsets(c.t.Context(), name, ends.Offsets())
		}
		if err != nil {
			c.t.Fatal(err)
		}
	}}
}

// startGroups creates a topic and a group for each protocol. The groups have no members afterwards.
func (c *cluster) startGroups(partitions int, config string) []consumerGroup {
	groups := []consumerGroup{c.nativeGroup("native"), c.kafkaGroup("kafka")}
	for _, g := range groups {
		c.ok("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":%d,"config":{%s}}`, g.name, partitions, config))
		g.catchUp()
	}
	return groups
}

func (c *cluster) groupLag(name string) lag.GroupStatus {
	c.t.Helper()
	return nodetest.Decode[lag.GroupStatus](c.t, c.ok("GET /v1/groups/"+name+"/lag", ""))
}

// exports reports whether some broker has the series of a group.
func (c *cluster) exports(metric, group string) bool {
	series := fmt.Sprintf("%s{cluster=\"skein\",group=%q}", metric, group)
	for _, b := range c.Running() {
		page := c.api.At("http://"+b.MetricsAddr).Want(200, "GET /metrics", "").Body
		if strings.Contains(page, series) {
			return true
		}
	}
	return false
}

func (c *cluster) wantLoss(group string, records int64) {
	c.t.Helper()
	g := c.groupLag(group)
	isNamed := g.Status >= lag.Warn && strings.Contains(g.Cause, "retention deleted")
	if g.Lost != records || !isNamed {
		c.t.Fatalf("want a loss of %d records, got %+v", records, g)
	}
	if !c.exports("skein_lag_group_last_loss_timestamp_seconds", group) {
		c.t.Fatalf("no broker exports the loss of %s", group)
	}
}

func TestStoppedGroupIsWarnedOfItsLoss(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		groups := c.startGroups(3, `"retentionMs":60000`)
		for _, g := range groups {
			for i := range 9 {
				c.ok(fmt.Sprintf("POST /v1/topic/%s/messages?partition=%d", g.name, i%3), "1")
			}
		}
		time.Sleep(50 * time.Second)
		for _, g := range groups {
			status := c.groupLag(g.name)
			if status.Lost != 0 || !strings.Contains(status.Cause, "will soon delete") {
				c.t.Errorf("before the loss: %+v", status)
			}
			if !c.exports("skein_lag_group_retention_used_ratio", g.name) {
				c.t.Errorf("no broker exports the retention that %s has used", g.name)
			}
		}

		time.Sleep(10*time.Second + passes)
		for _, g := range groups {
			c.wantLoss(g.name, 9)
			g.catchUp()
			c.wantLoss(g.name, 9)
		}
		c.restart(func() {})
		time.Sleep(passes)
		for _, g := range groups {
			c.wantLoss(g.name, 9)
		}
	})
}

// The consumers resume before any sample has seen their offsets below the log start.
func TestLossBetweenSamplesIsReported(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		for _, g := range c.startGroups(1, `"retentionBytes":1048576`) {
			for range 12 {
				c.produceLarge(g.name)
			}
			c.awaitDeletion(g.name, 8)
			time.Sleep(2 * time.Second) // the followers learn the start
			g.catchUp()
			c.wantLoss(g.name, int64(c.log(g.name).Start))
		}
	}, "--lag-refresh=10m")
}

func TestGroupLosesNothingThatExpiredBeforeItStarted(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		c.ok("POST /v1/topics", `{"name":"late","partitions":3,"config":{"retentionMs":2000}}`)
		for i := range 3 {
			c.ok(fmt.Sprintf("POST /v1/topic/late/messages?partition=%d", i), "1")
		}
		time.Sleep(passes)
		c.nativeGroup("late").catchUp()
		if g := c.groupLag("late"); g.Status != lag.OK || g.Lost != 0 {
			c.t.Errorf("a new group has the status %+v", g)
		}
	})
}

// commitAt sets the offset of a Kafka group on partition 0 of the topic of the same name.
func (c *cluster) commitAt(name string, offset int64) {
	c.t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset(name, 0, offset, -1)
	err := kadm.NewClient(c.Kafka()).CommitAllOffsets(c.t.Context(), name, offsets)
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) wantNoLoss(group string) {
	c.t.Helper()
	if g := c.groupLag(group); g.Status != lag.OK || !g.LostAt.IsZero() {
		c.t.Fatalf("want no loss, got %+v", g)
	}
}

// Many clients commit the offset after their last record, which is that of the transaction's marker.
func TestExpiredMarkerIsNoLoss(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		c.createTopic("orders", `"retentionMs":60000`)
		producer := c.Kafka(kgo.TransactionalID("p"))
		err := errors.Join(
			producer.BeginTransaction(),
			producer.ProduceSync(c.t.Context(), &kgo.Record{Topic: "orders"}).FirstErr(),
			producer.EndTransaction(c.t.Context(), kgo.TryCommit),
		)
		if err != nil {
			c.t.Fatal(err)
		}
		c.commitAt("orders", 1)
		c.awaitDeletion("orders", 2)
		time.Sleep(passes)
		c.wantNoLoss("orders")

		c.produce("orders")
		c.awaitDeletion("orders", 3)
		time.Sleep(passes)
		c.wantLoss("orders", 1)
	})
}

func TestRewindBelowTheStartIsNoLoss(t *testing.T) {
	integration.Simulation(t)
	run(t, 1, func(c *cluster) {
		c.createTopic("orders", `"retentionMs":2000`)
		c.produce("orders")
		c.commitAt("orders", 1)
		c.awaitDeletion("orders", 1)
		time.Sleep(passes)
		c.commitAt("orders", 0)
		time.Sleep(passes)
		c.commitAt("orders", 1)
		c.wantNoLoss("orders")
	})
}

func TestStoppedGroupKeepsItsLag(t *testing.T) {
	integration.Simulation(t)
	run(t, 1, func(c *cluster) {
		groups := c.startGroups(1, `"retentionMs":-1`)
		for _, g := range groups {
			c.produce(g.name)
		}
		c.restart(func() { time.Sleep(year) })
		time.Sleep(passes)
		for _, g := range groups {
			status := c.groupLag(g.name)
			if status.Status != lag.Err || status.Lag != 1 {
				c.t.Errorf("after a year: %+v", status)
			}
			if !c.exports("skein_lag_status", g.name) {
				c.t.Errorf("no broker exports the status of %s", g.name)
			}
		}
	})
}
