package memfs

import (
	"bytes"
	"slices"
	"syscall"
	"unsafe"

	"github.com/skeinmq/skein/internal/data/vfs"
)

// file implements vfs.File.
type file struct {
	fs     *FS
	n      *node
	name   string
	epoch  int
	closed bool
	direct bool
}

// enter begins an operation. The caller holds the lock of the FS.
func (f *file) enter(kind Kind, size int, off int64) (partial bool, err error) {
	if f.epoch != f.fs.epoch {
		return false, ErrCrashed
	}
	if f.closed {
		return false, syscall.EBADF
	}
	return f.fs.step(Op{Kind: kind, Name: f.name, Size: size, Off: off})
}

// ReadAt implements io.ReaderAt.
func (f *file) ReadAt(b []byte, off int64) (int, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if _, err := f.enter(OpRead, len(b), off); err != nil {
		return 0, err
	}
	return bytes.NewReader(f.n.data).ReadAt(b, off)
}

// WriteV implements vfs.File.
func (f *file) WriteV(bufs [][]byte, off int64) error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	return f.write(bufs, off)
}

// WriteSync implements vfs.File. It is two steps.
func (f *file) WriteSync(bufs [][]byte, off int64) error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.write(bufs, off); err != nil {
		return err
	}
	return f.sync()
}

// aligned reports whether direct I/O accepts a write.
func (f *file) aligned(bufs [][]byte, off int64) bool {
	block := f.fs.directBlock
	return block > 0 && off%block == 0 && !slices.ContainsFunc(bufs, func(b []byte) bool {
		return int64(len(b))%block != 0 || uintptr(unsafe.Pointer(unsafe.SliceData(b)))%vfs.BlockSize != 0
	})
}

func (f *file) write(bufs [][]byte, off int64) error {
	if f.direct && !f.aligned(bufs, off) {
		return syscall.EINVAL
	}
	b := slices.Concat(bufs...)
	partial, err := f.enter(OpWrite, len(b), off)
	if err != nil {
		if partial && len(b) > 0 {
			f.put(b[:f.fs.rng.IntN(len(b)+1)], off)
		}
		return err
	}
	if !f.put(b, off) {
		return syscall.ENOSPC
	}
	return nil
}

// put writes b as far as there is space and reports whether all of it fitted.
func (f *file) put(b []byte, off int64) bool {
	size, end := int64(len(f.n.data)), off+int64(len(b))
	if end > size {
		space := f.fs.grow(end - size)
		if fit := size + space; fit < end {
			if fit <= off {
				f.fs.used -= space
				return false
			}
			f.resize(fit)
			f.set(b[:fit-off], off)
			return false
		}
		f.resize(end)
	}
	f.set(b, off)
	return true
}

func (f *file) set(b []byte, off int64) {
	copy(f.n.data[off:], b)
	f.n.dirty = append(f.n.dirty, span{off, off + int64(len(b))})
}

// resize changes the size as seen; what is added reads as zeros.
func (f *file) resize(size int64) {
	was := int64(len(f.n.data))
	if size < was {
		clear(f.n.data[size:])
		f.n.data = f.n.data[:size]
		f.n.dirty = append(f.n.dirty, span{size, was})
	} else {
		f.n.data = append(f.n.data, make([]byte, size-was)...)
		f.n.dirty = append(f.n.dirty, span{was, size})
	}
	f.n.resized = true
}

// Sync implements vfs.File.
func (f *file) Sync() error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	return f.sync()
}

func (f *file) sync() error {
	if _, err := f.enter(OpSync, 0, 0); err != nil {
		if !f.fs.crashed {
			f.n.dirty, f.n.resized = nil, false // F21: the pages are clean now, and not on disk
		}
		return err
	}
	f.n.flush()
	return nil
}

// Truncate implements vfs.File.
func (f *file) Truncate(size int64) error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if _, err := f.enter(OpTruncate, 0, size); err != nil {
		return err
	}
	was := int64(len(f.n.data))
	if size > was {
		return f.extend(size)
	}
	f.fs.used -= was - size
	f.resize(size)
	return nil
}

// Allocate implements vfs.File.
func (f *file) Allocate(size int64) error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if _, err := f.enter(OpAllocate, 0, size); err != nil {
		return err
	}
	return f.extend(size)
}

// extend grows the file to at least size. If the space is lacking, it changes nothing.
func (f *file) extend(size int64) error {
	was := int64(len(f.n.data))
	if size <= was {
		return nil
	}
	if space := f.fs.grow(size - was); space < size-was {
		f.fs.used -= space
		return syscall.ENOSPC
	}
	f.resize(size)
	return nil
}

// DiscardPrefix implements vfs.File. It models the contents, of which a power cut may restore any
// part, but not the freed space.
func (f *file) DiscardPrefix(n int64) error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if _, err := f.enter(OpDiscard, 0, n); err != nil {
		return err
	}
	f.set(make([]byte, min(n, int64(len(f.n.data)))), 0)
	return nil
}

// Size implements vfs.File.
func (f *file) Size() (int64, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if f.epoch != f.fs.epoch || f.fs.crashed {
		return 0, ErrCrashed
	}
	return int64(len(f.n.data)), nil
}

// StartWriteback implements vfs.File.
func (f *file) StartWriteback(int64, int64) {}

// DontNeed implements vfs.File.
func (f *file) DontNeed(int64, int64) {}

// Close implements vfs.File.
func (f *file) Close() error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if f.closed {
		return syscall.EBADF
	}
	f.closed = true
	return nil
}
