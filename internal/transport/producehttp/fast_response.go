package producehttp

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/transport/httpd"
)

// respond writes the response to req exactly as net/http would. It returns false if the connection is gone.
func (c *fastConn) respond(req *request, err error, keep bool) bool {
	var failed error
	switch {
	case err != nil:
		c.out = c.appendFields(c.appendErrorHead(c.out, req, err), req, err, keep)
		_, failed = c.Write(c.writer.body.Bytes())
	case !req.WantReceipts:
		c.out = append(c.out, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nContent-Type: text/html; charset=utf-8\r\n"...)
		c.out = c.appendFields(c.out, req, nil, keep)
		_, failed = c.Write([]byte(bodyOK))
	default:
		large := false
		failed = req.writeReceipts(c, func(length int) {
			c.out = append(c.out, "HTTP/1.1 200 OK\r\nContent-Length: "...)
			c.out = strconv.AppendInt(c.out, int64(length), 10)
			c.out = c.appendFields(append(c.out, "\r\nContent-Type: application/json\r\n"...), req, nil, keep)
			if large = length > largeResponse || req.result.Receipts.Reserved() > largeResponse; large {
				_ = c.nc.SetWriteDeadline(time.Now().Add(responseTimeout))
			}
		})
		if large {
			_ = c.nc.SetWriteDeadline(time.Time{})
		}
	}
	if cap(c.out) > fastBuffer {
		c.out, c.writer.body = nil, bytes.Buffer{}
	}
	if failed == nil && !keep {
		c.closeGracefully()
	}
	return failed == nil
}

// Write sends a piece of the response body, in one system call with the head if that is still in c.out.
func (c *fastConn) Write(body []byte) (int, error) {
	out := append(c.out, body...)
	c.out = out[:0]
	if _, err := c.nc.Write(out); err != nil {
		return 0, err
	}
	return len(body), nil
}

// appendFields appends the remaining header fields and the empty line.
func (c *fastConn) appendFields(out []byte, req *request, err error, keep bool) []byte {
	if err == nil && req.result.Duplicate {
		out = append(out, headerDuplicate+": true\r\n"...)
	}
	if err == nil && req.result.HasLeader {
		out = append(out, headerLeader+": "...)
		out = strconv.AppendInt(out, int64(req.result.Leader), 10)
		out = append(out, "\r\n"...)
	}
	if err == nil && len(req.warnings) > 0 {
		c.writer.reset()
		req.addWarnings(&c.writer)
		for _, text := range c.writer.header[httpd.WarningHeader] {
			out = fmt.Appendf(out, "%s: %s\r\n", httpd.WarningHeader, text)
		}
	}
	out = append(out, "Date: "...)
	out = c.l.f.clock.appendDate(out)
	if !keep {
		out = append(out, "\r\nConnection: close"...)
	}
	return append(out, "\r\n\r\n"...)
}

// closeGracefully half-closes and discards input. Closing with unread input would truncate the
// response.
func (c *fastConn) closeGracefully() {
	half, ok := c.nc.(interface{ CloseWrite() error })
	if !ok || half.CloseWrite() != nil {
		return
	}
	if c.abandoned {
		httpd.DiscardRejected(c.nc, c.nc.SetReadDeadline, c.l.f.cfg.ReadTimeout)
		return
	}
	_ = c.nc.SetReadDeadline(time.Now().Add(drainGrace))
	_, _ = io.CopyN(io.Discard, c.nc, maxSkip)
}

// appendErrorHead appends the status line and fields of an error response, and leaves its body in
// c.writer.
func (c *fastConn) appendErrorHead(out []byte, req *request, err error) []byte {
	w := &c.writer
	w.reset()
	req.addLeader(w.header)
	req.addWarnings(w)
	writeError(w, err)
	if w.status == http.StatusInternalServerError {
		c.l.f.log.Error().Err(err).Str("topic", c.name).Msg("request failed")
	}
	head := bytes.NewBuffer(out)
	fmt.Fprintf(head, "HTTP/1.1 %d %s\r\n", w.status, http.StatusText(w.status))
	_ = w.header.Write(head)
	return head.Bytes()
}

// memoryWriter is a ResponseWriter that buffers the response.
type memoryWriter struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (w *memoryWriter) reset() {
	w.header, w.status = http.Header{}, http.StatusOK
	w.body.Reset()
}

func (w *memoryWriter) Header() http.Header         { return w.header }
func (w *memoryWriter) WriteHeader(status int)      { w.status = status }
func (w *memoryWriter) Write(b []byte) (int, error) { return w.body.Write(b) }

// dateClock caches the Date header for a second.
type dateClock struct{ last atomic.Pointer[dateText] }

type dateText struct {
	second int64
	text   string
}

func (d *dateClock) appendDate(b []byte) []byte {
	now := time.Now()
	t := d.last.Load()
	if t == nil || t.second != now.Unix() {
		t = &dateText{now.Unix(), now.UTC().Format(http.TimeFormat)}
		d.last.Store(t)
	}
	return append(b, t.text...)
}
