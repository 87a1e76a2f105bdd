//go:build cluster

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/localdb"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Deleted topics and groups leave no directories, metric series or database keys behind (T6), and
// brokers recover the remaining topics from the truncated topic log.
//
//ci:soak
func TestDeletedTopicsLeaveNothing(t *testing.T) {
	t.Parallel()
	const timeout, admin = 2 * time.Minute, harness.AdminPort
	c := harness.StartCluster(t, harness.ClusterOptions{Env: map[string]string{
		"SKEIN_KAFKA_PORT": fmt.Sprint(harness.KafkaPort), "SKEIN_RETURN_DELAY": "200ms",
	}})
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Broker(0).Addr(harness.KafkaPort)), kgo.MetadataMinAge(100*time.Millisecond))
	check(t, err)
	defer client.Close()
	kafka := kadm.NewClient(client)
	// Without a live topic in its partition, the log has two records for each tombstone. A snapshot
	// could then come before the restart, keep all tombstones, and leave too few records for another.
	c.Broker(0).CreateTopic(t, nameBeside("churn"), 1, "")
	for i := range 70 { // enough records for a snapshot
		b, group := c.Broker(i%3), fmt.Sprint("churn", i)
		b.CreateTopic(t, "churn", 3, "")
		b.MustProduce(t, "churn", "k", "1")
		b.Register(t, group, group, "churn")
		b.Must(t, 200, "POST", admin, "/v1/consumer/goodbye?consumerId="+group, "")
		if i == 0 {
			check(t, kafka.CommitAllOffsets(t.Context(), "kafka", kadm.Offsets{"churn": {0: {Topic: "churn", At: 1}}}))
		}
		b.Must(t, 204, "DELETE", admin, "/v1/topics/churn", "")
	}
	for _, b := range c.Live() {
		awaitNoLeftovers(t, b, timeout)
	}
	c.Broker(0).CreateTopic(t, "churn", 1, "")
	c.Broker(0).MustProduce(t, "churn", "k", "1")

	stopAll := func() {
		for i := range c.Size() {
			c.Stop(t, i)
		}
	}
	restartAll := func() {
		for i := range c.Size() {
			c.Stop(t, i)
			c.Start(t, i)
			c.WaitWhole(t, timeout)
		}
	}
	restartAll() // ends the 10 minutes in which a broker expects late writes
	for _, b := range c.Live() {
		harness.Eventually(t, timeout, b.Host+" has no tombstones", func() bool { return b.Metric(t, "skein_topic_tombstones") == 0 })
	}
	if offsets, err := kafka.FetchOffsets(t.Context(), "kafka"); err != nil || len(offsets) > 0 {
		t.Errorf("the re-created topic has the Kafka offsets %v; error %v", offsets, err)
	}

	stopAll()
	for i, dir := range c.Dirs {
		db, err := localdb.Open(localdb.Config{Dir: filepath.Join(dir, "db"), Ordinal: topology.Ordinal(i), Witness: filepath.Join(dir, "data", "db.witness")})
		check(t, err)
		for _, prefix := range []string{"t/d/", "g/parts/", "n/d", "n/l", "n/s", "p/", "r/"} {
			keys := 0
			check(t, db.Scan([]byte(prefix), func(_, _ []byte) error { keys++; return nil }))
			if keys > 10 {
				t.Errorf("broker %d has %d keys with the prefix %s", i, keys, prefix)
			}
		}
		check(t, db.Close())
	}

	c.StartAll(t)
	for i := range c.Size() {
		c.WaitWhole(t, timeout)
		c.Kill(i)
		c.Wipe(t, i)
		c.Start(t, i)
	}
	c.WaitWhole(t, timeout)
	for _, b := range c.Live() {
		harness.Eventually(t, timeout, b.Host+" serves the remaining topic", func() bool {
			r, err := b.Do("GET", admin, "/v1/topic/churn/partitions/0/records?offset=0", nil)
			return err == nil && strings.Contains(r.Body, `"key":"k"`)
		})
		if n := b.Metric(t, "skein_topic_tombstones"); n != 0 {
			t.Errorf("%s read %v tombstones from the log", b.Host, n)
		}
	}
}

// nameBeside returns another topic name in the same partition of the topic log.
func nameBeside(topic string) string {
	partition := func(name string) topology.Partition { return topology.TopicsTopic.PartitionOf(token.OfString(name)) }
	for i := 0; ; i++ {
		if name := fmt.Sprint("live", i); partition(name) == partition(topic) {
			return name
		}
	}
}

// awaitNoLeftovers waits until a broker has only internal logs, and no series of the churned groups.
func awaitNoLeftovers(t *testing.T, b *harness.Broker, timeout time.Duration) {
	t.Helper()
	var left []string
	defer func() {
		if len(left) > 0 {
			t.Logf("left over: %q", left)
		}
	}()
	harness.Eventually(t, timeout, b.Host+" has no leftovers", func() bool {
		left = nil
		dirs, err := os.ReadDir(filepath.Join(b.Dir, "data", "logs"))
		if err != nil || len(dirs) > 3 {
			left = append(left, fmt.Sprint(dirs, err))
		}
		for line := range strings.Lines(b.Must(t, 200, "GET", harness.MetricsPort, "/metrics", "").Body) {
			if strings.Contains(line, "churn") {
				left = append(left, line)
			}
		}
		return len(left) == 0
	})
}
