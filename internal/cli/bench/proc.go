package bench

import (
	"fmt"
	"time"

	"github.com/prometheus/procfs"
)

// Meter measures the CPU that this process and the brokers spend, and what the brokers read from disk. Brokers are measured on Linux only.
type Meter struct {
	pids    []int
	client  time.Duration
	brokers time.Duration
	disk    int64
}

// StartMeter notes where all stand. pids are broker processes on this machine, none is fine.
func StartMeter(pids []int) (*Meter, error) {
	m := &Meter{pids: pids, client: processCPU()}
	var err error
	m.brokers, _, err = m.spent()
	m.disk = m.diskReads()
	return m, err
}

// Stop gives what was spent since the start for so many records; nil for none.
func (m *Meter) Stop(records int64) (*CPU, error) {
	if records == 0 {
		return nil, nil
	}
	perMillion := func(d time.Duration) float64 { return round3(d.Seconds() / float64(records) * 1e6) }
	c := &CPU{ClientPerMillion: perMillion(processCPU() - m.client)}
	brokers, peak, err := m.spent()
	if err != nil {
		return c, err
	}
	c.BrokerPerMillion, c.BrokerPeakBytes, c.BrokerDiskBytes = perMillion(brokers-m.brokers), peak, m.diskReads()-m.disk
	return c, nil
}

// spent returns the total CPU time of the brokers and their largest peak resident size.
func (m *Meter) spent() (cpu time.Duration, peak int64, err error) {
	for _, pid := range m.pids {
		proc, err := procfs.NewProc(pid)
		if err != nil {
			return 0, 0, fmt.Errorf("CPU of process %d: %w", pid, err)
		}
		stat, err := proc.Stat()
		if err != nil {
			return 0, 0, fmt.Errorf("CPU of process %d: %w", pid, err)
		}
		status, err := proc.NewStatus()
		if err != nil {
			return 0, 0, fmt.Errorf("memory of process %d: %w", pid, err)
		}
		cpu += time.Duration(stat.CPUTime() * float64(time.Second))
		peak = max(peak, int64(status.VmHWM))
	}
	return cpu, peak, nil
}

// diskReads returns the bytes that the brokers read from disk, excluding page cache hits. Processes
// of other users cannot be inspected and count as 0.
func (m *Meter) diskReads() (sum int64) {
	for _, pid := range m.pids {
		proc, err := procfs.NewProc(pid)
		if err != nil {
			continue
		}
		if counters, err := proc.IO(); err == nil {
			sum += int64(counters.ReadBytes)
		}
	}
	return sum
}
