package harness

import (
	"errors"
	"maps"
	"os"
	"sync/atomic"
	"testing"
)

// TieredEnv, if set to 1, gives every cluster an archive in a directory, frequent backups and one
// second of local retention. The run then fails unless some records were read from an archive.
const TieredEnv = "SKEIN_TEST_TIERED"

var coldBytes atomic.Int64 // read from the archives of all clusters

func tiered() bool { return os.Getenv(TieredEnv) == "1" }

// withTiering adds the settings of TieredEnv, unless the test has an archive of its own.
func withTiering(t testing.TB, env map[string]string) map[string]string {
	if !tiered() || env["SKEIN_ARCHIVE_URL"] != "" {
		return env
	}
	all := map[string]string{"SKEIN_ARCHIVE_URL": "file://" + t.TempDir(), "SKEIN_LOCAL_RETENTION_AGE": "1s", "SKEIN_BACKUP_INTERVAL": "5s"}
	maps.Copy(all, env)
	return all
}

// checkArchive counts the cold reads of a broker whose test has ended.
func (b *Broker) checkArchive(t testing.TB) {
	if !tiered() || !b.Alive() {
		return
	}
	r, err := b.Do("GET", MetricsPort, "/metrics", nil)
	if err != nil {
		return // it is paused or cut off
	}
	cold := sumMetric(t, r.Body, "skein_archive_read_bytes_total")
	coldBytes.Add(int64(cold))
	t.Logf("broker %s evicted %.0f offsets and read %.0f bytes from its archive", b.Host, sumMetric(t, r.Body, "skein_archive_evicted_offsets_total"), cold)
	for _, name := range []string{"skein_archive_unreadable_total", "skein_archive_diverged_logs"} {
		if n := sumMetric(t, r.Body, name); n > 0 {
			t.Errorf("broker %s: %s is %g", b.Host, name, n)
		}
	}
}

func checkColdReads() error {
	if tiered() && coldBytes.Load() == 0 {
		return errors.New(TieredEnv + " is set, but no test read from an archive")
	}
	return nil
}
