//go:build cluster

package cluster

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
)

// rebalancing is patient, with a short delay before ranges move and former replicas are dropped.
var rebalancing = map[string]string{"SKEIN_FAILURE_TIMEOUT": "3s", "SKEIN_LEASE": "3s", "SKEIN_RETURN_DELAY": "200ms"}

// eachSize runs test for the first cluster size, and with SKEIN_SOAK=1 for the others too.
func eachSize(t *testing.T, sizes []int, test func(t *testing.T, n int)) {
	if os.Getenv("SKEIN_SOAK") != "1" {
		sizes = sizes[:1]
	}
	for _, n := range sizes {
		t.Run(fmt.Sprint(n), func(t *testing.T) { test(t, n) })
	}
}

// writeEverywhere stores one record in each partition of a topic.
func writeEverywhere(t *testing.T, b *harness.Broker, name string, count int) {
	t.Helper()
	for p := range count {
		store(t, b, fmt.Sprintf("/v1/topic/%s/messages?partition=%d", name, p), "{}")
	}
}

func wantRecordsEverywhere(t *testing.T, b *harness.Broker, name string, count, want int) {
	t.Helper()
	for p, records := range b.ReadAll(t, name, count) {
		if len(records) != want {
			t.Errorf("%s/%d has %d records, want %d", name, p, len(records), want)
		}
	}
}

func wantOutput(t *testing.T, b *harness.Broker, text string, args ...string) {
	t.Helper()
	if out, ok := command(t, b, args...); !ok || !strings.Contains(out, text) {
		t.Errorf("%v: want success and %q, got:\n%s", args, text, out)
	}
}

// R6: every partition accepts writes after any one zone is killed, and no record is lost.
func TestZoneLoss(t *testing.T) {
	t.Parallel()
	eachSize(t, []int{4, 3, 6, 9}, func(t *testing.T, n int) {
		c := start(t, harness.ClusterOptions{Size: n, Env: rebalancing, Prepare: func(i int, o *harness.Options) {
			o.Env["SKEIN_ZONE"] = fmt.Sprint("zone-", i%3)
		}})
		slots := topology.DefaultPartitions(n)
		c.Broker(0).CreateTopic(t, "wide", slots, "")
		l := startSteady(t, c, harness.SteadyOptions{Keys: *keyFlag, Every: 200 * time.Millisecond})
		for zone := range 3 {
			name, survivor := fmt.Sprint("zone-", zone), c.Broker((zone+1)%3)
			c.WaitWhole(t, wholeWithin)
			wantOutput(t, survivor, "loss of zone "+name, "cluster", "plan", "zone-loss", name)
			var lost []int
			for i := zone; i < n; i += 3 {
				lost = append(lost, i)
			}
			c.Kill(lost...)
			writeEverywhere(t, survivor, "wide", slots)
			if out, _ := command(t, survivor, "cluster", "status"); strings.Count(out, name) != len(lost) {
				t.Errorf("the status omits the zone of brokers that are down:\n%s", out)
			}
			c.StartAll(t)
		}
		l.stop(t)
		wantRecordsEverywhere(t, c.Broker(0), "wide", slots, 3)
		wantOutput(t, c.Broker(0), "Checked", "cluster", "verify", "--wait", "30s")
	})
}

// partitionsStored returns how many partitions of a topic each broker has records of.
func partitionsStored(t *testing.T, c *harness.Cluster, name string) (stored []int, total int) {
	stored = make([]int, c.Size())
	for i := range stored {
		var held topology.Holdings
		c.Broker(i).MustJSON(t, &held, "GET", harness.AdminPort, fmt.Sprintf("/v1/brokers/%d/logs", i), "")
		for _, h := range held.Logs {
			if h.Name == name && !h.Positions && h.Bytes > 0 {
				stored[i]++
				total++
			}
		}
	}
	return stored, total
}

// R5, P6: after growing from three brokers, none leads or stores more than 1.2 times an even share.
// After shrinking again, the brokers get back the copies that they deleted.
func TestBalanceAfterGrowth(t *testing.T) {
	t.Parallel()
	eachSize(t, []int{5, 4, 9}, func(t *testing.T, n int) {
		c := start(t, harness.ClusterOptions{Most: n, Env: rebalancing})
		slots := topology.DefaultPartitions(n)
		c.Broker(0).CreateTopic(t, "wide", slots, "")
		writeEverywhere(t, c.Broker(0), "wide", slots)
		for round, size := range []int{n, 3} {
			c.Resize(t, size, time.Minute)
			c.WaitWhole(t, wholeWithin)
			var stored []int
			harness.Eventually(t, time.Minute, "each partition has exactly three copies", func() bool {
				var total int
				stored, total = partitionsStored(t, c, "wide")
				return total == 3*slots
			})
			led, limit := c.PartitionsLed(t, "wide"), 1.2*float64(slots)/float64(size)
			t.Logf("%d brokers lead %v and store %v of %d partitions", size, led, stored, slots)
			if float64(slices.Max(led)) > limit || float64(slices.Max(stored)) > 3*limit {
				t.Error("a broker has more than 1.2 times an even share")
			}
			c.WaitAlike(t, "wide")
			wantRecordsEverywhere(t, c.Broker(0), "wide", slots, round+1)
			writeEverywhere(t, c.Broker(0), "wide", slots)
		}
		wantOutput(t, c.Broker(0), "Checked", "cluster", "verify", "--wait", "30s")
	})
}
