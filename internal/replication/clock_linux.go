package replication

import (
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// BootClock returns a clock that never goes back and includes suspends of the machine (P8). It
// starts at the wall time of the call. Its times must not be compared with those of another clock.
func BootClock() func() time.Time {
	start := time.Now()
	wall := start.Round(0)
	clock := &bootClock{suspendedTotal: suspendedTime}
	before := suspendedTime()
	return func() time.Time {
		now := time.Now()
		return wall.Add(clock.elapsed(now.Sub(start), now.Round(0).Sub(wall)) - before)
	}
}

// bootClock derives CLOCK_BOOTTIME, which Go reads with a system call, from the two clocks that it
// reads without one. A suspend advances the wall clock but not the monotonic clock, so the kernel
// is asked only when their difference changes.
type bootClock struct {
	suspendedTotal func() time.Duration

	mu        sync.Mutex
	known     bool
	skew      time.Duration // wall minus monotonic time, when suspended was read
	suspended time.Duration
}

// elapsed returns the monotonic time plus all time spent suspended.
func (c *bootClock) elapsed(monotonic, wall time.Duration) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if skew := wall - monotonic; !c.known || (skew-c.skew).Abs() > 100*time.Microsecond {
		c.known, c.skew, c.suspended = true, skew, max(c.suspended, c.suspendedTotal())
	}
	return monotonic + c.suspended
}

// suspendedTime returns how long the machine has been suspended since it booted, or 0 if unknown.
// Preemption between the two readings lowers their difference, so it takes the highest of a few.
func suspendedTime() (total time.Duration) {
	for range 3 {
		var boot, monotonic unix.Timespec
		if unix.ClockGettime(unix.CLOCK_BOOTTIME, &boot) == nil && unix.ClockGettime(unix.CLOCK_MONOTONIC, &monotonic) == nil {
			total = max(total, time.Duration(boot.Nano()-monotonic.Nano()))
		}
	}
	return total
}
