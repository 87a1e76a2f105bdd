//go:build faults

package crashes

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

var shortDefaultAge = map[string]string{"SKEIN_RETENTION_AGE": "1s"}

// abandon creates a group on the topic of its name, whose only member leaves without a commit.
func abandon(t *testing.T, b *harness.Broker, name string) {
	t.Helper()
	b.Register(t, name, name, name)
	b.Must(t, http.StatusOK, "POST", harness.AdminPort, "/v1/consumer/goodbye?consumerId="+name, "")
}

func deletedRecords(t *testing.T, b *harness.Broker, topic string) (n int64) {
	t.Helper()
	for _, log := range b.Topic(t, topic).Logs {
		n += log.Start
	}
	return n
}

// awaitRetention returns once retention has deleted a record that is newer than all earlier ones, on
// whichever broker leads it.
func awaitRetention(t *testing.T, b *harness.Broker, topic string) {
	t.Helper()
	const partitions = 12
	b.CreateTopic(t, topic, partitions, "")
	writeToPartitions(t, b, topic, partitions, partitions)
	harness.Eventually(t, time.Minute, "retention has run", func() bool { return deletedRecords(t, b, topic) == partitions })
}

func writeToPartitions(t *testing.T, b *harness.Broker, topic string, partitions, records int) {
	t.Helper()
	for i := range records {
		b.Must(t, http.StatusOK, "POST", harness.ProducePort, fmt.Sprintf("/v1/topic/%s/messages?partition=%d", topic, i%partitions), "1")
	}
}

// A forgotten group holds a topic whose writes fill the disks twice. All of them succeed, no disk comes near its
// alert, and a group with a small backlog loses nothing. In a cluster, the disks are unequal, and the
// smallest is then replaced while its broker's partitions fail over.
func TestForgottenGroupOnSmallDisks(t *testing.T) {
	t.Parallel()
	for _, sizes := range [][]int{{128}, {128, 192, 192}} {
		t.Run(fmt.Sprint(len(sizes)), func(t *testing.T) { testForgottenGroup(t, sizes) })
	}
}

func testForgottenGroup(t *testing.T, sizes []int) {
	const recordBytes, records, burst = 256 << 10, 1024, 64
	var disks []string
	for _, mib := range sizes {
		disks = append(disks, smallDisk(t, mib))
	}
	c := harness.StartCluster(t, harness.ClusterOptions{Size: len(sizes), Env: shortDefaultAge, Prepare: func(i int, o *harness.Options) {
		o.Dir = filepath.Join(disks[i], "broker")
	}})
	b := c.Broker(len(sizes) - 1)
	b.CreateTopic(t, "forgotten", 1, "")
	b.CreateTopic(t, "away", 4, "")
	abandon(t, b, "forgotten")
	abandon(t, b, "away")
	writeToPartitions(t, b, "away", 4, 20)

	incompressible := rand.NewChaCha8([32]byte{})
	value := make([]byte, recordBytes)
	pace := time.Tick(time.Second / burst) // 16 MiB are younger than the age limit
	for i := range records {
		<-pace
		_, _ = incompressible.Read(value)
		r, err := b.Do("POST", harness.ProducePort, "/v1/topic/forgotten/messages", value, "Content-Type", "application/octet-stream")
		if err != nil || r.Status != http.StatusOK {
			t.Fatalf("record %d: status %d, %v: %s", i, r.Status, err, r.Body)
		}
		for j, disk := range disks {
			if left := free(t, disk); left < int64(sizes[j])<<20/5 {
				t.Fatalf("after record %d, disk %d has only %d MiB free", i, j, left>>20)
			}
		}
	}

	if len(sizes) > 1 {
		c.Kill(0)
		c.WaitServing(t, time.Minute)
	}
	awaitRetention(t, b, "probe")
	lost := deletedRecords(t, b, "forgotten")
	t.Logf("%d of %d records gave way", lost, records)
	if kept := (records - lost) * recordBytes; lost == 0 || kept < 16<<20 {
		t.Errorf("%d records gave way, and %d MiB remain", lost, kept>>20)
	}
	if n := deletedRecords(t, b, "away"); n != 0 {
		t.Errorf("the small backlog has lost %d records", n)
	}

	if len(sizes) > 1 {
		disks[0] = smallDisk(t, 48) // too small for what the others hold
		c.Start(t, 0)
		c.WaitWhole(t, 2*time.Minute)
	}
	b.Register(t, "returned", "forgotten", "forgotten")
	harness.Eventually(t, time.Minute, "the group is told of its loss", func() bool {
		r, err := b.Do("POST", harness.AdminPort, "/v1/consumer/poll?consumerId=returned&maxRecords=1&wait=1s&ack=none", nil, "Accept", "application/vnd.skein.records+json")
		return err == nil && strings.HasPrefix(r.Header.Get("Skein-Skipped"), "forgotten/0:0-")
	})
}

// Up to release 0.10.0, groups held nothing. One that retention had already passed must not start to.
func TestUpgradeKeepsUnreadRecordsExceptForAbandonedGroups(t *testing.T) {
	t.Parallel()
	const partitions = 2
	options := harness.Options{Binary: harness.ReleasedBroker(t, harness.LastRelease), Dir: t.TempDir(), Env: shortDefaultAge}
	restart := func(b *harness.Broker) *harness.Broker {
		_, err := b.Stop(time.Minute)
		must(t, err)
		return harness.Start(t, options)
	}
	b := harness.Start(t, options)
	for _, name := range []string{"abandoned", "away"} {
		b.CreateTopic(t, name, partitions, "")
		abandon(t, b, name)
	}
	writeToPartitions(t, b, "abandoned", partitions, 2)
	awaitRetention(t, b, "before")

	options.Env = map[string]string{"SKEIN_RETENTION_AGE": "7d"}
	b = restart(b)
	writeToPartitions(t, b, "abandoned", partitions, 20)
	writeToPartitions(t, b, "away", partitions, 20)

	options.Binary = ""
	b = restart(b)
	if abandoned, away := deletedRecords(t, b, "abandoned"), deletedRecords(t, b, "away"); abandoned != 2 || away != 0 {
		t.Fatalf("after the upgrade, the topics lack %d and %d records, want 2 and 0", abandoned, away)
	}

	options.Env = shortDefaultAge
	b = restart(b)
	awaitRetention(t, b, "after")
	if abandoned, away := deletedRecords(t, b, "abandoned"), deletedRecords(t, b, "away"); abandoned != 22 || away != 0 {
		t.Errorf("the topics lack %d and %d records, want 22 and 0", abandoned, away)
	}
}
