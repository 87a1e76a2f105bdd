//go:build integration

package retention

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// writeToEach writes one record to each of the partitions [from, to).
func (c *cluster) writeToEach(topic string, from, to int) {
	for p := from; p < to; p++ {
		c.ok(fmt.Sprintf("POST /v1/topic/%s/messages?partition=%d", topic, p), "1")
	}
}

// wantLag checks that the status, the description and the list agree on the lag of a group.
func (c *cluster) wantLag(group string, status lag.Status, records int64) {
	c.t.Helper()
	if g := c.groupLag(group); g.Status != status || g.Lag != records {
		c.t.Errorf("want %s with a lag of %d, got %+v", status, records, g)
	}
	var described int64
	for _, p := range nodetest.Decode[topology.GroupDetail](c.t, c.ok("GET /v1/groups/"+group, "")).Partitions {
		described += p.Lag
	}
	if described != records {
		c.t.Errorf("the description of %s has a lag of %d, want %d", group, described, records)
	}
	for _, g := range nodetest.Decode[struct{ Groups []topology.GroupSummary }](c.t, c.ok("GET /v1/groups", "")).Groups {
		if g.Name == group && g.Lag != records {
			c.t.Errorf("the list has a lag of %d for %s, want %d", g.Lag, group, records)
		}
	}
}

// Of three brokers, two hold no offset of the native group.
func TestStoppedGroupHasAPositionInAddedPartitions(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		groups := c.startGroups(1, `"retentionMs":60000`)
		subscriber := c.Kafka(kgo.ConsumerGroup("kafka"), kgo.ConsumeTopics("kafka"), kgo.DisableAutoCommit())
		time.Sleep(5 * time.Second)
		subscriber.Close()
		time.Sleep(passes)
		for _, g := range groups {
			c.ok("PATCH /v1/topics/"+g.name, `{"partitions":7}`)
			c.writeToEach(g.name, 1, 7)
			if got := c.groupLag(g.name).Lag; got != 6 {
				c.t.Errorf("%s has a lag of %d at once, want 6", g.name, got)
			}
		}
		time.Sleep(45 * time.Second)
		for _, g := range groups {
			c.wantLag(g.name, lag.Err, 6)
		}
		time.Sleep(15*time.Second + passes)
		for _, g := range groups {
			c.wantLoss(g.name, 6)
		}

		c.ok("PUT /v1/consumer/register?consumerId=back&group=native&topic=native", "")
		var skipped []string
		ack := "none"
		for range 6 {
			r := c.ok("POST /v1/consumer/poll?consumerId=back&wait=1s&ack="+ack, "")
			ack = r.Header.Get("Skein-Poll-Id")
			skipped = append(skipped, r.Header.Values("Skein-Skipped")...)
		}
		if len(skipped) == 0 {
			c.t.Error("no poll names the lost records")
		}
		c.ok("POST /v1/consumer/goodbye?consumerId=back&ack="+ack, "")
		c.wantLoss("native", 6)
	}, "--lag-stop-most=30s")
}

func TestDeletedGroupHasNoPositionInAddedPartitions(t *testing.T) {
	integration.Simulation(t)
	run(t, 3, func(c *cluster) {
		c.startGroups(1, "")
		c.ok("PATCH /v1/topics/native", `{"partitions":7}`)
		c.writeToEach("native", 1, 7)
		time.Sleep(passes)
		c.ok("DELETE /v1/groups/native", "")
		time.Sleep(55 * time.Second)
		c.api.Want(404, "GET /v1/groups/native/lag", "")
	})
}

// startupTime is how long after a rebalance a Kafka member may still skip records.
const startupTime = 5 * time.Minute

// joinKafka starts a member of the group "g" on the topic "t", which commits only when told to.
func (c *cluster) joinKafka(reset kgo.Offset) *kgo.Client {
	member := c.Kafka(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(reset), kgo.DisableAutoCommit())
	time.Sleep(5 * time.Second)
	return member
}

