//go:build integration

package groupadmin_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const partitions = 6 // some at each of three brokers

// visit leaves a group without members, and with offsets on the current partitions of the topic "t".
func visit(api *nodetest.API, group string) {
	api.Want(http.StatusOK, "PUT /v1/consumer/register?consumerId=c&topic=t&from=earliest&group="+group, "")
	api.Want(http.StatusNoContent, "POST /v1/consumer/poll?consumerId=c&ack=none&wait=1s", "")
	api.Want(http.StatusOK, "POST /v1/consumer/goodbye?consumerId=c", "")
}

func fill(b *nodetest.Broker) {
	for p := range partitions {
		b.Add("t", p, client.Record{Value: []byte("v")})
	}
}

func firstRecord(partition int) string {
	return fmt.Sprintf(`{"topic":"t","partition":%d,"offset":0}`, partition)
}

// Most leaders of the added partitions store none of the group's offsets.
func TestStoppedGroupHasTheAddedPartitions(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		api := c.API(t)
		c.Broker(0).Create("t", 1)
		visit(api, "redelivers")
		visit(api, "skips")
		visit(api, "seeks")
		api.Want(http.StatusOK, "PATCH /v1/topics/t", fmt.Sprintf(`{"partitions":%d}`, partitions))
		fill(c.Broker(0))

		for p := range partitions {
			api.Want(http.StatusNoContent, "POST /v1/groups/redelivers/redeliver", firstRecord(p))
			api.Want(http.StatusNoContent, "POST /v1/groups/skips/skip", firstRecord(p))
		}
		for _, target := range []string{`"latest"`, `"shift","shift":1`, `"latest","partition":3`, `"latest","partition":5`} {
			r := api.Want(http.StatusOK, "POST /v1/groups/seeks/seek", `{"topic":"t","dryRun":true,"to":`+target+`}`)
			for _, change := range changesOf(t, r) {
				if change.From == nil || *change.From != 0 || change.To != 1 {
					t.Errorf("seek to %s: got %s, want all from 0 to 1", target, r.Body)
				}
			}
		}
		r := api.Want(http.StatusOK, "POST /v1/groups/new/seek", `{"topic":"t","to":"latest"}`)
		for _, change := range changesOf(t, r) {
			if change.From != nil {
				t.Errorf("a new group had an offset: %s", r.Body)
			}
		}
	})
}

func changesOf(t *testing.T, r nodetest.Response) []topology.PositionChange {
	changes := nodetest.Decode[struct{ Positions []topology.PositionChange }](t, r).Positions
	if len(changes) == 0 {
		t.Fatalf("no changes in %s", r.Body)
	}
	return changes
}

// A broker keeps the offsets of a partition in memory after it has handed back the leadership.
func TestFormerLeaderDoesNotReviveADeletedGroup(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3, "--rejoin-grace=0")
		api := c.API(t)
		c.Broker(0).Create("t", partitions)
		c.Stop(2)
		c.AwaitReady()
		visit(api, "g")
		c.Start(2)
		c.AwaitSettled()
		fill(c.Broker(0))
		api.Want(http.StatusNoContent, "DELETE /v1/groups/g", "")

		for p := range partitions {
			api.Want(http.StatusNotFound, "POST /v1/groups/g/redeliver", firstRecord(p))
			api.Want(http.StatusNotFound, "POST /v1/groups/g/skip", firstRecord(p))
		}
	})
}

// The retry could not be read, so it would fail the group's polls until the transaction ends.
func TestRecordOfAnOpenTransactionIsNotRedelivered(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 1)
		api := c.API(t)
		c.Broker(0).Create("t", 1)
		visit(api, "g")
		producer := c.Kafka(kgo.TransactionalID("tx"))
		defer producer.Close()
		if err := producer.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
			t.Fatal(err)
		}

		api.Want(http.StatusGone, "POST /v1/groups/g/redeliver", firstRecord(0))
		visit(api, "g")
	})
}
