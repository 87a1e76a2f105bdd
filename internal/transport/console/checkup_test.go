package console

import (
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

func (c *checkup) hasFinding(label string) bool {
	return slices.ContainsFunc(c.findings, func(f finding) bool { return f.Label == label })
}

func TestLowDiskSpaceNeedsAttention(t *testing.T) {
	for free, want := range map[int64]bool{0: true, 99: true, 100: false} {
		c := &checkup{}
		c.checkBroker(topology.BrokerStatus{Usage: &topology.BrokerUsage{DiskBytes: 1000, FreeBytes: free}})
		if got := c.hasFinding("Low disk space"); got != want {
			t.Errorf("%d of 1000 bytes free: reported = %t, want %t", free, got, want)
		}
	}
}

func TestLateArchiveNeedsAttention(t *testing.T) {
	for lag, want := range map[time.Duration]bool{time.Minute: false, 2 * time.Minute: true} {
		c := &checkup{}
		c.checkBackups(&backupsView{Brokers: []archiveRow{{Known: true, Archive: Archive{Lag: lag}}}})
		if got := c.hasFinding("Archive late"); got != want {
			t.Errorf("an upload overdue by %s: reported = %t, want %t", lag, got, want)
		}
	}
}