func TestKafkaPartitionWithoutACommitHasAPosition(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		c.ok("POST /v1/topics", `{"name":"t","partitions":3}`)
		c.writeToEach("t", 0, 3)
		member := c.joinKafka(kgo.NewOffset().AtEnd())
		time.Sleep(startupTime)
		c.wantLag("g", lag.Unknown, 0)

		c.writeToEach("t", 0, 3)
		time.Sleep(40 * time.Second)
		c.wantLag("g", lag.Unknown, 0) // it may never commit, like a console consumer

		commit := func(partition int32, next int64) {
			err := member.CommitRecords(c.t.Context(), &kgo.Record{Topic: "t", Partition: partition, Offset: next - 1, LeaderEpoch: -1})
			if err != nil {
				c.t.Fatal(err)
			}
		}
		commit(0, 2)
		time.Sleep(40 * time.Second)
		c.wantLag("g", lag.Err, 0+1+1)

		member.Close()
		member = c.joinKafka(kgo.NewOffset().AtStart())
		time.Sleep(passes)
		c.wantLag("g", lag.Err, 0+1+1)

		commit(1, 0) // below the assumed position
		time.Sleep(passes)
		c.wantLag("g", lag.Err, 0+2+1)
		parts := c.groupLag("g").Partitions
		if parts[1].Status == lag.Rewind || parts[2].Status != lag.Stall || !strings.Contains(parts[2].Cause, "assigned to member") {
			c.t.Errorf("the partitions are %+v", parts)
		}
		if !c.exports("skein_lag_status", "g") {
			c.t.Error("the metrics lack the group")
		}
	}, "--lag-refresh=2s", "--lag-stop-most=30s")
}

func TestRecordsThatAKafkaMemberMayHaveSkippedAreNoLag(t *testing.T) {
	integration.Simulation(t)
	run(t, 1, func(c *cluster) {
		c.ok("POST /v1/topics", `{"name":"t","partitions":2}`)
		member := c.joinKafka(kgo.NewOffset().AtEnd())
		c.ok("PATCH /v1/topics/t", `{"partitions":3}`)
		c.writeToEach("t", 0, 3)
		if err := member.CommitRecords(c.t.Context(), &kgo.Record{Topic: "t", LeaderEpoch: -1}); err != nil {
			c.t.Fatal(err)
		}
		time.Sleep(40 * time.Second)
		c.wantLag("g", lag.Unknown, 0)
		member.ForceMetadataRefresh()
		time.Sleep(startupTime + time.Minute)
		c.wantLag("g", lag.Unknown, 0)

		c.writeToEach("t", 1, 3)
		time.Sleep(40 * time.Second)
		c.wantLag("g", lag.Err, 2)

		member.Close()
		c.joinKafka(kgo.NewOffset().AtEnd())
		time.Sleep(startupTime + time.Minute)
		c.wantLag("g", lag.Unknown, 0)
	}, "--lag-refresh=2s", "--lag-stop-most=30s")
}

// A consumer that assigns itself partitions has no members, and may leave the added ones out.
func TestAddedPartitionIsNoLagOfAGroupThatChoosesItsOwn(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		c.ok("POST /v1/topics", `{"name":"t","partitions":2}`)
		c.writeToEach("t", 0, 1)
		var offsets kadm.Offsets
		offsets.AddOffset("t", 0, 1, -1)
		if err := kadm.NewClient(c.Kafka()).CommitAllOffsets(c.t.Context(), "g", offsets); err != nil {
			c.t.Fatal(err)
		}
		time.Sleep(time.Second)
		c.ok("PATCH /v1/topics/t", `{"partitions":3}`)
		c.writeToEach("t", 1, 3)
		time.Sleep(40 * time.Second)
		c.wantLag("g", lag.OK, 0)
	}, "--lag-refresh=2s", "--lag-stop-most=30s")
}
