package journal

import (
	"errors"
	"math/bits"
	"os"
	"syscall"

	"github.com/skeinmq/skein/internal/data/vfs"
)

// maxStaged bounds the staging buffer. A larger record takes several writes, and still one sync.
const maxStaged = 512 << 10

// blockWriter appends to a journal file in aligned blocks, as direct I/O requires. The journal is
// read only after a failure, so caching its pages would only cost time and memory.
//
//  1. Copy the bytes of the last, partial block into the staging buffer, and then the record.
//  2. Pad with zeros to the end of a block. They overwrite only released records.
//  3. Write the blocks, and sync.
//
// The page cache also rewrites the partial block. Acknowledged bytes keep their value and position,
// so it does not matter which sectors of the write survive a power loss. Starting each record in a
// new block was rejected: small commits would fill the journal several times faster.
type blockWriter struct {
	out    vfs.File // the file itself, or a second descriptor for direct I/O
	direct bool
	tail   []byte // the bytes before the next record in its block
	stage  *staging
}

// staging is a buffer that files share if their writes never overlap.
type staging struct{ buf []byte }

// get returns the buffer, grown towards n bytes.
func (s *staging) get(n int64) []byte {
	if n = min(alignUp(n), maxStaged); int64(len(s.buf)) < n {
		s.buf = vfs.AlignedBuffer(1 << bits.Len64(uint64(n-1)))
	}
	return s.buf
}

func alignUp(n int64) int64   { return alignDown(n + vfs.BlockSize - 1) }
func alignDown(n int64) int64 { return n &^ (vfs.BlockSize - 1) }

// append durably writes bufs, which hold size bytes, at pos. pos is the start of a block, or the end
// of the previous append.
func (w *blockWriter) append(bufs [][]byte, size, pos int64) error {
	at := alignDown(pos)
	buf := w.stage.get(pos - at + size)
	n := copy(buf, w.tail[:pos-at])
	for _, b := range bufs {
		for len(b) > 0 {
			if n == len(buf) {
				if err := w.out.WriteV([][]byte{buf}, at); err != nil {
					return err
				}
				at, n = at+int64(n), 0
			}
			copied := copy(buf[n:], b)
			b, n = b[copied:], n+copied
		}
	}
	end := alignUp(int64(n))
	clear(buf[n:end])
	if err := w.out.WriteSync([][]byte{buf[:end]}, at); err != nil {
		return err
	}
	w.tail = append(w.tail[:0], buf[alignDown(int64(n)):n]...)
	return nil
}

// openDirect switches f to direct I/O, if the file system has it.
func (f *File) openDirect(fsys vfs.FS) error {
	out, err := fsys.Open(f.Name, os.O_RDWR|vfs.Direct)
	if err == nil {
		f.w.out, f.w.direct = out, true
	}
	if rejectsDirect(err) {
		return nil
	}
	return err
}

// closeDirect switches f to the page cache.
func (f *File) closeDirect() {
	if f.w.direct {
		_ = f.w.out.Close() // every write was synced
		f.w.out, f.w.direct = f.File, false
	}
}

// rejectsDirect reports whether err means that direct I/O is unavailable, or needs larger blocks.
func rejectsDirect(err error) bool {
	return errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported)
}

// Close closes the file.
func (f *File) Close() error {
	f.closeDirect()
	return f.File.Close()
}

// Direct reports whether commits bypass the page cache.
func (j *Journal) Direct() bool { return len(j.files) > 0 && j.files[j.active].w.direct }
