//go:build integration

package health

import (
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/vfs"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// faultyDisk delays only operations that hold no lock, because a wait for a mutex would stop the
// virtual clock. test/faults/nemesis delays all of them.
type faultyDisk struct {
	vfs.OS
	readHang     atomic.Int64 // the duration of the next read of a large record
	probesResume atomic.Int64 // Unix time in nanoseconds
}

type faultyFile struct {
	vfs.File
	disk *faultyDisk
}

func (d *faultyDisk) Open(name string, flag int) (vfs.File, error) {
	if filepath.Base(name) == "probe" {
		time.Sleep(time.Until(time.Unix(0, d.probesResume.Load())))
	}
	f, err := d.OS.Open(name, flag)
	if err != nil {
		return nil, err
	}
	return faultyFile{f, d}, nil
}

func (f faultyFile) ReadAt(b []byte, off int64) (int, error) {
	if len(b) > mtu {
		time.Sleep(time.Duration(f.disk.readHang.Swap(0)))
	}
	return f.File.ReadAt(b, off)
}

// withFaultyDisk restarts the victim, which also empties its caches.
func withFaultyDisk(t *testing.T, test func(cluster, *faultyDisk)) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := start(t, 3)
		disk := &faultyDisk{}
		c.Disks = map[int]vfs.FS{victim: disk}
		c.Start(victim)
		c.AwaitSettled()
		time.Sleep(2345 * time.Millisecond) // between the broker's own periodic reads
		test(c, disk)
		c.awaitHealth()
	})
}

func TestHungRead(t *testing.T) {
	integration.Simulation(t)
	withFaultyDisk(t, func(c cluster, disk *faultyDisk) {
		disk.readHang.Store(int64(recoveryTime))
		go func() { _, _ = c.at(victim).Try("GET /v1/topic/jobs/partitions/5/records?offset=0", "") }()
		time.Sleep(recoveryTime / 2)
		c.expectSidelined(topology.CauseDiskStalled)
	})
}

func TestIntermittentHangs(t *testing.T) {
	integration.Simulation(t)
	withFaultyDisk(t, func(c cluster, disk *faultyDisk) {
		for period := range 4 {
			next := time.Now().Add(10 * time.Second)
			disk.probesResume.Store(time.Now().Add(3 * time.Second).UnixNano())
			if period == 3 {
				c.expectSidelined(topology.CauseDiskSlow)
			}
			time.Sleep(time.Until(next))
		}
	})
}
