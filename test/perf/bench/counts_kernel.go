package main

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const tracefs = "/sys/kernel/tracing"

// tracepoints are the kernel's events that add up to a count. Only root may open them.
var tracepoints = map[string]metric{
	"raw_syscalls/sys_enter":       systemCalls,
	"syscalls/sys_enter_fsync":     fsyncs,
	"syscalls/sys_enter_fdatasync": fsyncs,
}

// kernelCounters count what the kernel sees of one broker. They stay open until the sandbox ends.
type kernelCounters struct {
	pid    int
	events map[*os.File]metric
}

// openKernelCounters starts to count in each thread of an idle process. Later threads inherit the counters.
func openKernelCounters(pid int) (*kernelCounters, error) {
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	if err != nil {
		return nil, err
	}
	k := &kernelCounters{pid: pid, events: map[*os.File]metric{}}
	for _, thread := range threads {
		tid, err := strconv.Atoi(thread.Name())
		if err != nil {
			return nil, err
		}
		for name, count := range tracepoints {
			event, err := openTracepoint(name, tid)
			if err != nil {
				return nil, fmt.Errorf("open the tracepoint %s: %w", name, err)
			}
			k.events[event] = count
		}
	}
	return k, nil
}

// mountTracefs makes the tracepoints visible in the sandbox, unless the host has mounted them.
func mountTracefs() error {
	_, err := os.Stat(filepath.Join(tracefs, "events"))
	if err == nil {
		return nil
	}
	return os.NewSyscallError("mount tracefs", unix.Mount("tracefs", tracefs, "tracefs", 0, ""))
}

func openTracepoint(name string, tid int) (*os.File, error) {
	text, err := os.ReadFile(filepath.Join(tracefs, "events", name, "id"))
	if err != nil {
		return nil, err
	}
	id, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	if err != nil {
		return nil, err
	}
	const anyCPU, noGroup = -1, -1
	attr := unix.PerfEventAttr{Type: unix.PERF_TYPE_TRACEPOINT, Config: id, Bits: unix.PerfBitInherit}
	fd, err := unix.PerfEventOpen(&attr, tid, anyCPU, noGroup, unix.PERF_FLAG_FD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}

func (k *kernelCounters) read() (figures, error) {
	counts := figures{}
	for event, count := range k.events {
		var value uint64
		if err := binary.Read(event, binary.NativeEndian, &value); err != nil {
			return nil, err
		}
		counts[count] += float64(value)
	}
	interfaces, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", k.pid))
	if err != nil {
		return nil, err
	}
	counts[networkBytes], err = sumTraffic(string(interfaces))
	return counts, err
}

// sumTraffic adds up a broker's /proc/net/dev, so that the brokers together count each byte once:
// all that it has sent, and all that it has received from the client. newNetwork names the links.
func sumTraffic(interfaces string) (total float64, _ error) {
	for line := range strings.Lines(interfaces) {
		name, columns, _ := strings.Cut(strings.TrimSpace(line), ":")
		if !strings.HasPrefix(name, "link") {
			continue
		}
		const receivedColumn, sentColumn = 0, 8
		counted := []int{sentColumn}
		if isToClient := strings.HasSuffix(name, "-0"); isToClient {
			counted = append(counted, receivedColumn)
		}
		for _, column := range counted {
			n, err := strconv.ParseFloat(strings.Fields(columns)[column], 64)
			if err != nil {
				return 0, err
			}
			total += n
		}
	}
	return total, nil
}
