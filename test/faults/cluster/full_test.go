//go:build cluster

package cluster

import (
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// startOnVolumes starts a cluster in which each broker has a tmpfs of the given size in MiB.
func startOnVolumes(t *testing.T, mib ...int) *harness.Cluster {
	t.Helper()
	return startOnVolumesWith(t, map[string]string{"SKEIN_KAFKA_PORT": strconv.Itoa(harness.KafkaPort)}, mib...)
}

func startOnVolumesWith(t *testing.T, env map[string]string, mib ...int) *harness.Cluster {
	t.Helper()
	c := harness.StartCluster(t, harness.ClusterOptions{Stopped: true, Env: env})
	return mountAndStart(t, c, mib...)
}

// mountAndStart gives the brokers of a stopped cluster their volumes, and creates the topic.
func mountAndStart(t *testing.T, c *harness.Cluster, mib ...int) *harness.Cluster {
	t.Helper()
	for i, size := range mib {
		if err := os.MkdirAll(c.Dirs[i], 0o755); err != nil {
			t.Fatal(err)
		}
		if err := syscall.Mount("tmpfs", c.Dirs[i], "tmpfs", 0, fmt.Sprintf("size=%dm", size)); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = syscall.Unmount(c.Dirs[i], syscall.MNT_DETACH) })
	}
	c.StartAll(t)
	c.WaitServing(t, 30*time.Second)
	c.Broker(0).CreateTopic(t, topic, partitions, "")
	return c
}

// kafkaVia returns a Kafka client that bootstraps from broker i.
func kafkaVia(t *testing.T, c *harness.Cluster, i int) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(net.JoinHostPort(c.Hosts[i], strconv.Itoa(harness.KafkaPort))),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.RecordDeliveryTimeout(30*time.Second), kgo.MetadataMinAge(100*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client
}

// postRandom writes one incompressible record over HTTP and returns the status.
func postRandom(t *testing.T, b *harness.Broker, name string, partition, size int) int {
	t.Helper()
	value := make([]byte, size)
	rand.Read(value)
	r, err := b.Do("POST", harness.ProducePort, fmt.Sprintf("/v1/topic/%s/messages?partition=%d", name, partition), value,
		"Content-Type", "application/octet-stream")
	if err != nil {
		t.Fatal(err)
	}
	return r.Status
}

// allPartitionsAcceptWrites writes to every partition through broker i, over HTTP and Kafka.
func allPartitionsAcceptWrites(t *testing.T, c *harness.Cluster, i int) {
	t.Helper()
	client := kafkaVia(t, c, i)
	for p := range partitions {
		if status := postRandom(t, c.Broker(i), topic, p, 100); status != http.StatusOK {
			t.Errorf("HTTP write to partition %d: status %d", p, status)
		}
		record := &kgo.Record{Topic: topic, Partition: int32(p), Value: []byte("v")}
		if err := client.ProduceSync(t.Context(), record).FirstErr(); err != nil {
			t.Errorf("Kafka write to partition %d: %v", p, err)
		}
	}
}

func leaderChanges(c *harness.Cluster) int {
	return strings.Count(c.Broker(0).Log(), "generation committed")
}

// staysPut checks that no leader changes for longer than a broker needs to fail back.
func staysPut(t *testing.T, c *harness.Cluster) {
	t.Helper()
	before := leaderChanges(c)
	time.Sleep(10 * time.Second)
	if n := leaderChanges(c) - before; n > 0 {
		t.Errorf("%d leader changes", n)
	}
}

func waitUntilLeads(t *testing.T, c *harness.Cluster, i, ranges int) {
	t.Helper()
	harness.Eventually(t, time.Minute, fmt.Sprintf("broker %d leads %d ranges", i, ranges), func() bool { return c.Leads(i) == ranges })
}

