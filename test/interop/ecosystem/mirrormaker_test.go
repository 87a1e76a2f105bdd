//go:build ecosystem

package ecosystem

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// MirrorMaker's config sync names every topic config that the source knows, including those at their
// defaults. If the target rejects one, no config is synced, and MirrorMaker only logs a warning.
func TestMirrorMaker(t *testing.T) {
	const topic = "orders"
	classPath, source := jars(t, "mirrormaker"), startKafka(t)
	c := startCluster(t)
	kafka, skein := kadm.NewClient(client(t, source)), kadm.NewClient(client(t, c.bootstrap))
	_, err := kafka.CreateTopic(t.Context(), partitions, 1, map[string]*string{"retention.ms": new("86400000")}, topic)
	must(t, err)

	orders := c.newPipe(produceTo(t, source, topic, kgo.Lz4Compression()), topic)
	orders.tool = java(t, "MirrorMaker", classPath, "org.apache.kafka.connect.mirror.MirrorMaker", tempFile(t,
		"clusters=kafka,skein", "kafka.bootstrap.servers="+source, "skein.bootstrap.servers="+c.bootstrap,
		"kafka->skein.enabled=true", "kafka->skein.topics="+topic, "skein->kafka.emit.heartbeats.enabled=false",
		"replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
		"replication.factor=3", "offset-syncs.topic.replication.factor=1", // the latter is on Kafka
		"sync.topic.configs.interval.seconds=2",
		"refresh.topics.interval.seconds=2", // configs are synced only after a refresh has listed the copy
	))
	awaitRetention := func(want string) {
		t.Helper()
		orders.tool.Await("retention.ms is "+want, func() bool {
			described, _ := skein.DescribeTopicConfigs(t.Context(), topic) // empty after an error
			for _, resource := range described {
				for _, config := range resource.Configs {
					if config.Key == "retention.ms" {
						return config.MaybeValue() == want
					}
				}
			}
			return false
		})
	}
	syncRetention := func(value string) {
		t.Helper()
		altered, err := kafka.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "retention.ms", Value: &value}}, topic)
		must(t, err)
		must(t, altered[0].Err)
		awaitRetention(value)
	}

	awaitRetention("86400000")
	syncRetention("-1")
	c.throughKill(topic, orders)
	syncRetention("172800000")
	if got := c.live().Topic(t, topic).Partitions; got != partitions {
		t.Errorf("the copy has %d partitions, want %d", got, partitions)
	}
}

// startKafka runs one Apache Kafka broker and returns its address.
func startKafka(t testing.TB) string {
	resolved := maven(t, "../lagmonitor/pom.xml", "dependency:copy-dependencies -DoutputDirectory=.")
	host := harness.FreeHost(t)
	cmd := exec.CommandContext(t.Context(), "bash", "../kafkadiff/kafka.sh", t.TempDir(), host)
	cmd.Env = append(os.Environ(), "SKEIN_KAFKA_CLASSPATH="+tempFile(t, resolved+"/*"))
	server := harness.StartProcess(t, "Kafka", timeout, cmd)
	server.Await("it is ready", func() bool { return strings.Contains(server.Output(), "Kafka Server started") })
	return fmt.Sprintf("%s:%d", host, harness.KafkaPort)
}
