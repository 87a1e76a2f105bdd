//go:build cluster

package backups

import (
	"crypto/rand"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// mounted is a cluster whose brokers each have their own mount point of one volume.
type mounted struct {
	*harness.Cluster
	t      *testing.T
	volume string
	mounts []mountPoint
}

func newMounted(t *testing.T, volume string) mounted {
	c := mounted{t: t, volume: volume}
	for range 3 {
		c.mounts = append(c.mounts, newMountPoint(t, volume))
	}
	c.Cluster = harness.StartCluster(t, harness.ClusterOptions{Stopped: true, Prepare: func(i int, o *harness.Options) {
		o.Env["SKEIN_ARCHIVE_URL"], o.Env["SKEIN_BACKUP_INTERVAL"] = "file://"+c.mounts[i].path, "1s"
	}})
	return c
}

func (c mounted) start() {
	c.StartAll(c.t)
	c.WaitServing(c.t, time.Minute)
}

// backups runs a subcommand of "broker backups", which must succeed.
func (c mounted) backups(args ...string) string {
	c.t.Helper()
	binary, _ := harness.Binary() // Main has built it
	command := exec.Command(binary, append([]string{"backups"}, args...)...)
	command.Env = []string{"SKEIN_ARCHIVE_URL=file://" + c.volume, "SKEIN_BROKER=" + c.Broker(0).Addr(harness.AdminPort)}
	out, err := command.CombinedOutput()
	if err != nil {
		c.t.Fatalf("backups %s: %v\n%s", args, err, out)
	}
	return string(out)
}

func (c mounted) wantBackup(records int) {
	c.t.Helper()
	c.backups("create")
	if out := c.backups("verify", "--json"); !strings.Contains(strings.Join(strings.Fields(out), ""), fmt.Sprintf(`"records":%d,`, records)) {
		c.t.Fatalf("want %d records: %s", records, out)
	}
}

func (c mounted) await(broker int, metric string, value float64) {
	c.t.Helper()
	harness.Eventually(c.t, time.Minute, fmt.Sprint(metric, " is ", value), func() bool { return c.Broker(broker).Metric(c.t, metric) == value })
}

// evictOne returns the leader of a tiered partition with one evicted record.
func (c mounted) evictOne() int {
	c.Broker(0).CreateTopic(c.t, "t", 1, `{"remoteStorage":true,"localRetentionMs":1}`)
	c.Broker(0).MustProduce(c.t, "t", "key", "1")
	leader := c.Broker(0).Topic(c.t, "t").Logs[0].Leader
	c.await(leader, "skein_archive_evicted_offsets_total", 1)
	return leader
}

func TestVolumeIsMountedLate(t *testing.T) {
	t.Parallel()
	c := newMounted(t, t.TempDir())
	c.mounts[1].set(t, false)
	c.start()
	c.Broker(0).CreateTopic(t, "t", 3, "")
	const records = 60
	for i := range records {
		value := make([]byte, 300_000)
		_, _ = rand.Read(value)
		c.Broker(0).MustProduce(t, "t", fmt.Sprint(i), fmt.Sprintf(`"%x"`, value))
	}
	c.await(0, "skein_object_store_owned", 1)
	c.await(1, "skein_object_store_owned", 0)
	c.mounts[1].set(t, true)
	c.await(1, "skein_object_store_owned", 1)
	c.wantBackup(records)
}

func TestVolumeIsUnmountedOnTheLeader(t *testing.T) {
	t.Parallel()
	c := newMounted(t, t.TempDir())
	c.start()
	leader := c.evictOne()
	c.mounts[leader].set(t, false)
	c.Broker(0).MustProduce(t, "t", "key", "2")
	harness.Eventually(t, time.Minute, "the log names the cause", func() bool { return strings.Contains(c.Broker(leader).Log(), "mount its volume") })
	c.await(leader, "skein_archive_evicted_offsets_total", 1)
	c.mounts[leader].set(t, true)
	c.await(leader, "skein_archive_evicted_offsets_total", 2)
	if records, _, _ := c.Broker(0).ReadPartition(t, "t", 0, 0); len(records) != 2 {
		t.Errorf("%d records are readable", len(records))
	}
	c.wantBackup(2)
}

func TestCloneOwnsTheStoreOnlyOnceItAdoptsIt(t *testing.T) {
	t.Parallel()
	original := newMounted(t, t.TempDir())
	original.start()
	original.evictOne()
	original.wantBackup(1)
	clone := newMounted(t, original.volume)
	for i := range 3 {
		original.Stop(t, i)
	}
	for i := range 3 {
		clone.Restore(t, i, original.Dirs[i])
	}
	keys := func() []string {
		found, _ := filepath.Glob(filepath.Join(original.volume, "[^.]*", "*", "*"))
		return found
	}
	before := keys()
	clone.start()
	clone.Broker(0).MustProduce(t, "t", "key", "2")
	for i := range 3 {
		harness.Eventually(t, time.Minute, "the log names the cause", func() bool { return strings.Contains(clone.Broker(i).Log(), "another copy") })
	}
	if after := keys(); !slices.Equal(before, after) {
		t.Fatalf("the clone has changed %q to %q", before, after)
	}
	original.start()
	original.wantBackup(1)

	clone.backups("adopt", "--yes")
	for i := range 3 {
		clone.await(i, "skein_object_store_owned", 1)
	}
	harness.Eventually(t, 2*time.Minute, "the original notices", func() bool {
		return !slices.ContainsFunc(original.Live(), func(b *harness.Broker) bool { return b.Metric(t, "skein_object_store_owned") == 1 })
	})
	clone.wantBackup(2)
}
