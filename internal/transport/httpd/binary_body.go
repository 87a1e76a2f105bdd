package httpd

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
)

// ReadBinaryBody reads a body as it was sent. The body counts against the caller's share of memory
// until release is called. The errors are those of ReadBody.
func ReadBinaryBody(w http.ResponseWriter, r *http.Request, limit int64) (body []byte, release func(), err error) {
	if r.Header.Get("Content-Encoding") != "" {
		return nil, nil, fmt.Errorf("%w: this route takes no Content-Encoding", ErrEncoding)
	}
	if err := CheckLength(r.ContentLength, limit); err != nil {
		return nil, nil, err
	}
	var buf bytes.Buffer
	upload := countBody(w, r, limit)
	n, err := buf.ReadFrom(io.LimitReader(upload, limit+1))
	err = upload.end(err)
	if n > limit {
		err = ErrBodyLimit
	} else if err == nil && n < r.ContentLength {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		upload.Lease.Release()
		return nil, nil, BodyError(err, limit)
	}
	return buf.Bytes(), upload.Lease.Release, nil
}
