package localdb

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"
	"github.com/dgraph-io/badger/v4/table"
)

// checkTables verifies the tables against the manifest's list with badger's own readers, and changes nothing.
// It must run before badger.Open, which deletes unlisted tables and panics on some corrupt ones in
// goroutines where the panic cannot be recovered.
func (db *DB) checkTables(listed map[uint64]badger.TableManifest) error {
	var newest uint64
	for id := range listed {
		version, err := db.checkTable(id)
		if err != nil {
			return err
		}
		newest = max(newest, version)
	}
	if logs, err := listFiles(db.kv, ".mem"); err != nil || len(logs) > 0 {
		return err // after a crash, an unlisted table may be an unfinished flush
	}
	paths, err := listFiles(db.kv, ".sst")
	if err != nil {
		return err
	}
	for _, path := range paths {
		id, ok := table.ParseFileID(path)
		if _, isListed := listed[id]; !ok || isListed {
			continue
		}
		if version, err := db.checkTable(id); err == nil && version > newest {
			return db.damaged("%s does not list table %s", badger.ManifestFilename, filepath.Base(path))
		}
	}
	return nil
}

// checkTable verifies every block of a table and returns the highest version in it.
func (db *DB) checkTable(id uint64) (version uint64, err error) {
	name := table.IDToFilename(id)
	b, err := os.ReadFile(filepath.Join(db.kv, name))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, db.damaged("table %s is missing", name)
	}
	if err != nil {
		return 0, err
	}
	defer func() {
		if recover() != nil || err != nil {
			err = db.damaged("table %s is truncated or fails its checksum", name)
		}
	}()
	t, err := table.OpenInMemoryTable(b, id, &table.Options{ChkMode: options.OnBlockRead})
	if err != nil {
		return 0, err
	}
	return t.MaxVersion(), t.VerifyChecksum()
}
