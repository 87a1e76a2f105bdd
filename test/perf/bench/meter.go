package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// A meter measures the resources that a cluster uses. It collects errors, and figures returns them.
type meter struct {
	cluster   *cluster
	pids      []int
	compilers []string // /proc directories of JIT compiler threads
	overhead  figures  // what a sample adds to the counts of a counted cluster
	err       error
}

// A sample holds cumulative counters. CPU times are in seconds.
type sample struct {
	at                               time.Time
	records, pageReports             int
	brokers, compilers, client, idle float64
	counts                           figures // of a counted cluster
}

// newMeter finds the brokers' compiler threads and resets their peak RSS.
func newMeter(c *cluster) *meter {
	m := &meter{cluster: c}
	for _, b := range c.brokers {
		m.pids = append(m.pids, b.process.Pid)
		dir := fmt.Sprint("/proc/", b.process.Pid)
		m.check(os.WriteFile(dir+"/clear_refs", []byte("5"), 0))
		threads, err := filepath.Glob(dir + "/task/*")
		m.check(err)
		for _, thread := range threads {
			name, _ := os.ReadFile(thread + "/comm") // other threads may exit at any time
			if bytes.Contains(name, []byte("CompilerThre")) || bytes.HasPrefix(name, []byte("Sweeper")) {
				m.compilers = append(m.compilers, thread)
			}
		}
	}
	if c.counted {
		first := m.counts()
		m.overhead = m.counts().minus(first)
	}
	return m
}

func (m *meter) sample(records int) sample {
	s := sample{at: time.Now(), records: records, pageReports: pageReports(), client: m.cpuTime(os.Getpid())}
	s.brokers = m.brokerTime()
	if m.cluster.counted {
		s.counts = m.counts()
	}
	for _, thread := range m.compilers {
		s.compilers += m.number(thread+"/schedstat", `^(\d+)`) / 1e9
	}
	idle, iowait := m.number("/proc/stat", `^cpu +(?:\d+ ){3}(\d+)`), m.number("/proc/stat", `^cpu +(?:\d+ ){4}(\d+)`)
	s.idle = (idle + iowait) / 100
	return s
}

func (m *meter) brokerTime() (seconds float64) {
	for _, pid := range m.pids {
		seconds += m.cpuTime(pid)
	}
	return seconds
}

func (m *meter) counts() figures {
	counts, err := m.cluster.readCounts()
	m.check(err)
	return counts
}

// figures returns the rates between two samples. Broker CPU excludes JIT compilation.
func (m *meter) figures(from, to sample) (figures, error) {
	seconds, records := to.at.Sub(from.at).Seconds(), float64(to.records-from.records)
	total, client := to.brokers-from.brokers, to.client-from.client
	compiling := min(total, to.compilers-from.compilers) // the clocks are not read at the same instant
	if records == 0 {
		return nil, errors.New("no record completed during the measurement")
	}
	if m.cluster.counted {
		if m.err != nil {
			return nil, m.err
		}
		return to.counts.minus(from.counts).minus(m.overhead).dividedBy(records), nil
	}
	f := figures{
		cpuPerMillion:    (total - compiling) / records * 1e6,
		clientPerMillion: client / records * 1e6,
		throughput:       records / seconds / 1000,
		otherLoad:        max(0, 1-(total+client+to.idle-from.idle)/seconds/float64(runtime.NumCPU())),
	}
	if n := to.pageReports - from.pageReports; n > 0 {
		f[reportedPages] = float64(n)
	}
	if compiling > 0 {
		f[compilerShare] = compiling / total
	}
	for _, pid := range m.pids {
		f[peakRSS] = max(f[peakRSS], m.number(fmt.Sprintf("/proc/%d/status", pid), `VmHWM:\s*(\d+)`)/1024)
		f[anonRSS] = max(f[anonRSS], m.number(fmt.Sprintf("/proc/%d/status", pid), `RssAnon:\s*(\d+)`)/1024)
	}
	if m.err != nil {
		return nil, m.err
	}
	return f, nil
}

// cpuTime reads a process's CPU clock, which counts nanoseconds instead of 10 ms ticks.
func (m *meter) cpuTime(pid int) float64 {
	var t unix.Timespec
	clock := int32(^pid<<3 | 2) // as clock_getcpuclockid(3) computes it
	m.check(os.NewSyscallError("read a CPU clock", unix.ClockGettime(clock, &t)))
	return float64(t.Nano()) / 1e9
}

// number returns the number that the pattern's group matches in a file.
func (m *meter) number(file, pattern string) float64 {
	text, err := os.ReadFile(file)
	m.check(err)
	n, err := strconv.ParseFloat(submatch(pattern, string(text)), 64)
	m.check(err)
	return n
}

func (m *meter) check(err error) {
	if m.err == nil {
		m.err = err
	}
}
