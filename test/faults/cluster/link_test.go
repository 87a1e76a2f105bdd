//go:build cluster

package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

// An idempotent producer writes through a mirror while a leader is killed and the topic is promoted.
// Each record must be stored once, in order, at the offset that was acknowledged.
func TestLinkCutoverThroughAKill(t *testing.T) {
	t.Parallel()
	const partitions = 3
	port := strconv.Itoa(harness.KafkaPort)
	source := harness.Start(t, harness.Options{Env: map[string]string{"SKEIN_KAFKA_PORT": port}})
	source.CreateTopic(t, "orders", partitions, "")
	file := filepath.Join(t.TempDir(), "links.yaml")
	if err := os.WriteFile(file, fmt.Appendf(nil, "links: [{name: old, servers: %q, topics: orders, jobs: false}]", source.Addr(harness.KafkaPort)), 0o600); err != nil {
		t.Fatal(err)
	}
	c := harness.StartCluster(t, harness.ClusterOptions{Env: map[string]string{"SKEIN_KAFKA_PORT": port, "SKEIN_LINKS_FILE": file}})
	link := func(args ...string) {
		binary, _ := harness.Binary() // the cluster runs it
		out, err := exec.CommandContext(t.Context(), binary, append([]string{"link", "--broker", c.Live()[0].Host}, args...)...).CombinedOutput()
		if t.Logf("%s", out); err != nil {
			t.Fatal(err)
		}
	}
	link("sync", "old")
	producer, err := kgo.NewClient(kgo.SeedBrokers(c.Hosts[0]+":"+port, c.Hosts[1]+":"+port, c.Hosts[2]+":"+port), kgo.DefaultProduceTopic("orders"),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MaxBufferedRecords(30), kgo.MetadataMinAge(100*time.Millisecond), kgo.UnknownTopicRetries(-1))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()

	var acked atomic.Int64
	var writing sync.WaitGroup
	var stop atomic.Bool
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer writing.Wait()
	defer cancel()
	writing.Go(func() {
		for i := int64(0); !stop.Load() && ctx.Err() == nil; i++ {
			producer.Produce(ctx, &kgo.Record{Partition: int32(i % partitions), Value: fmt.Append(nil, i)}, func(r *kgo.Record, err error) {
				if acked.Add(1); (err != nil || r.Offset != i/partitions) && !stop.Swap(true) {
					t.Errorf("record %d: offset %d, %v", i, r.Offset, err)
				}
			})
		}
	})
	progress := func() {
		goal := acked.Load() + 300
		harness.Eventually(t, time.Minute, "300 more records", func() bool { return acked.Load() >= goal || t.Failed() })
	}
	progress()
	c.Kill(c.Broker(0).Topic(t, "orders").Logs[0].Leader)
	progress()
	link("promote", "old", "--quiet-period=1s")
	progress()
	stop.Store(true)
	writing.Wait()
	if err := producer.Flush(ctx); err != nil {
		t.Fatal(err)
	}

	var stored [][]harness.Record
	harness.Eventually(t, time.Minute, "all records", func() bool {
		stored = c.Live()[0].ReadAll(t, "orders", partitions)
		return int64(len(stored[0])+len(stored[1])+len(stored[2])) == acked.Load()
	})
	for p, records := range stored {
		for _, r := range records {
			if want := fmt.Sprint(r.Offset*partitions + int64(p)); string(r.Value) != want {
				t.Fatalf("partition %d has %s at offset %d, want %s", p, r.Value, r.Offset, want)
			}
		}
	}
}
