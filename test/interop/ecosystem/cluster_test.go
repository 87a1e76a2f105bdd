//go:build ecosystem

package ecosystem

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

// partitions is the size of the topics that the tests create.
const partitions = 4

// cluster is three brokers whose only setting enables the Kafka listener.
type cluster struct {
	*harness.Cluster
	t         *testing.T
	bootstrap string
}

func startCluster(t *testing.T) *cluster {
	t.Helper()
	port := strconv.Itoa(harness.KafkaPort)
	c := harness.StartCluster(t, harness.ClusterOptions{Most: 5, Env: map[string]string{"SKEIN_KAFKA_PORT": port}})
	return &cluster{c, t, strings.Join(c.Hosts[:3], ":"+port+",") + ":" + port}
}

func (c *cluster) live() *harness.Broker { return c.Live()[0] }

func (c *cluster) createTopics(names ...string) {
	c.t.Helper()
	for _, name := range names {
		c.live().CreateTopic(c.t, name, partitions, "")
	}
}

// throughKill sends records through the pipes before a broker is killed, while it is down, while it
// restarts and after it has regained leadership. Records are in flight at the kill and the restart.
// The victim is the leader of the topic's first partition.
func (c *cluster) throughKill(topic string, pipes ...*pipe) {
	c.t.Helper()
	start := time.Now()
	write := func() {
		for _, p := range pipes {
			p.write(10)
		}
	}
	deliver := func(phase string) {
		c.t.Helper()
		write()
		for _, p := range pipes {
			p.await()
		}
		c.t.Logf("delivered %s (%.0fs)", phase, time.Since(start).Seconds())
	}

	deliver("before the kill")
	c.WaitWhole(c.t, timeout)
	victim := c.live().Topic(c.t, topic).Logs[0].Leader
	write()
	c.Kill(victim)
	deliver("with a broker down")

	restarted := c.Start(c.t, victim)
	must(c.t, restarted.WaitReady(timeout))
	write()
	c.WaitWhole(c.t, timeout)
	deliver("after its return")
	// A fetch that was pending at the former leader may have delivered those records.
	deliver("once more")

	for _, p := range pipes {
		c.t.Logf("%s: %d records in order, %d redelivered", p.output, p.total, p.redelivered)
	}
}

// client returns a Go client for a comma-separated list of brokers.
func client(t testing.TB, bootstrap string, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append(options,
		kgo.SeedBrokers(strings.Split(bootstrap, ",")...), kgo.MetadataMinAge(250*time.Millisecond))...)
	must(t, err)
	t.Cleanup(cl.Close)
	return cl
}