// O19: another program fills one disk again and again under load, also across a restart.
//
//ci:gate
func TestFullDisk(t *testing.T) {
	t.Parallel()
	c := startOnVolumes(t, 192, 192, 192)
	load := startLoads(t, c)
	load.writesGoOn(t, 20*time.Second)
	for restart := range 2 {
		for range 15 {
			fill(t, c, 1)
			time.Sleep(200 * time.Millisecond) // the broker releases some of its reserve meanwhile
		}
		waitUntilLeads(t, c, 1, 0)
		load.writesGoOn(t, 20*time.Second)
		if !c.Broker(1).Alive() {
			t.Fatal("the broker exited on a full disk")
		}
		if restart == 0 {
			c.Kill(1)
			fill(t, c, 1)
			c.Start(t, 1)
			// The broker frees space to open its database, and cannot open it if fill takes that first.
			c.WaitServing(t, time.Minute)
		}
	}
	unfill(t, c, 1)
	waitUntilLeads(t, c, 1, 1)
	load.stop(t)
}

// O19: records outgrow the smallest volume.
//
//ci:soak
func TestFullDiskOfASmallerVolume(t *testing.T) {
	t.Parallel()
	c := startOnVolumes(t, 256, 64, 256)
	c.Broker(0).CreateTopic(t, "bulk", partitions, "")
	for i := range 180 {
		if status := postRandom(t, c.Broker(1), "bulk", i%partitions, 500<<10); status != http.StatusOK {
			t.Errorf("write %d: status %d", i, status)
		}
	}
	waitUntilLeads(t, c, 1, 0)
	allPartitionsAcceptWrites(t, c, 1)
	staysPut(t, c)
	if !strings.Contains(c.Broker(1).Log(), "disk is not writable") {
		t.Error("the full broker logged no warning")
	}

	c.Kill(1) // its replacement copies what fits, and keeps accepting writes (P6)
	for _, dir := range []string{"data", "db"} {
		if err := os.RemoveAll(filepath.Join(c.Dirs[1], dir)); err != nil {
			t.Fatal(err)
		}
	}
	c.Start(t, 1)
	awaitOutput(t, c, "status", "repair is paused to leave disk space")
	waitUntilLeads(t, c, 1, 1)
	allPartitionsAcceptWrites(t, c, 1)
	staysPut(t, c)
	c.Broker(1).Must(t, http.StatusNoContent, "DELETE", harness.AdminPort, "/v1/topics/bulk", "")
	c.WaitWhole(t, time.Minute)
	allPartitionsAcceptWrites(t, c, 1)
}

