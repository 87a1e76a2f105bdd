//go:build unix

package localdb

import (
	"os"

	"golang.org/x/sys/unix"
)

// syncWrites is the open flag that makes each write durable.
const syncWrites = unix.O_DSYNC

// tryLock returns EWOULDBLOCK if the file is already locked.
func tryLock(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) }

func duplicate(f *os.File) (fd int, err error) { return unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, 0) }
