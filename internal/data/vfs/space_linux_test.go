package vfs

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestSpaceOf(t *testing.T) {
	fullExt4 := unix.Statfs_t{Type: unix.EXT4_SUPER_MAGIC, Bsize: 4096, Frsize: 4096, Blocks: 1 << 20, Bfree: 4096 + 256}
	for name, c := range map[string]struct {
		st   unix.Statfs_t
		root bool
		want Space
	}{
		"virtiofs":     {unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Blocks: 1 << 17, Bfree: 512, Bavail: 256}, true, Space{Total: 512 << 20, Free: 1 << 20}},
		"no Frsize":    {unix.Statfs_t{Bsize: 4096, Blocks: 256}, false, Space{Total: 1 << 20}},
		"ext4":         {fullExt4, false, Space{Total: 4 << 30}},
		"ext4 as root": {fullExt4, true, Space{Total: 4 << 30, Privileged: 1 << 20}},
	} {
		if got := spaceOf(&c.st, c.root); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}
