package harness

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// RSS is the resident memory of the broker in bytes.
func (b *Broker) RSS(t testing.TB) int64 {
	t.Helper()
	return b.memory(t, "VmRSS:")
}

// PeakRSS is the most resident memory that the broker ever had, in bytes.
func (b *Broker) PeakRSS(t testing.TB) int64 {
	t.Helper()
	return b.memory(t, "VmHWM:")
}

func (b *Broker) memory(t testing.TB, field string) int64 {
	t.Helper()
	for line := range strings.Lines(b.proc(t, "status")) {
		if rest, ok := strings.CutPrefix(line, field); ok {
			kib, err := strconv.ParseInt(strings.Fields(rest)[0], 10, 64)
			if err != nil {
				t.Fatal(err)
			}
			return kib << 10
		}
	}
	t.Fatalf("no %s in /proc", field)
	return 0
}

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

// OpenFiles counts the file descriptors of the broker.
func (b *Broker) OpenFiles(t testing.TB) int {
	t.Helper()
	fds, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", b.PID()))
	if err != nil {
		t.Fatal(err)
	}
	return len(fds)
}

func (b *Broker) proc(t testing.TB, file string) string {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", b.PID(), file))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
