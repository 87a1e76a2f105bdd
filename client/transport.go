package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"mime"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// target is where a call goes: the ordinal of a broker, to be reached directly, or anySeed.
type target int32

// anySeed is one of the servers of the configuration, or a broker that is known to be reachable, in turn.
const anySeed target = -1

// call is a request.
type call struct {
	method string
	path   string // escaped
	query  url.Values
	header http.Header // not modified
	body   []byte
	wait   time.Duration // how much longer than RequestTimeout the answer may take
	within time.Duration // instead of RequestTimeout, where that is longer; 0: RequestTimeout

	produce bool                                 // use the connection pool for produce requests
	read    func(*http.Response) ([]byte, error) // reads the body instead of readBounded; may be nil
}

func (r *call) String() string { return r.method + " " + r.path }

// time is how long the exchange may take.
func (r *call) time(cfg *Config) time.Duration {
	if r.within > 0 && r.within < cfg.RequestTimeout {
		return r.within
	}
	return cfg.RequestTimeout + r.wait
}

// answer is what a broker said, with a status below 400. The body is the caller's.
type answer struct {
	status int
	header http.Header
	body   []byte
}

// responseHeader returns the headers of a response or rejection, or nil if there was neither.
func responseHeader(a *answer, err error) http.Header {
	if err == nil {
		return a.header
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e.header
	}
	return nil
}

func newTransport(cfg Config) *http.Transport {
	dialer := &net.Dialer{Timeout: cfg.DialTimeout, KeepAlive: 15 * time.Second}
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dialer.DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return bodyConn{conn}, nil
	}
	return &http.Transport{
		Proxy:                  cfg.Proxy,
		DialContext:            dial,
		TLSClientConfig:        cfg.TLS.Clone(),
		TLSHandshakeTimeout:    cfg.DialTimeout,
		DisableCompression:     true, // batches are compressed as they are
		MaxIdleConns:           512,
		MaxIdleConnsPerHost:    64,
		IdleConnTimeout:        90 * time.Second, // brokers close theirs after 2 minutes
		MaxResponseHeaderBytes: 64 << 10,
		WriteBufferSize:        64 << 10,
		ReadBufferSize:         64 << 10,
		Protocols:              http1(),
	}
}

// bodyConn writes an in-memory request body at once. net/http would copy it in pieces of 32 KiB,
// each of which costs a system call and wakes the broker.
type bodyConn struct{ net.Conn }

func (c bodyConn) ReadFrom(r io.Reader) (int64, error) {
	if limited, ok := r.(*io.LimitedReader); ok {
		if body, ok := limited.R.(*bytes.Reader); ok && int64(body.Len()) <= limited.N {
			n, err := body.WriteTo(c.Conn)
			limited.N -= n
			return n, err
		}
	}
	return io.Copy(c.Conn, r)
}

func http1() *http.Protocols {
	var p http.Protocols
	p.SetHTTP1(true)
	return &p
}

// send performs one request. For anySeed it moves on to the next address if one is unreachable or
// in another cluster; it never retries otherwise. It returns *Error for a rejection, *lostError,
// ErrClosed, or ErrClusterMismatch if every configured server is in another cluster.
func (c *Client) send(ctx context.Context, to target, r *call) (*answer, error) {
	if to != anySeed {
		addr, ok := c.meta.addr(int32(to))
		if !ok {
			return nil, &lostError{what: r.String(), err: fmt.Errorf("unknown broker %d", to)}
		}
		a, err := c.exchangeVerified(ctx, addr, r)
		err = retryable(r, err)
		if c.links.failed(int32(to), addr, err) {
			c.refresh()
		}
		return a, err
	}
	var first, mismatch error
	foreignSeeds := 0
	for _, addr := range c.candidates() {
		a, err := c.exchangeVerified(ctx, addr, r)
		if err == nil {
			return a, nil
		}
		if errors.Is(err, ErrClusterMismatch) && slices.Contains(c.links.seeds, addr) {
			c.log.Debug("server belongs to another cluster", "address", addr)
			mismatch = err
			foreignSeeds++
		}
		err = retryable(r, err)
		if first == nil {
			first = err
		}
		if ctx.Err() != nil {
			return nil, err
		}
		if errors.Is(err, context.DeadlineExceeded) {
			c.links.timedOut(addr)
		}
		if errors.Is(err, ErrUnavailable) {
			c.links.pass(addr)
		}
		if lost := (*lostError)(nil); !errors.As(err, &lost) || lost.sent {
			return nil, err
		}
	}
	if foreignSeeds == len(c.links.seeds) {
		return nil, mismatch
	}
	return nil, first
}

