//go:build integration

package standby

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// Kafka Streams deletes the records that it has committed. The deletion can reach a mirror before
// the commit does.
func TestCopiedGroupLosesNothing(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.createTopic("jobs", 1)
		standby := primary.startStandby(false)
		admin := kadm.NewClient(primary.cluster.Kafka())
		for end := int64(1); end <= 10; end++ {
			primary.enqueue("a", "")
			time.Sleep(7 * time.Second)
			var offsets kadm.Offsets
			offsets.AddOffset("jobs", 0, end, -1)
			err := admin.CommitAllOffsets(t.Context(), "app", offsets)
			if err != nil {
				t.Fatal(err)
			}
			_, err = admin.DeleteRecords(t.Context(), offsets)
			if err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(20 * time.Second)
		g := nodetest.Decode[lag.GroupStatus](t, standby.Want(200, "GET /v1/groups/app/lag", ""))
		if g.Partitions[0].LogStart != 10 {
			t.Fatalf("the mirror has not followed the deletions: %+v", g)
		}
		if strings.Contains(g.Cause, "retention") {
			t.Errorf("the standby reports %+v", g)
		}
	})
}
