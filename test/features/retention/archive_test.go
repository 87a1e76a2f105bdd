//go:build integration

package retention

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const evictsAtOnce = `"remoteStorage":true,"localRetentionMs":1000`

// archive writes a record to a topic that evictsAtOnce, and waits until it has left the disks.
func (c *cluster) archive(topic string) {
	c.t.Helper()
	c.produce(topic)
	c.await("the eviction in "+topic, func() bool { return c.log(topic).Bytes == 0 })
}

func archivedObjects(store *storetest.Memory) []string {
	return slices.DeleteFunc(store.Keys(), func(key string) bool { return !strings.HasPrefix(key, "topics/") })
}

func TestRebuiltDatabaseKeepsOffsetsAndEvictedRecords(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		c := runWithStore(t, 1, storetest.NewMemory())
		c.createTopic("evicted", evictsAtOnce)
		c.createTopic("partly", evictsAtOnce)
		c.createTopic("expired", `"retentionMs":1000`)
		c.produce("expired")
		c.archive("evicted")
		c.archive("partly")
		c.configure("partly", `"localRetentionMs":"1d"`)
		c.produce("partly")
		c.awaitDeletion("expired", 1)
		c.configure("expired", `"retentionMs":-1`)

		c.Stop(0)
		for _, dir := range []string{"db", "data/journal"} { // the journal has only the latest writes
			if err := os.RemoveAll(filepath.Join(c.DataDir(0), dir)); err != nil {
				t.Fatal(err)
			}
		}
		c.Start(0)
		c.AwaitSettled()

		c.archive("evicted")
		c.produce("partly")
		c.produce("expired")
		for topic, want := range map[string][]topology.Offset{"evicted": {0, 1}, "partly": {0, 1, 2}, "expired": {1}} {
			var got []topology.Offset
			for _, record := range c.Broker(0).Stored(topic, 0) {
				got = append(got, topology.Offset(record.Offset))
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s has the offsets %v, want %v", topic, got, want)
			}
		}
	})
}

func TestBrokerWithoutBackupsKeepsWhatCutsNeed(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		store := storetest.NewMemory()
		c := runWithStore(t, 1, store)
		for _, topic := range []string{"expired", "deleted"} {
			c.createTopic(topic, evictsAtOnce)
			c.archive(topic)
		}
		c.ok("POST /v1/backups", "")
		needed := archivedObjects(store)

		c.Start(0, "--backup-interval=0")
		c.AwaitSettled()
		c.createTopic("later", evictsAtOnce)
		for _, topic := range []string{"expired", "later"} {
			c.archive(topic)
		}
		c.configure("expired", `"retentionMs":1000`)
		c.ok("DELETE /v1/topics/deleted", "")
		c.ok("DELETE /v1/topics/later", "")
		time.Sleep(12 * time.Minute) // two searches for unneeded objects

		if got := archivedObjects(store); len(needed) != 2 || !slices.Equal(got, needed) {
			t.Errorf("the store has %q, want %q", got, needed)
		}
	})
}
