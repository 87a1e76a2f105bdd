//go:build faults

package crashes

import (
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// Lowering the size limit frees space on every replica, although all records are in one active
// segment and no disk has a free byte.
func TestLowerLimitOnFullDisks(t *testing.T) {
	t.Parallel()
	const records, kept = 80, 4 // of 256 KiB each
	disks := []string{smallDisk(t, 64), smallDisk(t, 64), smallDisk(t, 64)}
	c := harness.StartCluster(t, harness.ClusterOptions{Prepare: func(i int, o *harness.Options) {
		o.Dir = filepath.Join(disks[i], "broker")
	}})
	b := c.Broker(0)
	b.CreateTopic(t, "large", 1, "")
	incompressible := rand.NewChaCha8([32]byte{})
	produce := func() int {
		value := make([]byte, 256<<10)
		_, _ = incompressible.Read(value)
		r, err := b.Do("POST", harness.ProducePort, "/v1/topic/large/messages", value, "Content-Type", "application/octet-stream")
		must(t, err)
		return r.Status
	}
	for i := range records {
		if status := produce(); status != http.StatusOK {
			t.Fatalf("record %d: status %d", i, status)
		}
	}
	c.WaitAlike(t, "large")
	for _, disk := range disks {
		fill(t, filepath.Join(disk, "foreign"))
	}
	if status := produce(); status != http.StatusInsufficientStorage {
		t.Fatalf("produce on full disks: status %d", status)
	}

	b.Must(t, http.StatusOK, "PATCH", harness.AdminPort, "/v1/topics/large", `{"config":{"retentionBytes":1048576}}`)
	for _, disk := range disks {
		harness.Eventually(t, time.Minute, "space is freed on "+disk, func() bool { return free(t, disk) > 18<<20 })
	}
	for _, replica := range c.Live() {
		log := replica.Topic(t, "large").Logs[0]
		got, damaged, _ := replica.ReadPartition(t, "large", 0, log.Start)
		if log.Start != records-kept || len(got) != kept || len(damaged) > 0 {
			t.Errorf("%s: log %+v has %d readable records; damaged: %v", replica.Host, log, len(got), damaged)
		}
	}
	harness.Eventually(t, time.Minute, "produce succeeds", func() bool { return produce() == http.StatusOK })
}
