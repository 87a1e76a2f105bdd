package localdb

import (
	"fmt"
	"path/filepath"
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

// Each stop flushes a table, and each start opens new logs.
func TestRestartsLeaveNoFiles(t *testing.T) {
	dir := t.TempDir()
	for range 2 * compactAlways {
		db := openDB(t, dir)
		db.background.Wait()
		mustClose(t, db)
	}
	if files, err := listFiles(filepath.Join(dir, "kv"), ".sst", ".vlog", ".mem"); err != nil || len(files) > compactAlways+2 {
		t.Errorf("files %v, error %v", files, err)
	}
}
