//go:build kafka

package kafkajvm

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// cluster is three brokers with Kafka listeners.
type cluster struct {
	*harness.Cluster
	t         *testing.T
	bootstrap string
}

// startCluster also marks the test as parallel and compiles the Java programs.
func startCluster(t *testing.T, o harness.ClusterOptions) *cluster {
	t.Helper()
	harness.Need(t, "java", "javac", "mvn", "curl")
	t.Parallel()
	must(t, compile())
	c := harness.StartKafka(t, o)
	return &cluster{c.Cluster, t, strings.Join(c.Bootstrap, ",")}
}

func (c *cluster) live() *harness.Broker { return c.Live()[0] }

// properties writes a client configuration and returns its path.
func (c *cluster) properties(settings ...string) string {
	return tempFile(c.t, append(settings, "bootstrap.servers="+c.bootstrap)...)
}

// client returns a Go client, which observes the cluster independently of the JVM.
func (c *cluster) client(options ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(c.Hosts[:3]...), kgo.MetadataMinAge(50*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }))...)
	must(c.t, err)
	c.t.Cleanup(cl.Close)
	return cl
}

func (c *cluster) coordinator(group string) int {
	c.t.Helper()
	found := kadm.NewClient(c.client()).FindGroupCoordinators(c.t.Context(), group)[group]
	must(c.t, found.Err)
	return int(found.NodeID)
}

type groupState struct {
	Members    []any
	Partitions []groupPartition
}

type groupPartition struct{ Committed, Lag int }

func (c *cluster) group(name string) (state groupState) {
	c.t.Helper()
	c.live().MustJSON(c.t, &state, "GET", harness.AdminPort, "/v1/groups/"+name, "")
	return state
}

// records reads a topic over HTTP, partition by partition.
func (c *cluster) records(topic string) []harness.Record {
	c.t.Helper()
	b := c.live()
	return slices.Concat(b.ReadAll(c.t, topic, b.Topic(c.t, topic).Partitions)...)
}

// awaitCompacted waits until every running broker has removed records from the topic, and has only
// one left of each key.
func (c *cluster) awaitCompacted(topic string) {
	c.t.Helper()
	for _, b := range c.Live() {
		partitions := b.Topic(c.t, topic).Partitions
		harness.Eventually(c.t, timeout, topic+" is compacted", func() bool {
			keys, hasHoles := map[string]bool{}, false
			for _, records := range b.ReadAll(c.t, topic, partitions) {
				for i, r := range records {
					if keys[string(r.Key)] {
						return false
					}
					keys[string(r.Key)] = true
					hasHoles = hasHoles || r.Offset > int64(i)
				}
			}
			return hasHoles
		})
	}
}

// number parses a record value.
func number(t *testing.T, value []byte) int {
	t.Helper()
	n, err := strconv.Atoi(strings.Trim(string(value), `"`))
	must(t, err)
	return n
}
