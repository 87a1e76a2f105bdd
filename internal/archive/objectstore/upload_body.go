package objectstore

import (
	"io"
	"sync"
)

// uploadBody reads the concatenation of its parts until they are released. net/http may still read a
// body after its request has failed: while a retry rewinds it, or when the caller is free to reuse
// the parts. A retry that loses bytes to such a read fails for its length.
type uploadBody struct {
	mu      sync.Mutex
	parts   partsReader
	section *io.SectionReader // of parts
}

func newUploadBody(parts [][]byte) *uploadBody {
	b := &uploadBody{parts: partsReader{parts: parts}}
	b.section = io.NewSectionReader(&b.parts, 0, sizeOf(parts))
	return b
}

func (b *uploadBody) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.section.Read(p)
}

func (b *uploadBody) Seek(offset int64, whence int) (int64, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.section.Seek(offset, whence)
}

func (b *uploadBody) release() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.parts.parts = nil
}

type partsReader struct {
	parts [][]byte
	next  int   // index of the part at which the last read ended
	start int64 // offset of parts[next]
}

func (r *partsReader) ReadAt(p []byte, offset int64) (n int, _ error) {
	if offset < r.start {
		r.next, r.start = 0, 0
	}
	for ; r.next < len(r.parts); r.next++ {
		part := r.parts[r.next]
		if skip := offset + int64(n) - r.start; skip < int64(len(part)) {
			if n += copy(p[n:], part[skip:]); n == len(p) {
				return n, nil
			}
		}
		r.start += int64(len(part))
	}
	return n, io.ErrUnexpectedEOF
}
