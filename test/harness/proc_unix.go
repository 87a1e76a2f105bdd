//go:build unix

package harness

import (
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// CPU returns the processor time that the broker has used. It reads the process's CPU clock,
// because /proc counts in steps of 10 ms.
func (b *Broker) CPU(t testing.TB) time.Duration {
	t.Helper()
	clock := int32(^b.PID()<<3 | 2) // as clock_getcpuclockid(3) on Linux
	var used unix.Timespec
	if err := unix.ClockGettime(clock, &used); err != nil {
		t.Fatal(err)
	}
	return time.Duration(used.Nano())
}

// Pause stops a broker with SIGSTOP, as a machine that hangs. Resume lets it go on.
func (c *Cluster) Pause(i int)  { c.Broker(i).Signal(syscall.SIGSTOP) }
func (c *Cluster) Resume(i int) { c.Broker(i).Signal(syscall.SIGCONT) }
