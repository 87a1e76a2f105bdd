package claim

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// PlaceOf returns a value that stays the same when a directory is renamed or its volume is mounted
// elsewhere, and that differs in a copy of its files: the time of its creation, or else its inode.
func PlaceOf(dir string) string {
	var x unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, dir, 0, unix.STATX_BTIME, &x) == nil && x.Mask&unix.STATX_BTIME != 0 && x.Btime.Sec != 0 {
		return fmt.Sprintf("created %d.%09d", x.Btime.Sec, x.Btime.Nsec)
	}
	var s unix.Stat_t
	_ = unix.Stat(dir, &s) // the broker has just opened it
	return fmt.Sprintf("inode %d", s.Ino)
}