// O19: the logs of one broker are read-only, while its database still works.
func TestReadOnlyLogs(t *testing.T) {
	t.Parallel()
	c := startOnVolumes(t, 128, 128, 128)
	logs := filepath.Join(c.Dirs[1], "data", "logs", c.Broker(0).Topic(t, topic).ID)
	if err := os.MkdirAll(logs, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("tmpfs", logs, "tmpfs", syscall.MS_RDONLY, "size=1m"); err != nil {
		t.Fatal(err)
	}
	allPartitionsAcceptWrites(t, c, 1)
	waitUntilLeads(t, c, 1, 0)
	staysPut(t, c)
	if err := syscall.Unmount(logs, syscall.MNT_DETACH); err != nil {
		t.Fatal(err)
	}
	waitUntilLeads(t, c, 1, 1)
	c.WaitWhole(t, time.Minute)
}

// With two or all disks full, leaders stay, reads and commits continue, and each way of freeing space works,
// even after the reserve is gone and all brokers were killed.
func TestFullDisksEverywhere(t *testing.T) {
	t.Parallel()
	c := startOnVolumes(t, 96, 96, 96)
	b := c.Broker(0)
	for _, name := range []string{"deleted", "retained", "trimmed"} {
		b.CreateTopic(t, name, 1, `{"segmentBytes":1048576}`)
		for range 12 {
			postRandom(t, b, name, 0, 500<<10)
		}
	}
	allPartitionsAcceptWrites(t, c, 0)
	b.CreateTopic(t, "compacted", 1, `{"cleanupPolicy":"compact"}`)
	for range 200 {
		b.MustProduce(t, "compacted", "key", rand.Text())
	}
	uncompacted := b.Topic(t, "compacted").Logs[0].Bytes
	c.WaitWhole(t, time.Minute)
	for _, full := range [][]int{{0, 1}, {0, 1, 2}} {
		fill(t, c, full...)
		harness.Eventually(t, 20*time.Second, "writes are rejected", func() bool {
			return postRandom(t, b, topic, 0, 100) == http.StatusInsufficientStorage
		})
		consumer := fmt.Sprint("c", len(full))
		b.Register(t, consumer, consumer, topic)
		harness.Eventually(t, 20*time.Second, "a poll returns records", func() bool {
			records, _, err := b.Poll(consumer, "wait=1s")
			return err == nil && len(records) > 0
		})
		b.Must(t, http.StatusNoContent, "POST", harness.ConsumePort, "/v1/consumer/commit?consumerId="+consumer, "")
		staysPut(t, c)
	}
	harness.Eventually(t, time.Minute, "compaction runs", func() bool { return b.Topic(t, "compacted").Logs[0].Bytes < uncompacted/2 })

	for range 10 { // each request makes the brokers release more of their reserves
		fill(t, c, 0, 1, 2)
		b.Must(t, http.StatusOK, "PATCH", harness.AdminPort, "/v1/topics/"+topic, fmt.Sprintf(`{"config":{"retentionBytes":%d}}`, time.Now().UnixMicro()))
	}
	c.Kill(0, 1, 2)
	fill(t, c, 0, 1, 2)
	c.StartAll(t)
	c.WaitServing(t, time.Minute)
	b = c.Broker(0)
	frees := func(what string, do func()) {
		t.Helper()
		fill(t, c, 0, 1, 2)
		do()
		harness.Eventually(t, 30*time.Second, what+" frees space", func() bool {
			return min(freeBytes(t, c, 0), freeBytes(t, c, 1), freeBytes(t, c, 2)) > 2<<20
		})
	}
	frees("topic deletion", func() { b.Must(t, http.StatusNoContent, "DELETE", harness.AdminPort, "/v1/topics/deleted", "") })
	frees("retention", func() {
		b.Must(t, http.StatusOK, "PATCH", harness.AdminPort, "/v1/topics/retained", `{"config":{"retentionBytes":1024}}`)
	})
	frees("DeleteRecords", func() {
		deleted, err := kadm.NewClient(kafkaVia(t, c, 0)).DeleteRecords(t.Context(), kadm.OffsetsList{{Topic: "trimmed", At: 12}}.Offsets())
		if err != nil || deleted["trimmed"][0].Err != nil {
			t.Fatalf("DeleteRecords: %+v, %v", deleted, err)
		}
	})
	unfill(t, c, 0, 1, 2)
	harness.Eventually(t, 20*time.Second, "writes resume", func() bool { return postRandom(t, b, topic, 0, 100) == http.StatusOK })
}

// fill takes the free space of brokers' volumes, as another program would.
func fill(t *testing.T, c *harness.Cluster, brokers ...int) {
	t.Helper()
	buf := make([]byte, 1<<20)
	for _, i := range brokers {
		f, err := os.OpenFile(filepath.Join(c.Dirs[i], "filler"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		for err == nil {
			_, err = f.Write(buf)
		}
		f.Close()
	}
}

func unfill(t *testing.T, c *harness.Cluster, brokers ...int) {
	t.Helper()
	for _, i := range brokers {
		if err := os.Remove(filepath.Join(c.Dirs[i], "filler")); err != nil {
			t.Fatal(err)
		}
	}
}

func freeBytes(t *testing.T, c *harness.Cluster, i int) int64 {
	t.Helper()
	var s syscall.Statfs_t
	if err := syscall.Statfs(c.Dirs[i], &s); err != nil {
		t.Fatal(err)
	}
	return int64(s.Bavail) * s.Bsize
}
