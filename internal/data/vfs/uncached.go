package vfs

import (
	"cmp"
	"io"
	"os"
)

const uncachedWindow = 128 << 10

// UncachedReader reads a file from the disk rather than the page cache, and adds nothing to the cache.
// Reads should be nearly sequential, and must not be concurrent.
type UncachedReader struct {
	file   File
	window []byte // the file's bytes from at
	at     int64
}

// OpenUncached opens a file, whose size bounds the read buffer. It fails if the file system lacks direct I/O.
func OpenUncached(fsys FS, name string, size int64) (*UncachedReader, error) {
	f, err := fsys.Open(name, os.O_RDONLY|Direct)
	if err != nil {
		return nil, err
	}
	blocks := min(size/BlockSize+1, uncachedWindow/BlockSize)
	return &UncachedReader{file: f, window: AlignedBuffer(int(blocks) * BlockSize)[:0]}, nil
}

// ReadAt implements io.ReaderAt.
func (r *UncachedReader) ReadAt(b []byte, off int64) (n int, _ error) {
	for n < len(b) {
		pos := off + int64(n)
		if pos < r.at || pos >= r.at+int64(len(r.window)) {
			r.at = pos - pos%BlockSize
			got, err := r.file.ReadAt(r.window[:cap(r.window)], r.at)
			// After a short read, the unaligned attempt to read the rest may fail instead of reporting the end.
			if r.window = r.window[:got]; pos >= r.at+int64(got) {
				return n, cmp.Or(err, io.EOF)
			}
		}
		n += copy(b[n:], r.window[pos-r.at:])
	}
	return n, nil
}

// Close closes the file.
func (r *UncachedReader) Close() error { return r.file.Close() }
