package httpd

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"sync"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/topology"
)

// ErrBodyLimit is returned by the reader of a body that continues past its limit. BodyError and
// Decompress translate it for the client.
var ErrBodyLimit = errors.New("body limit exceeded")

var bodies = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// ReadBody reads a small text body, such as the JSON of an admin request. The result is decompressed,
// converted to UTF-8 (see Transcoder) and has no byte order mark. limit applies both before and
// after decoding. Unless there is an error, the caller calls release once it is done with the bytes.
//
// Errors: topology.ErrTooLarge, topology.ErrInvalid, topology.ErrBusy, ErrEncoding and ErrBodyTimeout.
func ReadBody(w http.ResponseWriter, r *http.Request, limit int64) (body []byte, release func(), err error) {
	encoding, err := ContentEncoding(r.Header["Content-Encoding"])
	if err != nil {
		return nil, nil, err
	}
	if err := CheckLength(r.ContentLength, limit); err != nil {
		return nil, nil, err
	}
	// Each step appends its output to buf and reads that of the step before.
	buf := bodies.Get().(*bytes.Buffer)
	read := func(src io.Reader) error {
		from := buf.Len()
		n, err := buf.ReadFrom(io.LimitReader(src, limit+1))
		if body = buf.Bytes()[from:]; n > limit {
			return ErrBodyLimit
		}
		return err
	}
	upload := countBody(w, r, limit)
	defer upload.Lease.Release()
	err = upload.end(read(upload))
	if err == nil && int64(len(body)) < r.ContentLength {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return nil, nil, BodyError(err, limit)
	}
	if encoding != "" {
		if err := Decompress(encoding, body, limit, read); err != nil {
			return nil, nil, err
		}
	}
	if text := Transcoder(body, r.Header.Get("Content-Type")); text != nil {
		err = read(text)
	} else {
		body, err = units.TrimBOM(body)
	}
	if err != nil {
		return nil, nil, BodyError(err, limit)
	}
	return body, func() {
		if buf.Reset(); buf.Cap() <= maxPooledJSON {
			bodies.Put(buf)
		}
	}, nil
}

// HoldBody reads a body exactly as it was sent. Its memory stays charged to the request's principal until
// release, which the caller must call unless there is an error. The errors are those of ReadBody.
func HoldBody(w http.ResponseWriter, r *http.Request, limit int64) (body []byte, release func(), err error) {
	if err := CheckLength(r.ContentLength, limit); err != nil {
		return nil, nil, err
	}
	buf := bodies.Get().(*bytes.Buffer)
	upload := countBody(w, r, limit)
	release = func() {
		upload.Lease.Release()
		buf.Reset()
		if buf.Cap() <= maxPooledJSON {
			bodies.Put(buf)
		}
	}
	n, err := buf.ReadFrom(io.LimitReader(upload, limit+1))
	err = upload.end(err)
	if n > limit {
		err = ErrBodyLimit
	}
	if err != nil {
		release()
		return nil, nil, BodyError(err, limit)
	}
	return buf.Bytes(), release, nil
}

// CheckLength rejects a Content-Length above limit with topology.ErrTooLarge.
func CheckLength(length, limit int64) error {
	if length > limit {
		return fmt.Errorf("the request body has %d bytes; the limit is %d: %w", length, limit, topology.ErrTooLarge)
	}
	return nil
}

// BodyError translates the result of reading a body into an error for RefuseError.
func BodyError(err error, limit int64) error {
	switch {
	case err == nil, errors.Is(err, topology.ErrBusy):
		return err
	case errors.Is(err, ErrBodyLimit):
		return fmt.Errorf("the request body has more than %d bytes: %w", limit, topology.ErrTooLarge)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return ErrBodyTimeout
	case errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("%w body: shorter than its Content-Length", topology.ErrInvalid)
	default:
		return fmt.Errorf("%w body: %w", topology.ErrInvalid, err)
	}
}
