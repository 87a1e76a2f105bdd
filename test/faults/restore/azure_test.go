//go:build kafka

package restore

import (
	"testing"

	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/test/harness"
)

// A cluster tiers and backs up to Azure Blob Storage, and another is restored from there.
func TestAzurite(t *testing.T) {
	t.Parallel()
	cfg := storetest.StartAzurite(t).Config("prod")
	store, err := objectstore.Open(cfg)
	must(t, err)
	env := []string{"SKEIN_ARCHIVE_URL=" + cfg.URL, "SKEIN_ARCHIVE_ENDPOINT=" + cfg.Endpoint, "SKEIN_ARCHIVE_SECRET_KEY=" + cfg.SecretKey}
	c := startCluster(t, 3, append(env, "SKEIN_BACKUP_INTERVAL=1s", "SKEIN_LOCAL_RETENTION_AGE=1s", "SKEIN_SEGMENT_BYTES=1MiB")...)
	want := c.fill("orders", "")
	harness.Eventually(t, timeout, "records are read from the archive", func() bool {
		if c.sum("skein_archive_evicted_offsets_total") > 0 {
			c.checkRecords("orders", want)
		}
		return c.sum("skein_archive_read_bytes_total") > 0
	})
	nextCut(t, store)
	output(t, c.command(env, "backups", "verify"))
	c.Kill(0, 1, 2)

	restored := startCluster(t, 1)
	output(t, restored.command(env, "restore", "--yes", "--skip", "tiering"))
	restored.checkRecords("orders", want)
}
