package objectstore

import (
	"bytes"
	"io"
	"sync"
)

// uploadBody reads a buffer until that is released. net/http may still read a body after its request
// has failed: while a retry rewinds it, or when the caller is free to reuse the buffer. A retry that
// loses bytes to such a read fails for its length.
type uploadBody struct {
	mu       sync.Mutex
	reader   *bytes.Reader
	released bool
}

func newUploadBody(data []byte) *uploadBody { return &uploadBody{reader: bytes.NewReader(data)} }

func (b *uploadBody) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.released && b.reader.Len() > 0 {
		return 0, io.ErrUnexpectedEOF
	}
	return b.reader.Read(p)
}

func (b *uploadBody) Seek(offset int64, whence int) (int64, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.reader.Seek(offset, whence)
}

func (b *uploadBody) release() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.released = true
}
