package producehttp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// firstRead is the first reservation for a body of known length. More is reserved as bytes arrive,
// so a slow sender holds memory in proportion to the bytes sent.
const firstRead = 64 << 10

// readBody reads and decompresses the body of an HTTP request. The request goes on to take up to
// copies times the body's size in memory.
func (p *Handler) readBody(w http.ResponseWriter, hr *http.Request, req *request, copies int64) error {
	encoding, err := httpd.ContentEncoding(hr.Header["Content-Encoding"])
	if err != nil {
		return err
	}
	limit, length := p.cfg.MaxRequestBytes, hr.ContentLength
	if err := httpd.CheckLength(length, limit); err != nil {
		return err
	}
	need := fair.Need{Declared: copies * length, Most: copies * p.bound(length)}
	if encoding != "" {
		need = fair.Need{Declared: length, Most: p.bound(length) + copies*p.bound(-1)}
	}
	req.upload.Start(hr.Body, httpd.SenderOf(w), length, need)
	defer func() { req.upload.Finish(max(req.Reserved, copies*int64(len(req.body)))) }()
	if err := p.receiveBody(req, length); err != nil {
		return httpd.BodyError(err, limit)
	}
	if encoding != "" {
		if err := p.decompress(req, encoding, copies); err != nil {
			return err
		}
	}
	if len(req.body) <= fair.TinyRequest {
		return nil
	}
	return req.upload.ReserveFinal(copies * int64(len(req.body)))
}

// bound returns how many bytes are read of a body with the given length, which is negative if unknown.
func (p *Handler) bound(length int64) int64 {
	if length < 0 {
		return p.cfg.MaxRequestBytes + 1 // the extra byte detects a body that is too large
	}
	return length
}

// receiveBody reads the started upload of req, which becomes its body. It adds what it reserves to
// req.Reserved, even after an error. The errors are those of readInto.
func (p *Handler) receiveBody(req *request, length int64) error {
	defer req.upload.Arrived()
	reserve := func(more int64) error {
		if err := req.upload.Reserve(req.Reserved + more); err != nil {
			return err
		}
		return p.reserveBudget(req, more)
	}
	head, isComplete, err := readStart(&req.upload, length)
	req.setBody(head)
	received := int64(len(head.Bytes))
	switch {
	case err != nil:
		return err
	case received > p.cfg.MaxRequestBytes:
		return httpd.ErrBodyLimit
	case isComplete:
		return p.reserveBudget(req, received)
	}

	first := min(p.bound(length), firstRead)
	if length < 0 {
		first = min(first, 2*fair.TinyRequest)
	}
	if err := reserve(first); err != nil {
		return err
	}
	buf := memory.NewBody(length)
	buf.Grow(int(first))
	buf.Bytes = append(buf.Bytes, head.Bytes...)
	err = p.readInto(buf, &req.upload, length, first, reserve)
	req.setBody(buf)
	return err
}

// readStart reads a tiny body, or the start of a larger one, without reserving memory. A sender that
// stalls this early therefore holds none. The caller releases head, also after an error.
func readStart(src io.Reader, length int64) (head *memory.Buffer, isComplete bool, _ error) {
	size, wanted := fair.TinyRequest, fair.TinyRequest
	switch {
	case length > fair.TinyRequest:
		wanted = size / 2 // which has usually come with the header fields
	case length >= 0:
		size, wanted = int(length), int(length)
	}
	head = memory.NewBody(0)
	head.Grow(size)
	for len(head.Bytes) < wanted {
		n, err := src.Read(head.Bytes[len(head.Bytes):size])
		head.Bytes = head.Bytes[:len(head.Bytes)+n]
		if err == io.EOF && int64(len(head.Bytes)) < length {
			return head, false, io.ErrUnexpectedEOF
		}
		if err == io.EOF {
			return head, true, nil
		}
		if err != nil {
			return head, false, err
		}
	}
	return head, int64(len(head.Bytes)) == length, nil
}

