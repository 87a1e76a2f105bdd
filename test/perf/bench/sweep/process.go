package main

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// usage is what a broker has used since its start, or between two moments.
type usage struct {
	cpu     time.Duration
	written int64 // bytes, to sockets and files
}

var (
	writtenBytes = regexp.MustCompile(`wchar: (\d+)`)
	peakKiB      = regexp.MustCompile(`VmHWM:\s*(\d+)`)
)

func (c *cluster) usage() (usage, error) {
	cpu, cpuErr := c.cpuTime()
	written, err := c.procNumber("io", writtenBytes)
	return usage{cpu, written}, errors.Join(cpuErr, err)
}

// cpuTime reads the broker's CPU clock, which counts nanoseconds instead of 10 ms ticks.
func (c *cluster) cpuTime() (time.Duration, error) {
	return readClock(int32(^c.process.Process.Pid<<3 | 2)) // as clock_getcpuclockid(3) computes it
}

func readClock(clock int32) (time.Duration, error) {
	var t unix.Timespec
	err := unix.ClockGettime(clock, &t)
	return time.Duration(t.Nano()), os.NewSyscallError("read a CPU clock", err)
}

// peakMemory returns the highest RSS since resetPeakMemory, in bytes.
func (c *cluster) peakMemory() (int64, error) {
	kib, err := c.procNumber("status", peakKiB)
	return kib << 10, err
}

func (c *cluster) resetPeakMemory() error {
	return os.WriteFile(c.procFile("clear_refs"), []byte("5"), 0)
}

func (c *cluster) procFile(name string) string {
	return fmt.Sprintf("/proc/%d/%s", c.process.Process.Pid, name)
}

// procNumber returns the number that the pattern's group matches in a file of the broker's process.
func (c *cluster) procNumber(file string, pattern *regexp.Regexp) (int64, error) {
	text, err := os.ReadFile(c.procFile(file))
	if err != nil {
		return 0, err
	}
	match := pattern.FindSubmatch(text)
	if match == nil {
		return 0, fmt.Errorf("%s has no %s", c.procFile(file), pattern)
	}
	return strconv.ParseInt(string(match[1]), 10, 64)
}
