package bench

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// requestTimeout bounds one HTTP request.
const requestTimeout = 30 * time.Second

// httpConn is an HTTP/1.1 connection with one request at a time. It bypasses http.Client, so that the
// load takes little of the machine that it measures.
type httpConn struct {
	p       *Producer
	headers string // those that all requests share
	nc      net.Conn
	in      *bufio.Reader
}

func dialHTTP(ctx context.Context, p *Producer, addr string) (sender, error) {
	auth, err := p.cfg.Credentials.Authorization()
	if err != nil {
		return nil, err
	}
	nc, err := p.dial(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("connect to the produce port %s: %w", addr, err)
	}
	headers := "Host: " + addr
	if auth != "" {
		headers += "\r\nAuthorization: " + auth
	}
	if p.cfg.Protocol == NDJSON {
		headers += "\r\nContent-Type: application/x-ndjson"
	}
	return &httpConn{p: p, headers: headers, nc: nc, in: bufio.NewReaderSize(nc, 4<<10)}, nil
}

func (c *httpConn) close() { c.nc.Close() }

func (c *httpConn) run(ctx context.Context, s *source) error {
	batch := 1
	if c.p.cfg.Protocol == NDJSON {
		batch = c.p.cfg.Batch
	}
	var body, request []byte
	for s.pause(ctx) {
		n := s.claim(batch)
		if n == 0 {
			return nil
		}
		index, key := s.pick()
		due := s.next(time.Now())
		body = s.record(body[:0], index, due)
		for range n - 1 {
			body = append(body, '\n')
			body = s.record(body, index, s.next(due))
		}
		if key != "" {
			key = "?partitionKey=" + url.QueryEscape(key)
		}
		request = fmt.Appendf(request[:0], "POST /v1/topic/%s/messages%s HTTP/1.1\r\n%s\r\nContent-Length: %d\r\n\r\n%s", c.p.cfg.Topic, key, c.headers, len(body), body)
		if err := c.one(request, n, due); err != nil {
			return err
		}
	}
	return nil
}

// one sends a request and counts its outcome. An error means that the connection has ended.
func (c *httpConn) one(request []byte, records int, due time.Time) error {
	resp, body, err := c.exchange(request)
	switch {
	case err != nil:
		c.p.lost(records, "no answer, the connection broke")
		return err
	case resp.StatusCode == http.StatusOK:
		c.p.answered(due, records)
	default:
		c.p.lost(records, fmt.Sprintf("status %d: %s", resp.StatusCode, problemDetail(body)))
	}
	if resp.Close {
		return errHungUp
	}
	return nil
}

func (c *httpConn) exchange(request []byte) (*http.Response, []byte, error) {
	_ = c.nc.SetDeadline(time.Now().Add(requestTimeout)) // fails only if the write does too
	if _, err := c.nc.Write(request); err != nil {
		return nil, nil, err
	}
	resp, err := http.ReadResponse(c.in, nil)
	if err != nil {
		return nil, nil, err
	}
	body, err := io.ReadAll(resp.Body)
	return resp, body, err
}

// problemDetail is the detail of a problem, without numbers that differ from request to request.
func problemDetail(body []byte) string {
	_, after, found := strings.Cut(string(body), `"detail":"`)
	if !found {
		after = string(body)
	}
	detail, _, _ := strings.Cut(after, `"`)
	return strings.TrimSpace(detail[:min(len(detail), 120)])
}