// readInto fills buf from src up to exactly length bytes, or with all of src if length is negative.
// buf has a capacity of reserved bytes, and calls reserve before it grows.
//
// Errors: httpd.ErrBodyLimit, io.ErrUnexpectedEOF, and those of reserve and src.
func (p *Handler) readInto(buf *memory.Buffer, src io.Reader, length, reserved int64, reserve func(more int64) error) error {
	for bound := p.bound(length); int64(len(buf.Bytes)) < bound; {
		if int64(len(buf.Bytes)) == reserved {
			more := min(p.step(reserved, length), bound-reserved)
			if err := reserve(more); err != nil {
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
	if int64(len(buf.Bytes)) > p.cfg.MaxRequestBytes {
		return httpd.ErrBodyLimit
	}
	return nil
}

// step returns how much a full buffer grows. Doubling copies least, but can leave half of the buffer
// unused if the length is unknown. Such a buffer doubles only while memory is plentiful.
func (p *Handler) step(size, length int64) int64 {
	pool := p.cfg.Bodies
	isPlentiful := pool == nil || pool.Used()+size <= pool.Limit()/4
	if length < 0 && !isPlentiful {
		size /= 4
	}
	return max(size, fair.TinyRequest)
}

// errMustWait interrupts decompression, which must not wait for memory while it holds a decoder.
var errMustWait = fmt.Errorf("%w: no memory to decompress the body", topology.ErrBusy)

// decompress replaces the body of req with its content. If that does not fit at once, it is only
// measured. The request then waits for that much, like a plain one, and decompresses its body again.
func (p *Handler) decompress(req *request, encoding string, copies int64) error {
	size, err := p.tryDecompress(req, encoding, -1)
	if !errors.Is(err, errMustWait) {
		return err
	}
	if err := req.upload.ReserveFinal(max(req.Reserved+size, copies*size)); err != nil {
		return err
	}
	_, err = p.tryDecompress(req, encoding, size)
	return err
}

// tryDecompress is decompress without waiting. length is that of the content, or negative if unknown.
// With errMustWait it returns that length.
func (p *Handler) tryDecompress(req *request, encoding string, length int64) (size int64, _ error) {
	limit := p.cfg.MaxRequestBytes
	compressed := req.Reserved
	reserve := func(more int64) error {
		if !req.upload.TryReserve(req.Reserved + more) {
			return errMustWait
		}
		return p.growBudget(req, more)
	}
	content := memory.NewBody(length)
	err := httpd.Decompress(encoding, req.body, limit, func(src io.Reader) error {
		readErr := p.readInto(content, src, length, 0, reserve)
		if readErr != nil && !errors.Is(readErr, errMustWait) {
			return readErr
		}
		rest, err := io.CopyN(io.Discard, src, limit+1)
		size = int64(len(content.Bytes)) + rest
		if size > limit {
			return httpd.ErrBodyLimit
		}
		if err != io.EOF {
			return err
		}
		return readErr
	})
	if err != nil {
		content.Release()
		p.releaseBudget(req, req.Reserved-compressed)
		return size, err
	}
	req.setBody(content)
	p.releaseBudget(req, compressed)
	return size, nil
}

// setBody makes buf the body of r, and takes over its reference.
func (r *request) setBody(buf *memory.Buffer) {
	if r.Buffer != nil {
		r.Buffer.Release()
	}
	r.Buffer = buf
	r.body = buf.Bytes
}

// reserve charges more bytes of a request that has arrived to the budget and to the principal's
// share of it.
func (p *Handler) reserve(req *request, more int64) error {
	if err := req.upload.Lease.Grow(req.Reserved + more); err != nil {
		return err
	}
	return p.growBudget(req, more)
}

// reserveBudget is growBudget, but waits briefly. Batches from other brokers and from the binary port
// can fill the budget whatever the shares are, and leave it as soon as they are written.
func (p *Handler) reserveBudget(req *request, more int64) error {
	err := p.growBudget(req, more)
	if err == nil || p.cfg.BudgetWait == 0 {
		return err
	}
	if err := p.cfg.Budget.Wait(context.Background(), more, p.cfg.BudgetWait); err != nil {
		return err
	}
	req.Reserved += more
	return nil
}

func (p *Handler) growBudget(req *request, more int64) error {
	if err := p.cfg.Budget.Grow(req.Reserved, more); err != nil {
		return err
	}
	req.Reserved += more
	return nil
}

func (p *Handler) releaseBudget(req *request, n int64) {
	p.cfg.Budget.Release(n)
	req.Reserved -= n
}
