package producehttp

import (
	"io"
	"net/http"

	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// firstRead is the first reservation for a body. More is reserved as bytes arrive, regardless of
// Content-Length, so a slow sender holds memory in proportion to the bytes sent.
const firstRead = 64 << 10

// readInto reads exactly length bytes of src into buf, or all of src if length is negative. It adds
// what it reserves to req.Reserved, even after an error.
//
// Errors: topology.ErrBusy, httpd.ErrBodyLimit, io.ErrUnexpectedEOF, and those of src.
func (p *Handler) readInto(buf *memory.Buffer, req *request, src io.Reader, length int64) error {
	limit := p.cfg.MaxRequestBytes
	bound, step := length, int64(firstRead)
	if length < 0 {
		bound, step = limit+1, 4<<10 // the extra byte detects a body that is too large
	}
	for reserved := int64(0); int64(len(buf.Bytes)) < bound; {
		if int64(len(buf.Bytes)) == reserved {
			more := min(max(reserved, step), bound-reserved)
			if err := p.reserve(req, more); err != nil {
				return err
			}
			reserved += more
			buf.Grow(int(reserved))
		}
		n, err := src.Read(buf.Bytes[len(buf.Bytes):reserved])
		buf.Bytes = buf.Bytes[:len(buf.Bytes)+n]
		switch {
		case err == io.EOF && int64(len(buf.Bytes)) < length:
			return io.ErrUnexpectedEOF
		case err == io.EOF:
			bound = int64(len(buf.Bytes))
		case err != nil:
			return err
		}
	}
	if int64(len(buf.Bytes)) > limit {
		return httpd.ErrBodyLimit
	}
	return nil
}

// reserve charges more bytes to the budget and to the principal's share of it.
func (p *Handler) reserve(req *request, more int64) error {
	if err := req.share.Grow(req.Reserved + more); err != nil {
		return err
	}
	if err := p.cfg.Budget.Grow(req.Reserved, more); err != nil {
		return err
	}
	req.Reserved += more
	return nil
}

// receiveBody is readInto for a new pooled buffer, which becomes the body of req.
func (p *Handler) receiveBody(req *request, src io.Reader, length int64) error {
	buf := memory.NewBody(length)
	if err := p.readInto(buf, req, src, length); err != nil {
		buf.Release()
		return err
	}
	if req.Buffer != nil {
		req.Buffer.Release()
	}
	req.body, req.Buffer = buf.Bytes, buf
	return nil
}

// readBody reads and decompresses the body of an HTTP request.
func (p *Handler) readBody(hr *http.Request, req *request) error {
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
	compressed := req.Reserved
	err = httpd.Decompress(encoding, req.body, limit, func(src io.Reader) error { return p.receiveBody(req, src, -1) })
	p.cfg.Budget.Release(compressed)
	req.Reserved -= compressed
	return err
}
