//go:build cluster

package ceiling

import (
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/data/vfs"
	"github.com/skeinmq/skein/internal/node"
)

// The model charges each cost to the goroutine that causes it, so what is serial in the broker is serial here.
const (
	cores = 16

	// copyRate is how fast a core writes to the page cache, in bytes per second. It includes verifying
	// the checksums, which the store does on at least as many goroutines as the writing.
	copyRate = 1100e6
	// stageRate is how fast a core checksums a journal record and copies it to an aligned buffer.
	stageRate = 4000e6

	linkRate  = 5e9 / 8          // of each connection between brokers, as on EC2
	linkDelay = time.Millisecond // one way
	dataPort  = ":9256"
)

func transferTime(bytes int, rate float64) time.Duration {
	return time.Duration(float64(bytes) / rate * float64(time.Second))
}

// diskSpec describes a disk.
type diskSpec struct {
	rate float64       // bytes per second
	sync time.Duration // after the bytes of its file; any number of syncs overlap
}

// disk is a file system whose segments and journal take the time of a diskSpec. It serves writes in the
// order of their arrival. Reads hit the page cache, and take no time. The real files are never synced.
type disk struct {
	vfs.OS
	diskSpec

	stored  atomic.Int64 // bytes of segments
	written atomic.Int64 // bytes that went to the device

	mu       sync.Mutex
	idleAt   time.Time
	dirty    map[string]int       // bytes in the page cache, by file
	finishAt map[string]time.Time // of each file's latest writeback
}

func newDisk(spec diskSpec) *disk {
	return &disk{diskSpec: spec, dirty: map[string]int{}, finishAt: map[string]time.Time{}}
}

func (d *disk) Open(name string, flag int) (vfs.File, error) {
	f, err := d.OS.Open(name, flag&^vfs.Direct)
	if err != nil {
		return nil, err
	}
	return &file{File: f, disk: d, name: name, direct: flag&vfs.Direct != 0}, nil
}

func (d *disk) SyncDir(string) error {
	time.Sleep(d.sync)
	return nil
}

func (d *disk) CanSyncAll() bool { return false }

func (d *disk) markDirty(name string, bytes int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.dirty[name] += bytes
}

// writeBack queues the dirty bytes of a file, and returns when all of its bytes are on the device.
func (d *disk) writeBack(name string) time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	if bytes := d.dirty[name]; bytes > 0 {
		queued := max(0, time.Until(d.idleAt))
		d.idleAt = time.Now().Add(queued + transferTime(bytes, d.rate))
		d.finishAt[name] = d.idleAt
		d.written.Add(int64(bytes))
		delete(d.dirty, name)
	}
	return d.finishAt[name]
}

type file struct {
	vfs.File
	disk   *disk
	name   string
	direct bool
}

func (f *file) isSegment() bool { return strings.HasSuffix(f.name, ".log") }

func (f *file) WriteV(bufs [][]byte, off int64) error {
	bytes := 0
	for _, b := range bufs {
		bytes += len(b)
	}
	switch {
	case f.direct:
		time.Sleep(transferTime(bytes, stageRate))
		f.disk.markDirty(f.name, bytes)
		time.Sleep(time.Until(f.disk.writeBack(f.name)))
	case f.isSegment():
		time.Sleep(transferTime(bytes, copyRate))
		f.disk.markDirty(f.name, bytes)
		f.disk.stored.Add(int64(bytes))
	}
	return f.File.WriteV(bufs, off)
}

func (f *file) WriteSync(bufs [][]byte, off int64) error {
	if err := f.WriteV(bufs, off); err != nil {
		return err
	}
	return f.Sync()
}

func (f *file) Sync() error {
	time.Sleep(time.Until(f.disk.writeBack(f.name)))
	time.Sleep(f.disk.sync)
	return nil
}

func (f *file) StartWriteback(int64, int64) { f.disk.writeBack(f.name) }

func (f *file) DontNeed(int64, int64) {}

// limitLinks holds the connections of a broker's data port to linkRate. A core reads faster than that.
func limitLinks(cfg *node.Config) {
	dial, listen := cfg.Dial, cfg.Listen
	cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		c, err := dial(ctx, addr)
		if err != nil || !strings.HasSuffix(addr, dataPort) {
			return c, err
		}
		return link{c}, nil
	}
	cfg.Listen = func(addr string) (net.Listener, error) {
		l, err := listen(addr)
		if err != nil || !strings.HasSuffix(addr, dataPort) {
			return l, err
		}
		return linkListener{l}, nil
	}
}

type link struct{ net.Conn }

func (l link) Write(p []byte) (int, error) {
	time.Sleep(transferTime(len(p), linkRate))
	return l.Conn.Write(p)
}

type linkListener struct{ net.Listener }

func (l linkListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return link{c}, nil
}
