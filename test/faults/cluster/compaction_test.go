//go:build cluster

package cluster

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
	"github.com/skeinmq/skein/test/harness"
)

// TestCompactionKeepsKeysDeleted deletes keys while brokers that hold their values are away: one
// killed and one decommissioned. Both return, and a third loses its disk.
func TestCompactionKeepsKeysDeleted(t *testing.T) {
	t.Parallel()
	const partitions = 4
	c := harness.StartCluster(t, harness.ClusterOptions{Size: 4, Most: 4, Env: patient})
	c.WaitWhole(t, time.Minute)
	b := c.Broker(0)
	b.CreateTopic(t, "table", partitions, `{"cleanupPolicy":"compact","segmentMs":1000,"deleteRetentionMs":0}`)
	want := map[string]string{}
	write := func(from, to int, value string) {
		var body strings.Builder
		for key := from; key < to; key++ {
			fmt.Fprintf(&body, `{"key":"%d","value":%s}`, key, value)
			want[fmt.Sprintf(`"%d"`, key)] = value
		}
		harness.Eventually(t, time.Minute, "the records are written", func() bool {
			r, err := b.Do("POST", harness.ProducePort, "/v1/topic/table/messages", []byte(body.String()), "Content-Type", codec.RecordsType)
			return err == nil && r.Status == 200
		})
	}
	// awaitStored waits until the given brokers store n records between them.
	awaitStored := func(n int64, brokers ...int) {
		t.Helper()
		id := b.Topic(t, "table").ID
		harness.Eventually(t, time.Minute, fmt.Sprintf("brokers %v store %d records", brokers, n), func() bool {
			var stored int64
			for _, i := range brokers {
				for p := range partitions {
					var sum topology.Sum
					c.Broker(i).MustJSON(t, &sum, "GET", harness.AdminPort, fmt.Sprintf("/v1/brokers/%d/logs/%s/%d/sum?from=0&to=100000", i, id, p), "")
					stored += sum.Records
				}
			}
			return stored == n
		})
	}
	checkReads := func() {
		t.Helper()
		for _, b := range c.Live() {
			got := map[string]string{}
			for _, records := range b.ReadAll(t, "table", partitions) {
				for _, r := range records {
					got[string(r.Key)] = string(r.Value)
				}
			}
			if !maps.Equal(got, want) {
				t.Fatalf("broker %d serves %v, want %v", c.Ordinal(b), got, want)
			}
		}
	}

	write(0, 150, "1")
	awaitStored(3*150, 0, 1, 2, 3)
	c.Resize(t, 3, time.Minute)
	c.WaitWhole(t, time.Minute)
	c.Kill(2)
	write(0, 50, "null")
	write(50, 100, "2")
	awaitStored(2*150, 0, 1) // compaction continues, but keeps the tombstones for broker 2
	checkReads()

	c.Start(t, 2)
	c.WaitServing(t, time.Minute)
	awaitStored(3*100, 0, 1, 2)
	maps.DeleteFunc(want, func(_, value string) bool { return value == "null" })

	c.Resize(t, 4, time.Minute)
	checkReads()
	c.WaitWhole(t, time.Minute)
	c.Kill(1)
	c.Wipe(t, 1)
	c.Start(t, 1)
	c.WaitWhole(t, time.Minute)
	checkReads()
	harness.Eventually(t, time.Minute, "verify compares all records and finds no difference", func() bool {
		out, ok := command(t, b, "cluster", "verify")
		if t.Log(out); strings.Contains(out, "differ") {
			t.FailNow()
		}
		return ok && !strings.Contains(out, "being compacted")
	})
}
