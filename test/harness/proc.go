package harness

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
)

// RSS is the resident memory of the broker in bytes.
func (b *Broker) RSS(t testing.TB) int64 {
	t.Helper()
	return b.memory(t, "VmRSS:")
}

// AnonRSS is the part of RSS that the broker has allocated. The rest is mostly pages of the
// executable, whose number depends on the page cache.
func (b *Broker) AnonRSS(t testing.TB) int64 {
	t.Helper()
	return b.memory(t, "RssAnon:")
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
