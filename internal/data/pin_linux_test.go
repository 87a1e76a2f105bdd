package data_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// pinRig has a flushed log of 40 batches of 70 kB in a real file, and a socket with space for one.
type pinRig struct {
	*rig
	pins    data.Pins
	in, out *os.File
}

var pinValue = strings.Repeat("x", 70_000)

func newPinRig(t *testing.T) *pinRig { return newPinRigAt(t, 40) }

// newPinRigAt returns a rig with a log of 40 batches and the given high watermark.
func newPinRigAt(t *testing.T, hw topology.Offset) *pinRig {
	r := &pinRig{rig: newRig(t, func(cfg *data.Config) {
		cfg.FS, cfg.Dir, cfg.Flush = vfs.OS{}, t.TempDir(), data.FlushInterval
		cfg.SegmentBytes, cfg.MaxOpenFiles = 8<<20, 8
		cfg.Policy = func(uuid.UUID) (data.Policy, bool) { return data.Policy{RetentionBytes: 1 << 30}, true }
	})}
	for range 40 {
		r.putUncommitted(logID(0), pinValue, 1)
	}
	r.store.SetHighWatermark(logID(0), hw)
	r.close()
	r.open()
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK, 0)
	r.require(err)
	r.in, r.out = os.NewFile(uintptr(fds[0]), "in"), os.NewFile(uintptr(fds[1]), "out")
	t.Cleanup(func() {
		r.pins.Release()
		r.require(errors.Join(r.in.Close(), r.out.Close(), r.store.Close()))
	})
	return r
}

func (r *pinRig) require(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *pinRig) read(at topology.Offset) *data.Batch {
	res, _, err := r.store.Read(logID(0), at, 1, nil)
	r.require(err)
	return &res.Batches[0]
}

func (r *pinRig) pinned(c *data.Batch) bool {
	pin, _ := r.pins.Add(c)
	return pin != nil
}

func (r *pinRig) send(c *data.Batch) (int, error) {
	socket, err := r.out.SyscallConn()
	r.require(err)
	pin, pos := r.pins.Add(c)
	return pin.SendFile(socket, pos, len(c.Bytes))
}

func TestPinnedBatchSurvivesRemoval(t *testing.T) {
	startAt := func(start topology.Offset) func(*data.Store) error {
		return func(s *data.Store) error { return s.SetStart(logID(0), start) }
	}
	for name, tc := range map[string]struct {
		offset, hw topology.Offset
		remove     func(*data.Store) error
	}{
		"inside a hole":   {3, 40, startAt(35)},
		"edge of a hole":  {34, 40, startAt(35)},
		"expired segment": {3, 40, startAt(40)},
		"truncated tail":  {3, 4, func(s *data.Store) error { return s.Truncate(logID(0), 4) }},
		"deleted topic":   {3, 40, func(s *data.Store) error { return s.DropTopic(logID(0).Topic) }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newPinRigAt(t, tc.hw)
			c, size := r.read(tc.offset), r.store.Bytes()
			if !r.pinned(c) {
				t.Fatal("the batch was not pinned")
			}
			r.require(tc.remove(r.store))
			r.store.Retain()
			n, err := r.send(c)
			r.require(err)
			r.pins.Release()
			r.store.Retain() // while the socket refers to the pages

			got := make([]byte, n)
			if _, err := io.ReadFull(r.in, got); err != nil || !bytes.Equal(got, c.Bytes) {
				t.Errorf("received %d bytes that differ from the batch: %v", n, err)
			}
			if os.Getpagesize() == 4096 && r.store.Bytes() > size/2 {
				t.Errorf("%d of %d bytes remain after the release", r.store.Bytes(), size)
			}
			if tc.offset == 3 && r.pinned(c) {
				t.Error("pinned a batch that was read before the removal")
			}
		})
	}
}

func TestPinLimits(t *testing.T) {
	t.Parallel()
	r := newPinRig(t)
	if r.pinned(r.read(r.put(logID(0), pinValue, 1))) {
		t.Error("pinned an unflushed batch")
	}
	if !r.pinned(r.read(9)) || !r.pinned(r.read(8)) || r.pinned(r.read(7)) {
		t.Errorf("got %d pins, want a quarter of the 8 open files", len(r.pins))
	}
	if r.pins.Release(); !r.pinned(r.read(7)) {
		t.Error("released pins still count")
	}
}

func TestSlowClientGetsBatchesVerifiedAgain(t *testing.T) {
	t.Parallel()
	r := newPinRig(t)
	c := r.read(3)
	pin, pos := r.pins.Add(c)
	err := r.out.SetWriteDeadline(time.Now().Add(20 * time.Millisecond))
	for err == nil {
		_, err = r.send(c)
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("sending to a full socket: %v", err)
	}
	r.require(r.out.SetWriteDeadline(time.Now().Add(time.Minute)))
	r.now = r.now.Add(time.Second)
	if n, err := r.send(c); n != 0 || err != nil {
		t.Errorf("sent %d bytes a second after their verification: %v", n, err)
	}
	if got, err := pin.Load(pos, len(c.Bytes), 3); !bytes.Equal(got, c.Bytes) {
		t.Errorf("loaded %d bytes that differ from the batch: %v", len(got), err)
	}

	r.damage(pos + 1000)
	if _, err := pin.Load(pos, len(c.Bytes), 3); err == nil {
		t.Error("loaded a damaged batch")
	}
}
