package main

import (
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Three replicas write about prefaultBytes in prefaultWindow at full load.
const (
	prefaultBytes  = 3 << 30
	prefaultWindow = 2 * time.Second
)

// prefaultMemory touches free memory and releases it again. A hypervisor may take back free pages,
// and their next use is then charged to the broker that fills the page cache. That can double the
// CPU time of a round, depending on what ran before.
func prefaultMemory(window time.Duration) error {
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return os.NewSyscallError("sysinfo", err)
	}
	written := prefaultBytes * min(1, window.Seconds()/prefaultWindow.Seconds())
	size := min(uint64(written), uint64(info.Freeram)*uint64(info.Unit)/2)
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

// pageReports returns how often this virtual machine has reported free memory to its hypervisor, or 0.
// After much memory was freed, Linux does so every 2 s for half a minute. The disk can stop for tens
// of milliseconds each time, which would set the tail latency of the next system to be measured.
func pageReports() (n int) {
	interrupts, _ := os.ReadFile("/proc/interrupts")
	for _, field := range strings.Fields(submatch(`(?m)^ *\d+:([\d ]+) .*-reporting_vq$`, string(interrupts))) {
		count, _ := strconv.Atoi(field)
		n += count
	}
	return n
}

// awaitPageReports waits, for a minute at most, until the reports have stopped.
func (run *runner) awaitPageReports() {
	for i := 0; i < 24 && pageReports() != run.pageReports; i++ {
		run.pageReports = pageReports()
		time.Sleep(2500 * time.Millisecond)
	}
}
