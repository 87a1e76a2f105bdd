package localdb

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// syncWAL makes a write-ahead log durable. On Linux, syncing the file includes the pages that badger
// wrote through its mapping. Badger's own Sync would flush the disk a second time for its value log,
// which stays empty here.
func (db *DB) syncWAL(log *os.File) error {
	raw, err := log.SyscallConn()
	if err != nil {
		return err
	}
	// Control fails only if DB.wrote has closed the log, which it syncs first.
	_ = raw.Control(func(fd uintptr) {
		for {
			err = unix.Fdatasync(int(fd))
			if !errors.Is(err, unix.EINTR) {
				return
			}
		}
	})
	return err
}
