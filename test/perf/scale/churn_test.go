//go:build cluster

package scale

import (
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	churnFor   = flag.Duration("churn-for", time.Minute, "duration of BenchmarkChurn; tombstones level off after 10 minutes")
	churnEvery = flag.Duration("churn-every", time.Second, "time between the cycles of BenchmarkChurn")
)

const (
	commitsPerCycle = 10
	churnSamples    = 15
)

// BenchmarkChurn prints the sizes of one of three brokers over time; goal is the heap size at which
// the garbage collector runs next. Each cycle creates, uses and deletes a topic, an HTTP group and a
// Kafka group. It also writes records with idempotency keys to a permanent topic, and commits each one.
func BenchmarkChurn(b *testing.B) {
	c := harness.StartCluster(b, harness.ClusterOptions{Env: map[string]string{
		"SKEIN_KAFKA_PORT": fmt.Sprint(harness.KafkaPort), "SKEIN_PPROF": "true",
	}})
	first := c.Broker(0)
	kafka, err := kgo.NewClient(kgo.SeedBrokers(first.Addr(harness.KafkaPort)))
	if err != nil {
		b.Fatal(err)
	}
	defer kafka.Close()
	first.CreateTopic(b, "steady", 1, `{"retentionBytes":65536}`)
	first.Register(b, "steady", "steady", "steady")
	var steady topology.Topic
	first.MustJSON(b, &steady, "GET", harness.AdminPort, "/v1/topics/steady", "")

	fmt.Println("seconds cycles RSS-MiB goal-MiB goroutines files series tombstones log-dirs db-KiB topics-KiB offsets-KiB groups-KiB")
	tick, began := time.NewTicker(*churnEvery), time.Now()
	defer tick.Stop()
	used := cpuDuring(b, c.Live(), func() {
		for cycle, sample := 1, 1; sample <= churnSamples; cycle++ {
			broker := c.Broker(cycle % c.Size())
			churnOnce(b, broker, kadm.NewClient(kafka), fmt.Sprint("churn-", cycle))
			for i := range commitsPerCycle {
				produceAndCommit(b, broker, "steady", fmt.Sprint(cycle, "-", i))
			}
			if time.Since(began) >= *churnFor*time.Duration(sample)/churnSamples {
				fmt.Printf("%7.0f %6d %s\n", time.Since(began).Seconds(), cycle, sizes(b, first, steady))
				sample++
			}
			<-tick.C
		}
	})
	b.ReportMetric(100*used.Seconds()/time.Since(began).Seconds(), "CPU-%")
	reportMemory(b, c.Live())
}

// churnOnce uses name for a topic, a consumer and groups, and deletes them again.
func churnOnce(b *testing.B, broker *harness.Broker, admin *kadm.Client, name string) {
	broker.CreateTopic(b, name, 3, "")
	broker.Register(b, name, name, name)
	produceAndCommit(b, broker, name, name)
	broker.Must(b, 200, "POST", harness.AdminPort, "/v1/consumer/goodbye?commit=false&consumerId="+name, "")
	offsets := kadm.Offsets{name: {0: {Topic: name, LeaderEpoch: -1}}}
	if err := admin.CommitAllOffsets(b.Context(), "kafka-"+name, offsets); err != nil {
		b.Fatal(err)
	}
	for _, path := range []string{"groups/" + name, "groups/kafka-" + name, "topics/" + name} {
		harness.Eventually(b, time.Minute, path+" is deleted", func() bool {
			r, err := broker.Do("DELETE", harness.AdminPort, "/v1/"+path, nil)
			return err == nil && r.Status == 204
		})
	}
}

// produceAndCommit writes one record, which the consumer with the topic's name then commits.
func produceAndCommit(b *testing.B, broker *harness.Broker, topic, key string) {
	broker.Must(b, 200, "POST", harness.AdminPort, "/v1/topic/"+topic+"/messages", "1", "Idempotency-Key", key)
	harness.Eventually(b, time.Minute, "a record of "+topic+" is committed", func() bool {
		records, id, err := broker.Poll(topic, "wait=1s&ack=none")
		if err != nil || len(records) == 0 {
			return false
		}
		r, err := broker.Do("POST", harness.AdminPort, "/v1/consumer/commit?consumerId="+topic+"&ack="+id, nil)
		return err == nil && r.Status == 204
	})
}

func sizes(b *testing.B, broker *harness.Broker, steady topology.Topic) string {
	logs := filepath.Join(broker.Dir, "data", "logs")
	dirs, err := os.ReadDir(logs)
	if err != nil {
		b.Fatal(err)
	}
	metrics := broker.Must(b, 200, "GET", harness.MetricsPort, "/metrics", "").Body
	return fmt.Sprintf("%7d %8.1f %10.0f %5d %6d %10.0f %8d %6d %10d %11d %10d",
		broker.RSS(b)>>20, broker.Metric(b, "go_memstats_next_gc_bytes")/(1<<20), broker.Metric(b, "go_goroutines"),
		broker.OpenFiles(b), strings.Count(metrics, "\nskein_"), broker.Metric(b, "skein_topic_tombstones"), len(dirs),
		diskKiB(broker.Dir, "db"), diskKiB(logs, topology.TopicsTopic.ID.String()),
		diskKiB(logs, topology.PositionsTopic(steady.ID).String()), diskKiB(logs, topology.GroupsTopic.ID.String()))
}

// diskKiB returns the space allocated to the files below a directory, like du.
func diskKiB(path ...string) (kib int64) {
	_ = filepath.WalkDir(filepath.Join(path...), func(path string, _ fs.DirEntry, err error) error {
		var stat syscall.Stat_t
		if err == nil && syscall.Stat(path, &stat) == nil { // files come and go
			kib += stat.Blocks / 2
		}
		return nil
	})
	return kib
}
