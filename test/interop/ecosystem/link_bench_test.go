//go:build ecosystem

package ecosystem

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

var backlogRecords = flag.Int("backlog", 1_000_000, "records of 1 KiB in the backlog of BenchmarkBacklog")

// BenchmarkBacklog copies one backlog from Apache Kafka to three brokers, first with a link and then
// with MirrorMaker 2. Both are measured from their first copied record, which leaves out the start of
// the JVM. The CPU time is that of the three brokers, plus MirrorMaker's; Kafka's is left out.
func BenchmarkBacklog(b *testing.B) {
	const topic, backlogPartitions = "backlog", 12
	classPath, source := jars(b, "mirrormaker"), startKafka(b)
	producer := client(b, source, kgo.ProducerBatchCompression(kgo.Lz4Compression()), kgo.ProducerBatchMaxBytes(256<<10))
	_, err := kadm.NewClient(producer).CreateTopic(b.Context(), backlogPartitions, 1, nil, topic)
	must(b, err)
	var written kgo.FirstErrPromise
	for i := range *backlogRecords {
		value := make([]byte, 0, 1100)
		for len(value) < 1024 {
			value = fmt.Appendf(value, `{"account":%d,"status":"settled","amount":%d},`, rand.Int64(), rand.IntN(1e6))
		}
		producer.Produce(b.Context(), &kgo.Record{Topic: topic, Key: fmt.Append(nil, i), Value: value[:1024]}, written.Promise())
	}
	must(b, written.Err())

	// measure waits for the copy. tool returns the CPU time outside the brokers.
	measure := func(b *testing.B, c *harness.Cluster, tool func() time.Duration) {
		admin := kadm.NewClient(client(b, bootstrapOf(c)))
		sample := func(atLeast int64) (copied int64, at time.Time, cpu, toolCPU time.Duration) {
			for deadline := time.Now().Add(timeout); copied < atLeast; time.Sleep(50 * time.Millisecond) {
				if time.Now().After(deadline) {
					b.Fatalf("only %d records were copied", copied)
				}
				ends, _ := admin.ListEndOffsets(b.Context(), topic) // the topic may not exist yet
				copied, at = 0, time.Now()
				ends.Each(func(o kadm.ListedOffset) { copied += max(0, o.Offset) })
			}
			for _, broker := range c.Live() {
				cpu += broker.CPU(b)
			}
			return copied, at, cpu + tool(), tool()
		}
		first, began, cpu0, tool0 := sample(1)
		last, ended, cpu1, tool1 := sample(int64(*backlogRecords))
		if last != int64(*backlogRecords) || first > last/2 {
			b.Fatalf("measured from record %d to %d of %d; raise -backlog", first, last, *backlogRecords)
		}
		gib := float64(last-first) / (1 << 20)
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(ended.Sub(began).Seconds()/gib, "s/GiB")
		b.ReportMetric((cpu1-cpu0).Seconds()/gib, "cpu-s/GiB")
		b.ReportMetric((tool1-tool0).Seconds()/gib, "jvm-cpu-s/GiB")
	}
	port := strconv.Itoa(harness.KafkaPort)
	b.Run("link", func(b *testing.B) {
		file := tempFile(b, fmt.Sprintf("links: [{name: old, servers: %q, topics: %s}]", source, topic))
		c := harness.StartCluster(b, harness.ClusterOptions{Env: map[string]string{"SKEIN_KAFKA_PORT": port, "SKEIN_LINKS_FILE": file}})
		measure(b, c, func() time.Duration { return 0 })
	})
	b.Run("mirrormaker", func(b *testing.B) {
		c := harness.StartCluster(b, harness.ClusterOptions{Env: map[string]string{"SKEIN_KAFKA_PORT": port}})
		// Unlike in the tests, the JVM has its optimizing compiler. The producer is tuned for throughput,
		// and writes the codec and batch size of the source.
		cmd := exec.CommandContext(b.Context(), "java", "-Xmx1g", "-XX:+UseParallelGC", "-Djava.io.tmpdir="+b.TempDir(),
			"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", classPath, "org.apache.kafka.connect.mirror.MirrorMaker", tempFile(b,
				"clusters=kafka,skein", "kafka.bootstrap.servers="+source, "skein.bootstrap.servers="+bootstrapOf(c),
				"kafka->skein.enabled=true", "kafka->skein.topics="+topic, "skein->kafka.emit.heartbeats.enabled=false",
				"replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
				"replication.factor=3", "offset-syncs.topic.replication.factor=1", "tasks.max=2",
				"skein.producer.compression.type=lz4", "skein.producer.batch.size=262144", "skein.producer.linger.ms=20",
			))
		harness.StartProcess(b, "MirrorMaker", timeout, cmd)
		measure(b, c, func() time.Duration {
			process, err := procfs.NewProc(cmd.Process.Pid)
			must(b, err)
			stat, err := process.Stat()
			must(b, err)
			return time.Duration(stat.CPUTime() * float64(time.Second))
		})
	})
}

func bootstrapOf(c *harness.Cluster) string {
	port := fmt.Sprint(":", harness.KafkaPort)
	return strings.Join(c.Hosts, port+",") + port
}
