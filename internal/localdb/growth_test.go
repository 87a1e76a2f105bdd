package localdb

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
)

// Overwritten and deleted keys are reclaimed, so the size depends on the live keys and not on the
// number of updates.
func TestSizeLevelsOff(t *testing.T) {
	integration.Test(t)
	db := openDB(t, t.TempDir())
	const perUpdate = 100
	value := make([]byte, 100)
	var peak int64
	for i := 0; db.wal.id < 16; i++ { // each log takes 1 MiB of updates
		err := db.Update(false, func(put func(key, value []byte), del func(key []byte)) {
			for k := range perUpdate {
				put(fmt.Appendf(nil, "overwritten/%d", k), value)
				put(fmt.Appendf(nil, "temporary/%d/%d", i, k), value)
				del(fmt.Appendf(nil, "temporary/%d/%d", i-1, k))
			}
		})
		if err != nil {
			t.Fatal(err)
		}
		db.background.Wait()
		bytes, _ := db.tables()
		peak = max(peak, bytes)
	}
	if limit := int64(compactTables+1) * memTable; peak > limit {
		t.Errorf("the tables took %d bytes for %d small keys, want at most %d", peak, 2*perUpdate, limit)
	}
}

var restarts = flag.Int("restarts", 2*maxDeletedTables, "number of restarts in TestRestartsLevelOff")

// Each stop flushes a table, and each start opens new logs. Between them, a broker's history moves on
// by some decisions.
func TestRestartsLevelOff(t *testing.T) {
	const (
		liveKeys   = 200
		perRestart = 40
	)
	value := make([]byte, 1<<10)
	dir := t.TempDir()
	for restart := range *restarts {
		db := openDB(t, dir)
		err := db.Update(false, func(put func(key, value []byte), del func(key []byte)) {
			for i := restart * perRestart; i < (restart+1)*perRestart; i++ {
				put(fmt.Appendf(nil, "decision/%d", i), value)
				del(fmt.Appendf(nil, "decision/%d", i-liveKeys))
			}
		})
		if err != nil {
			t.Fatal(err)
		}
		mustClose(t, db)

		files, bytes, manifest := usage(t, db.kv)
		if restart%(*restarts/10+1) == 0 {
			t.Logf("restart %d: %d files with %d bytes, of which the manifest has %d", restart, files, bytes, manifest)
		}
		if limit := int64(3 * liveKeys * len(value)); files > compactAlways+5 || bytes-manifest > limit {
			t.Fatalf("restart %d: %d files with %d bytes, want at most %d bytes", restart, files, bytes-manifest, limit)
		}
		if limit := int64(32 * (maxDeletedTables + compactAlways)); manifest > limit {
			t.Fatalf("restart %d: the manifest has %d bytes, want at most %d", restart, manifest, limit)
		}
	}
	if keys := len(dump(t, openDB(t, dir))); keys != liveKeys {
		t.Errorf("%d keys are left, want %d", keys, liveKeys)
	}
}

// usage returns the number of badger's files, their total size, and the size of the manifest.
func usage(t *testing.T, dir string) (files int, bytes, manifest int64) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range entries {
		info, err := entry.Info()
		if err != nil {
			t.Fatal(err)
		}
		bytes += info.Size()
		if entry.Name() == "MANIFEST" {
			manifest = info.Size()
		}
	}
	return len(entries), bytes, manifest
}
