package producing

import (
	"io"
	"net/http"
	"sync"

	"github.com/skeinmq/skein/internal/httpd"
)

// Bodies are read into pooled buffers, of two sizes so that small bodies do not hold large buffers. Memory is reserved
// and taken as bytes arrive, whatever length was announced, so a slow sender holds what it has sent.
const (
	smallBody = 16 << 10
	largeBody = 1 << 20
	firstRead = 64 << 10 // reserved at once
)

var (
	smallBodies = sync.Pool{New: func() any { return &buffer{body: true} }}
	largeBodies = sync.Pool{New: func() any { return &buffer{body: true} }}
)

// newBody is a buffer with one reference.
func newBody(length int64) *buffer {
	pool := &smallBodies
	if length > smallBody {
		pool = &largeBodies
	}
	b := pool.Get().(*buffer)
	b.refs.Store(1)
	return b
}

// keepBody keeps a body that nobody reads any more.
func keepBody(b *buffer) {
	b.b = b.b[:0]
	switch n := cap(b.b); {
	case n <= smallBody:
		smallBodies.Put(b)
	case n <= largeBody:
		largeBodies.Put(b)
	}
}

// readInto reads exactly length bytes of src into buf, or all of src if length is negative. It adds
// what it reserves to req.held, even after an error.
//
// Errors: topology.ErrBusy, httpd.ErrBodyLimit, io.ErrUnexpectedEOF, and those of src.
func (p *Producer) readInto(buf *buffer, req *request, src io.Reader, length int64) error {
	b := buf.b[:0]
	defer func() { buf.b = b }()
	limit := p.cfg.MaxRequestBytes
	bound, step := length, int64(firstRead)
	if length < 0 {
		bound, step = limit+1, 4<<10 // the extra byte detects a body that is too large
	}
	for reserved := int64(0); int64(len(b)) < bound; {
		if int64(len(b)) == reserved {
			more := min(max(reserved, step), bound-reserved)
			if err := p.cfg.Coalescer.budget.grow(req.held, more); err != nil {
				return err
			}
			req.held += more
			if reserved += more; int64(cap(b)) < reserved {
				b = append(make([]byte, 0, reserved), b...)
			}
		}
		n, err := src.Read(b[len(b):reserved])
		b = b[:len(b)+n]
		switch {
		case err == io.EOF && int64(len(b)) < length:
			return io.ErrUnexpectedEOF
		case err == io.EOF:
			bound = int64(len(b))
		case err != nil:
			return err
		}
	}
	if int64(len(b)) > limit {
		return httpd.ErrBodyLimit
	}
	return nil
}

// receiveBody is readInto for a new pooled buffer, which becomes the body of req.
func (p *Producer) receiveBody(req *request, src io.Reader, length int64) error {
	buf := newBody(length)
	if err := p.readInto(buf, req, src, length); err != nil {
		buf.drop()
		return err
	}
	if req.owner != nil {
		req.owner.drop()
	}
	req.body, req.owner = buf.b, buf
	return nil
}

// readBody reads and decompresses the body of an HTTP request.
func (p *Producer) readBody(hr *http.Request, req *request) error {
	encoding, err := httpd.ContentEncoding(hr.Header["Content-Encoding"])
	if err != nil {
		return err
	}
	limit := p.cfg.MaxRequestBytes
	if err := httpd.CheckLength(hr.ContentLength, limit); err != nil {
		return err
	}
	if err := p.receiveBody(req, hr.Body, hr.ContentLength); err != nil || encoding == "" {
		return httpd.BodyError(err, limit)
	}
	compressed := req.held
	err = httpd.Decompress(encoding, req.body, limit, func(src io.Reader) error { return p.receiveBody(req, src, -1) })
	p.cfg.Coalescer.budget.release(compressed)
	req.held -= compressed
	return err
}
