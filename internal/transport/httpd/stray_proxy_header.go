package httpd

import (
	"bytes"
	"fmt"
	"io"
	"time"

	"github.com/pires/go-proxyproto"
	"github.com/rs/zerolog"
)

// A stray PROXY header is one that Proxies has not read, because it comes from another address or to
// another port. It never changes the client's address.

const strayHeaderText = "the connection begins with a PROXY header, but proxy-protocol-from does not apply to its address and port"

var strayHeaderResponse = fmt.Sprintf("HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\n"+
	"Connection: close\r\nContent-Length: %d\r\n\r\n%s\n", len(strayHeaderText)+1, strayHeaderText)

var strayHeaderSampler = &zerolog.BurstSampler{Burst: 10, Period: time.Minute}

// readSocket reads from the socket, after it has dealt with a stray header.
func (c *countedConn) readSocket(b []byte) (int, error) {
	if !c.begun {
		if err := c.readBeginning(b); err != nil {
			return 0, err
		}
	}
	if len(c.unread) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	if len(c.unread) == 0 {
		c.unread = nil // it may refer to the caller's buffer
	}
	return n, nil
}

// readBeginning reads the first bytes into c.unread, and skips or rejects a header among them. It
// uses buf if that is large enough. Load balancers write a header at once, so one read shows it.
func (c *countedConn) readBeginning(buf []byte) error {
	if len(buf) < len(proxyproto.SIGV2) {
		buf = make([]byte, len(proxyproto.SIGV2))
	}
	n, err := c.Conn.Read(buf)
	if err != nil {
		return err
	}
	c.begun = true
	first := buf[:n]
	hasHeader := bytes.HasPrefix(first, proxyproto.SIGV1) || bytes.HasPrefix(first, proxyproto.SIGV2)
	switch {
	case !hasHeader:
		c.unread = first
		return nil
	case c.s.cfg.SkipProxyHeader:
		rest := bytes.NewBuffer(first)
		if _, err := readProxyHeader(io.MultiReader(rest, c.Conn)); err != nil {
			return err
		}
		c.unread = rest.Bytes()
		return nil
	}
	log := c.s.log.Sample(strayHeaderSampler)
	log.Warn().Stringer("remote", c.remote).Msg(strayHeaderText)
	_, _ = io.WriteString(c.Conn, strayHeaderResponse) // fits into the empty send buffer
	_ = c.Close()                                      // so that no later read finds a request
	return io.EOF
}
