//go:build !linux

package localdb

import "os"

// syncWAL makes the current write-ahead log durable. Only badger can sync the pages that it has mapped.
func (db *DB) syncWAL(*os.File) error { return db.badger.Sync() }