// exchange sends r to addr and reads the answer. It ends with ctx, with the client, or when the time is over.
func (c *Client) exchange(ctx context.Context, addr string, r *call) (*answer, error) {
	what := r.String()
	if c.tasks.ended() {
		return nil, fmt.Errorf("client: %s: %w", what, ErrClosed)
	}
	connected := false // the request may have gone out
	ctx, cancel := context.WithTimeout(ctx, r.time(&c.cfg))
	defer cancel()
	defer context.AfterFunc(c.tasks.life, cancel)()
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected = true }})

	scheme, host := "http", addr
	if rest, found := strings.CutPrefix(addr, overTLS); found {
		scheme, host = "https", rest
	}
	path, err := url.PathUnescape(r.path)
	if err != nil {
		return nil, invalid("path: %q", r.path)
	}
	req := (&http.Request{
		Method:        r.method,
		URL:           &url.URL{Scheme: scheme, Host: host, Path: path, RawPath: r.path, RawQuery: r.query.Encode()},
		Host:          host,
		Header:        make(http.Header, len(r.header)+1),
		ContentLength: int64(len(r.body)),
		Proto:         "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
	}).WithContext(ctx)
	maps.Copy(req.Header, r.header)
	if value := c.creds.authorization(); value != "" {
		req.Header.Set("Authorization", value)
	}
	if id := c.ClusterID(); id != "" {
		req.Header.Set(headerClusterID, id)
	}
	if len(r.body) > 0 {
		req.Body = io.NopCloser(bytes.NewReader(r.body))
		req.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(r.body)), nil }
	}
	transport := c.transport
	if r.produce {
		transport = c.producing
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, c.lost(ctx, what, addr, connected && !dialing(err), err)
	}
	defer resp.Body.Close()
	for _, warning := range resp.Header.Values("Skein-Warning") {
		c.log.Warn("broker warning", "warning", warning)
	}
	var body []byte
	if r.read != nil {
		body, err = r.read(resp)
	} else {
		body, err = readBounded(resp, c.cfg.MaxAnswerBytes)
	}
	switch {
	case errors.Is(err, ErrTooLarge):
		return nil, err
	case err != nil:
		return nil, c.lost(ctx, what, addr, true, err)
	case resp.StatusCode >= 400:
		return nil, refusal(resp, body)
	case resp.StatusCode < 200 || resp.StatusCode >= 300:
		elsewhere := ""
		if to := resp.Header.Get("Location"); to != "" {
			elsewhere = fmt.Sprintf(" to %q: redirects are not followed; put the target address in Servers", to)
		}
		return nil, c.lost(ctx, what, addr, false, fmt.Errorf("unexpected status %s%s", resp.Status, elsewhere))
	}
	return &answer{status: resp.StatusCode, header: resp.Header, body: body}, nil
}

// dialing says that no connection was made. The transport may have had one before, that was idle and proved to be closed; it
// only dials then when nothing of the request can have arrived.
func dialing(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}

// lost is the error of an exchange without an answer.
func (c *Client) lost(ctx context.Context, what, addr string, sent bool, err error) error {
	switch {
	case c.tasks.ended():
		err = ErrClosed
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		err = fmt.Errorf("response timed out: %w", context.DeadlineExceeded)
	case ctx.Err() != nil:
		err = ctx.Err()
		if cause := context.Cause(ctx); cause != err {
			err = fmt.Errorf("%w: %w", err, cause)
		}
	}
	return &lostError{what: what, addr: addr, sent: sent, err: err}
}

// trusted is how much memory is made ready for an answer before any of it has come.
const trusted = 4 << 20

// readBounded reads a body of at most limit bytes.
func readBounded(resp *http.Response, limit int64) ([]byte, error) {
	if resp.ContentLength > limit {
		return nil, fmt.Errorf("client: %w: the response has %d bytes; MaxAnswerBytes allows %d", ErrTooLarge, resp.ContentLength, limit)
	}
	if resp.ContentLength >= 0 {
		b := make([]byte, min(resp.ContentLength, trusted))
		n, err := io.ReadFull(resp.Body, b)
		for err == nil && int64(n) < resp.ContentLength { // what is announced comes, so far
			var more int
			b = append(b, make([]byte, min(resp.ContentLength-int64(n), int64(n)))...)
			more, err = io.ReadFull(resp.Body, b[n:])
			n += more
		}
		return b, err
	}
	b, err := io.ReadAll(io.LimitReader(resp.Body, limit+1))
	if err == nil && int64(len(b)) > limit {
		return nil, fmt.Errorf("client: %w: the response exceeds MaxAnswerBytes (%d)", ErrTooLarge, limit)
	}
	return b, err
}

// refusal is the error of an answer with a status of 400 or more.
func refusal(resp *http.Response, body []byte) *Error {
	e := &Error{Status: resp.StatusCode, Title: http.StatusText(resp.StatusCode), Reason: resp.Header.Get("Skein-Reason"), header: resp.Header}
	if s, err := strconv.Atoi(resp.Header.Get("Retry-After")); err == nil && s >= 0 {
		e.RetryAfter = time.Duration(min(s, 3600)) * time.Second
	}
	if media, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type")); media == "application/problem+json" {
		var problem struct {
			Title, Detail string
			HighWatermark *int64
		}
		if json.Unmarshal(body, &problem) == nil {
			if problem.Title != "" {
				e.Title = problem.Title
			}
			e.Detail, e.end = problem.Detail, problem.HighWatermark
			return e
		}
	}
	e.Detail = string(bytes.ToValidUTF8(bytes.TrimSpace(body[:min(len(body), 512)]), nil))
	return e
}

// retryAfter is what an error says of when to ask again; 0 when it does not.
func retryAfter(err error) time.Duration {
	var e *Error
	if errors.As(err, &e) {
		return e.RetryAfter
	}
	return 0
}
