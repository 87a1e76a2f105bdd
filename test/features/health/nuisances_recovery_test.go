//go:build integration

package health

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
)

const (
	recoveredGroups     = 24
	recoveredPartitions = 24
	recoveredOffset     = 7
)

// O8: after a recovery, the survivor serves the Kafka groups until the new brokers have copied their
// logs. Narrow links make that take a while.
func TestO8GroupsStayAvailableAfterARecovery(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		c.Broker(0).Create("events", recoveredPartitions)
		commitLargeOffsets(t, kadm.NewClient(c.Kafka()))
		recoverFromBrokerZero(t, c)

		settled := make(chan struct{})
		var readers sync.WaitGroup
		defer readers.Wait()
		defer close(settled)
		for group := range recoveredGroups {
			admin := kadm.NewClient(c.Kafka())
			readers.Go(func() {
				if outage := longestGroupOutage(t, admin, fmt.Sprint(group), settled); outage > 3*time.Second {
					t.Errorf("group %d was unavailable for %s", group, outage)
				}
			})
		}
		for _, i := range []int{1, 2} {
			c.Throttle(i, 150_000, 0)
			c.ReplaceDisk(i)
		}
		c.AwaitSettled()
	})
}

// commitLargeOffsets fills the logs of the groups with 2 MB that do not compress.
func commitLargeOffsets(t *testing.T, admin *kadm.Client) {
	random := rand.NewChaCha8([32]byte{})
	metadata := make([]byte, 3000)
	for group := range recoveredGroups {
		var offsets kadm.Offsets
		for partition := range int32(recoveredPartitions) {
			_, _ = random.Read(metadata)
			offsets.Add(kadm.Offset{
				Topic: "events", Partition: partition, At: recoveredOffset, LeaderEpoch: -1,
				Metadata: base64.StdEncoding.EncodeToString(metadata),
			})
		}
		if err := admin.CommitAllOffsets(t.Context(), fmt.Sprint(group), offsets); err != nil {
			t.Fatal(err)
		}
	}
}

// recoverFromBrokerZero kills the other brokers, and declares their disks lost.
func recoverFromBrokerZero(t *testing.T, c *nodetest.Cluster) {
	api := c.API(t).At(c.URL(0))
	view := nodetest.Decode[core.ClusterInfo](t, api.Want(http.StatusOK, "GET /v1/cluster", ""))
	lost := slices.DeleteFunc(view.Ranges[0].Generation.Replicas, func(r topology.Replica) bool { return r.Ordinal == 0 })
	time.Sleep(time.Second) // until the survivor has every commit
	for _, r := range lost {
		c.Kill(int(r.Ordinal))
	}
	time.Sleep(10 * time.Second) // until it has noticed
	body, err := json.Marshal(topology.Recover{Lost: lost})
	if err != nil {
		t.Fatal(err)
	}
	api.Want(http.StatusOK, "POST /v1/cluster/recover", string(body))
	c.AwaitReady()
}

// longestGroupOutage reads a group's offset until stop closes, and returns the longest time from the
// start of a read until one succeeded.
func longestGroupOutage(t *testing.T, admin *kadm.Client, group string, stop <-chan struct{}) (longest time.Duration) {
	for {
		began := time.Now()
		for !hasRecoveredOffset(t, admin, group) && time.Since(began) < time.Minute {
			time.Sleep(100 * time.Millisecond)
		}
		longest = max(longest, time.Since(began))
		select {
		case <-stop:
			return longest
		case <-time.After(3 * time.Second):
		}
	}
}

func hasRecoveredOffset(t *testing.T, admin *kadm.Client, group string) bool {
	offsets, err := admin.FetchOffsets(t.Context(), group)
	offset, found := offsets.Lookup("events", 0)
	return err == nil && found && offset.At == recoveredOffset
}
