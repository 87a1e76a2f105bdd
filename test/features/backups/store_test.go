//go:build integration || cluster

package backups

import (
	"crypto/rand"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const tieredTopic = `{"name":"t","partitions":1,"config":{"remoteStorage":true,"localRetentionMs":1}}`

// startOn runs a broker on a given data directory and store.
func startOn(t *testing.T, dir string, store *storetest.Memory) backedUp {
	return backedUp{nodetest.StartWithStore(t, store, "--data-dir="+dir, "--backup-interval=100ms"), t, store}
}

// awaitMetric waits for a line of the metrics page.
func (b backedUp) awaitMetric(line string) {
	b.t.Helper()
	nodetest.Await(b.t, line, func() bool {
		resp, err := http.Get("http://" + b.MetricsAddr + "/metrics")
		b.must(err)
		defer resp.Body.Close()
		page, err := io.ReadAll(resp.Body)
		return err == nil && strings.Contains(string(page), "\n"+line+"\n")
	})
}

// create takes a cut on request.
func (b backedUp) create() *cut.Cut {
	b.t.Helper()
	var info cut.Info
	b.Do("POST /v1/backups", "", &info)
	c, err := cut.Load(b.t.Context(), b.store, info.Key)
	b.must(err)
	return c
}

func (b backedUp) objects() []string {
	return slices.DeleteFunc(b.store.Keys(), func(key string) bool { return !strings.HasPrefix(key, "topics/") })
}

// evictOne stores one record that only the store has.
func (b backedUp) evictOne() {
	b.Do("POST /v1/topics", tieredTopic, nil)
	b.Add("t", 0, client.Record{Value: []byte("1")})
	b.awaitMetric("skein_archive_evicted_offsets_total 1")
}

func (b backedUp) awaitConsole(text string) {
	b.t.Helper()
	nodetest.Await(b.t, text+" in the console", func() bool { return strings.Contains(b.get("/ui/cluster/backups"), text) })
}

// A lifecycle rule removes an object of a topic that is not tiered.
func TestLostObjectIsUploadedAgain(t *testing.T) {
	integration.Test(t)
	b := start(t)
	b.Create("t", 1)
	for range 9 {
		value := make([]byte, 1_000_000)
		_, _ = rand.Read(value)
		b.Add("t", 0, client.Record{Value: value})
	}
	nodetest.Await(t, "a cut that relies on an object", func() bool { return b.create().Logs[0].Archived > 0 })
	before := b.create()
	b.must(b.store.Delete(t.Context(), b.objects()[0]))
	nodetest.Await(t, "the upload", func() bool { return len(b.objects()) > 0 })
	for _, c := range []*cut.Cut{before, b.create()} {
		if n := len(b.values(c, "t")); n != 9 {
			t.Errorf("the cut from %s has %d records", c.Time, n)
		}
	}
	b.awaitMetric("skein_backup_damaged_partitions 0")
}

func TestChangedURLIsRecognized(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	dir := t.TempDir()
	b := startOn(t, dir, storetest.NewMemory())
	b.evictOne()
	b.Stop()
	original := b.store

	b = startOn(t, dir, storetest.NewMemory())
	b.awaitConsole("is not the one that this cluster has been using")
	b.awaitMetric("skein_backup_cut_age_seconds +Inf")
	if keys := slices.DeleteFunc(b.store.Keys(), func(key string) bool { return strings.HasPrefix(key, "checks/") }); len(keys) > 0 {
		t.Errorf("the other store has %q", keys)
	}
	b.Do("POST /v1/backups/adopt", "", nil)
	b.awaitMetric("skein_backup_damaged_partitions 1")
	b.awaitMetric("skein_backup_cut_age_seconds +Inf")
	b.awaitConsole("t/0: objects under")

	objects, err := original.List(t.Context(), "topics/")
	b.must(err)
	for _, o := range objects {
		content, err := original.Get(t.Context(), o.Key, 0, o.Size)
		b.must(err)
		b.must(b.store.Put(t.Context(), o.Key, content))
	}
	if got := b.values(b.create(), "t"); !slices.Equal(got, []string{"1"}) {
		t.Errorf("values = %q", got)
	}
}

// copyDir copies a data directory as the manual says.
func copyDir(t *testing.T, dir string) string {
	to := filepath.Join(t.TempDir(), "copy")
	if out, err := exec.Command("cp", "-a", "--sparse=always", dir, to).CombinedOutput(); err != nil {
		t.Skipf("cannot copy a sparse directory: %v: %s", err, out)
	}
	return to
}

func TestCopyOfTheClusterLeavesTheStoreAlone(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	dir := t.TempDir()
	b := startOn(t, dir, storetest.NewMemory())
	b.evictOne()
	b.Stop()

	clone := startOn(t, copyDir(t, dir), b.store) // before the original
	clone.awaitConsole("belongs to another copy of this cluster")
	if n := len(clone.Stored("t", 0)); n != 1 {
		t.Errorf("the copy reads %d records", n)
	}
	clone.Do("DELETE /v1/topics/t", "", nil)
	b = startOn(t, dir, b.store)
	if got := b.values(b.create(), "t"); !slices.Equal(got, []string{"1"}) {
		t.Errorf("values = %q", got)
	}
	clone.awaitMetric("skein_object_store_owned 0")
	clone.awaitMetric(`skein_backup_cuts_total{outcome="consistent"} 0`)

	clone.Do("POST /v1/backups/adopt", "", nil)
	b.awaitMetric("skein_object_store_owned 0")
}

// mountPoint is a symbolic link that stands for the mount point of a volume.
type mountPoint struct{ path, volume, bare string }

func newMountPoint(t *testing.T, volume string) mountPoint {
	m := mountPoint{filepath.Join(t.TempDir(), "store"), volume, t.TempDir()}
	m.set(t, true)
	return m
}

func (m mountPoint) set(t *testing.T, mounted bool) {
	if err := os.Symlink(map[bool]string{true: m.volume, false: m.bare}[mounted], m.path+".new"); err != nil {
		t.Skip(err)
	}
	if err := os.Rename(m.path+".new", m.path); err != nil {
		t.Fatal(err)
	}
}

func TestNothingIsEvictedToABareMountPoint(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	m := newMountPoint(t, t.TempDir())
	b := backedUp{Broker: nodetest.Start(t, "--archive-url=file://"+m.path, "--backup-interval=0"), t: t}
	b.evictOne()
	m.set(t, false)
	b.Add("t", 0, client.Record{Value: []byte("2")})
	b.awaitMetric("skein_object_store_owned 0")
	b.awaitMetric("skein_archive_evicted_offsets_total 1")
	m.set(t, true)
	b.awaitMetric("skein_archive_evicted_offsets_total 2")
	if records := b.Stored("t", 0); len(records) != 2 {
		text, _ := json.Marshal(records)
		t.Errorf("records: %s", text)
	}
}
