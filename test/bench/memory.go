package main

import (
	"os"

	"golang.org/x/sys/unix"
)

// prefaultBytes is about what three replicas write in a default round at full load.
const prefaultBytes = 3 << 30

// prefaultMemory touches free memory and releases it again. A hypervisor may take back free pages,
// and their next use is then charged to the broker that fills the page cache. That can double the
// CPU time of a round, depending on what ran before.
func prefaultMemory() error {
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return os.NewSyscallError("sysinfo", err)
	}
	size := min(prefaultBytes, uint64(info.Freeram)*uint64(info.Unit)/2)
	region, err := unix.Mmap(-1, 0, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return os.NewSyscallError("mmap", err)
	}
	_ = unix.Madvise(region, unix.MADV_HUGEPAGE) // only makes it faster
	for i := 0; i < len(region); i += os.Getpagesize() {
		region[i] = 1
	}
	return os.NewSyscallError("munmap", unix.Munmap(region))
}
