package nodetest

import (
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/data/vfs"
)

// Machine is the clock and the disk of a broker. Their faults outlast its restarts.
type Machine struct {
	dir      string
	skew     atomic.Int64
	capacity atomic.Int64 // 0 if the disk is the real one
	other    atomic.Int64 // the bytes of other programs' files, which are not part of capacity

	mu       sync.Mutex
	logBytes int64
	measured time.Time
}

// Machine returns the machine of a broker.
func (c *Cluster) Machine(i int) *Machine {
	m, _ := c.machines.LoadOrStore(i, &Machine{dir: filepath.Join(c.DataDir(i), "data")})
	return m.(*Machine)
}

// SetClock sets how far node.Config.WallClock is ahead.
func (m *Machine) SetClock(ahead time.Duration) { m.skew.Store(int64(ahead)) }

func (m *Machine) now() time.Time { return time.Now().Add(time.Duration(m.skew.Load())) }

// SetFreeSpace resizes the disk so that it has that many free bytes now. The broker sees the free space
// follow the lengths of its log files, but no system call fails.
func (m *Machine) SetFreeSpace(bytes int64) { m.capacity.Store(m.usedBytes(0) + bytes) }

// Space returns the free bytes and the size of a disk that SetFreeSpace has sized.
func (m *Machine) Space() (free, total int64) {
	capacity := m.capacity.Load()
	return capacity - m.usedBytes(0), capacity + m.other.Load()
}

// SetOtherFiles sets how much of a disk that SetFreeSpace has sized belongs to other programs. It
// changes the disk's size, and not its free space.
func (m *Machine) SetOtherFiles(bytes int64) { m.other.Store(bytes) }

// usedBytes has the current size of the reserve file, and that of the logs as of at most maxAge ago.
func (m *Machine) usedBytes(maxAge time.Duration) int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.measured) >= maxAge {
		m.logBytes = m.measureLogs()
		m.measured = time.Now()
	}
	reserve, err := os.Stat(filepath.Join(m.dir, "reserve"))
	if err != nil {
		return m.logBytes
	}
	return m.logBytes + reserve.Size()
}

func (m *Machine) measureLogs() (bytes int64) {
	_ = filepath.Walk(m.dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() && info.Name() != "reserve" { // files come and go
			bytes += info.Size()
		}
		return nil
	})
	return bytes
}

// hostFS reports the host's free space as at least half of the disk, so that a broker's warnings about
// low space do not depend on what else the host stores.
type hostFS struct{ vfs.OS }

func (h hostFS) Space(dir string) (vfs.Space, error) {
	space, err := h.OS.Space(dir)
	space.Total = min(space.Total, 2*space.Free)
	return space, err
}

type limitedFS struct {
	hostFS
	machine *Machine
}

func (l limitedFS) Space(dir string) (vfs.Space, error) {
	capacity := l.machine.capacity.Load()
	if capacity == 0 {
		return l.hostFS.Space(dir)
	}
	free := max(0, capacity-l.machine.usedBytes(time.Second))
	return vfs.Space{Total: capacity + l.machine.other.Load(), Free: free}, nil
}
