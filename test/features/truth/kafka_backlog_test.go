package truth

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// Among four brokers, a group's coordinator holds no replica of some partitions.
func TestKafkaGroupsBacklogIsMeasuredOnEveryPartition(t *testing.T) {
	integration.Simulation(t)
	const partitions = 12
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 4)
		c.Broker(0).Create("t", partitions)
		var offsets kadm.Offsets
		for p := range partitions {
			c.Broker(0).Add("t", p, client.Record{Value: []byte("v")})
			offsets.AddOffset("t", int32(p), 0, -1)
		}
		err := kadm.NewClient(c.Kafka()).CommitAllOffsets(t.Context(), "g", offsets)
		if err != nil {
			t.Fatal(err)
		}

		var status lag.GroupStatus
		body := c.API(t).Want(http.StatusOK, "GET /v1/groups/g/lag", "").Body
		err = json.Unmarshal([]byte(body), &status)
		if err != nil || len(status.Partitions) != partitions {
			t.Fatalf("the status has %d partitions: %v", len(status.Partitions), err)
		}
		for _, p := range status.Partitions {
			if p.Bytes == 0 || p.Method != "exact" {
				t.Errorf("partition %d has %d bytes, and an age that is %q", p.Partition, p.Bytes, p.Method)
			}
		}
	})
}
