package vfs

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// Space implements FS.
func (OS) Space(name string) (Space, error) {
	var st unix.Statfs_t
	for {
		if err := unix.Statfs(name, &st); err == nil {
			return spaceOf(&st, isRoot()), nil
		} else if err != unix.EINTR {
			return Space{}, fmt.Errorf("statfs %s: %w", name, err)
		}
	}
}

func spaceOf(st *unix.Statfs_t, root bool) Space {
	unit := cmp.Or(int64(st.Frsize), int64(st.Bsize)) // Bsize is only the preferred size of a transfer
	s := Space{Total: int64(st.Blocks) * unit, Free: int64(st.Bavail) * unit, CopyOnWrite: isBtrfs(st)}
	// Once another root process has taken ext4's reserved blocks, released space never shows as
	// available. ext4 keeps 2% of its blocks, at most 4096, even from root.
	if root && uint32(st.Type) == unix.EXT4_SUPER_MAGIC {
		s.Privileged = max(0, int64(st.Bfree)-int64(st.Bavail)-min(int64(st.Blocks)/40, 4096)) * unit
	}
	return s
}

func isBtrfs(st *unix.Statfs_t) bool { return uint32(st.Type) == unix.BTRFS_SUPER_MAGIC }

// isRoot reports whether this process is the machine's root, and not only that of a user namespace.
var isRoot = sync.OnceValue(func() bool {
	ids, _ := os.ReadFile("/proc/self/uid_map")
	first := strings.Fields(string(ids))
	return os.Geteuid() == 0 && len(first) > 1 && first[0] == "0" && first[1] == "0"
})

// Fallocate allocates the first size bytes of a file. On btrfs it creates extents of ExtentBytes, so
// that a truncation can free a part of them.
func Fallocate(fd int, size int64) error {
	var st unix.Statfs_t
	if unix.Fstatfs(fd, &st) != nil || !isBtrfs(&st) {
		return unix.Fallocate(fd, 0, 0, size)
	}
	for at := int64(0); at < size; at += ExtentBytes {
		if err := unix.Fallocate(fd, 0, at, min(ExtentBytes, size-at)); err != nil {
			return err
		}
	}
	return nil
}

// DisableCopyOnWrite makes btrfs overwrite the files that are later created in dir in place, so that
// their preallocated space lasts. It has no effect elsewhere.
func DisableCopyOnWrite(dir string) error {
	const noCOW = 0x00800000 // FS_NOCOW_FL
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil || !isBtrfs(&st) {
		return err
	}
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	flags, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS)
	if err != nil || flags&noCOW != 0 {
		return err
	}
	return unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, int(flags|noCOW))
}
