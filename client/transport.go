package client

import (
	"bytes"
	"cmp"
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

// target is the destination of a call: the ordinal of a directly reachable broker, or anySeed.
type target int32

// anySeed tries the seeds, which are the addresses in Config.Servers, and then the brokers known to
// be reachable.
const anySeed target = -1

// call is an HTTP request to a broker.
type call struct {
	method  string
	path    string // escaped
	query   url.Values
	header  http.Header // not modified
	body    []byte
	wait    time.Duration // how long the broker may hold it, added to RequestTimeout
	timeout time.Duration // for each step (steps.go), if it is shorter than RequestTimeout and not 0

	retried          bool // the caller repeats it after a timeout; see stallPolicy
	inLoop           bool // sendRepeatable makes one attempt, because the caller has its own retries
	optional         bool // timeout limits all steps together, because the caller can do without it
	once             bool // sendRepeatable stops at an attempt whose outcome is unknown
	outlastsProxy    bool // sendRepeatable retries any error response that is not a broker's
	outlastsSlowLink bool // the time limit starts again whenever a part of the response arrives

	// onStall, if not nil, is called instead of abandoning the request, which keeps its time limit.
	onStall func()

	produce bool                                 // use the connection pool for produce requests
	read    func(*http.Response) ([]byte, error) // reads the body instead of readBounded; may be nil
}

func (r *call) String() string { return r.method + " " + r.path }

// timeLimit returns the time allowed for one exchange.
func (r *call) timeLimit(cfg *Config) time.Duration {
	if r.timeout > 0 && r.timeout < cfg.RequestTimeout {
		return r.timeout
	}
	return cfg.RequestTimeout + r.wait
}

// mayWaitForMemoryBytes is the size above which a body may wait for a broker's memory.
const mayWaitForMemoryBytes = 4 << 10

// timeoutHeader returns the value of Client-Timeout, which tells the broker when r will be given up.
// A broker that has no memory for r rejects it before then, so that its outcome is known.
func (r *call) timeoutHeader(ctx context.Context, cfg *Config, mayAbandon bool) string {
	limit := r.timeLimit(cfg)
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline))
	}
	if mayAbandon {
		limit = min(limit, r.stallLimit())
	}
	return strconv.FormatInt(limit.Milliseconds(), 10)
}

// watchedBody is a response body with a time limit for each wait for more data. The reader's own time
// between two reads does not count.
type watchedBody struct {
	io.ReadCloser
	limit *stepLimit
}

func (b watchedBody) Read(p []byte) (int, error) {
	b.limit.timer.Reset(b.limit.duration)
	defer b.limit.timer.Stop()
	return b.ReadCloser.Read(p)
}

// response is a successful HTTP response. The caller owns the body.
type response struct {
	status int
	header http.Header
	body   []byte
}

// responseHeader returns the headers of a response or rejection, or nil if there was neither.
func responseHeader(res *response, err error) http.Header {
	if err == nil {
		return res.header
	}
	return rejectionIn(err).header
}

func newTransport(cfg Config) *http.Transport {
	connect := Dialer{Timeout: cfg.DialTimeout}.DialContext
	if cfg.DialContext != nil {
		connect = func(ctx context.Context, network, addr string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, cfg.DialTimeout)
			defer cancel()
			return cfg.DialContext(ctx, network, addr)
		}
	}
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := connect(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return bodyConn{conn}, nil
	}
	return &http.Transport{
		Proxy:                  cfg.Proxy,
		DialContext:            dial, // this also turns off HTTP/2
		TLSClientConfig:        cfg.TLS.Clone(),
		TLSHandshakeTimeout:    max(cfg.DialTimeout, backgroundHandshakeTimeout),
		DisableCompression:     true, // batches are already compressed
		MaxIdleConns:           512,
		MaxIdleConnsPerHost:    64,
		IdleConnTimeout:        90 * time.Second, // brokers close theirs after 2 minutes
		MaxResponseHeaderBytes: 64 << 10,
		WriteBufferSize:        64 << 10,
		ReadBufferSize:         64 << 10,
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

// send performs one request. For anySeed it moves on to the next address if one is unreachable,
// withdrawn or in another cluster; it never retries otherwise. It returns *Error for a rejection,
// *transportError, ErrClosed, or ErrClusterMismatch if every configured server is in another
// cluster.
func (c *Client) send(ctx context.Context, to target, r *call) (*response, error) {
	if to != anySeed {
		addr, ok := c.meta.addr(int32(to))
		if !ok {
			return nil, &transportError{op: r.String(), err: fmt.Errorf("unknown broker %d", to)}
		}
		res, err := c.exchangeVerified(ctx, addr, r)
		err = retryable(r, err)
		if c.endpoints.failed(int32(to), addr, err) {
			c.refresh()
		}
		return res, err
	}
	var first, mismatch error
	foreignSeeds := 0
	for _, addr := range c.candidates() {
		res, err := c.exchangeVerified(ctx, addr, r)
		if err == nil {
			return res, nil
		}
		if errors.Is(err, ErrClusterMismatch) && slices.Contains(c.endpoints.seeds, addr) {
			c.log.Debug("server belongs to another cluster", "address", addr)
			mismatch = err
			foreignSeeds++
		}
		err = retryable(r, err)
		first = cmp.Or(first, err)
		if ctx.Err() != nil {
			return nil, err
		}
		if errors.Is(err, context.DeadlineExceeded) {
			c.endpoints.timedOut(addr)
		}
		if errors.Is(err, ErrUnavailable) {
			c.endpoints.skipSeed(addr)
		}
		if isWithdrawn(err) {
			continue
		}
		if lost := (*transportError)(nil); !errors.As(err, &lost) || lost.sent {
			return nil, err
		}
	}
	if foreignSeeds == len(c.endpoints.seeds) {
		return nil, mismatch
	}
	return nil, first
}

// exchange sends r to addr and reads the response. It gives up when ctx ends, the client is closed
// or r's time limit has passed.
func (c *Client) exchange(ctx context.Context, addr string, r *call) (*response, error) {
	op := r.String()
	if c.tasks.stopped() {
		return nil, fmt.Errorf("client: %s: %w", op, ErrClosed)
	}
	watch := &stepWatch{current: stepConnect}
	var cancel context.CancelFunc
	var silence, stall *stepLimit
	mayAbandon := c.stalls.mayAbandon(ctx, r)
	if mayAbandon {
		ctx, stall, cancel = c.watchForStall(ctx, watch, addr, r)
		defer cancel()
	}
	if isTLS(addr) {
		ctx, cancel = watch.limitHandshake(ctx, c.cfg.DialTimeout)
		defer cancel()
	}
	limit, total := r.timeLimit(&c.cfg), c.cfg.RequestTimeout+r.wait
	switch {
	case r.outlastsSlowLink:
		ctx, silence, cancel = watch.limit(ctx, limit, errSilent)
	case r.optional, limit == total:
		ctx, cancel = context.WithTimeout(ctx, limit)
	default:
		ctx, cancel = context.WithTimeout(ctx, total)
		defer cancel()
		ctx, _, cancel = watch.limit(ctx, limit, errStepTimedOut)
	}
	defer cancel()
	defer context.AfterFunc(c.tasks.ctx, cancel)()
	ctx = httptrace.WithClientTrace(ctx, watch.trace())

	scheme, host, defaultPort := "http", addr, ":80"
	if rest, found := strings.CutPrefix(addr, httpsPrefix); found {
		scheme, host, defaultPort = "https", rest, ":443"
	}
	path, err := url.PathUnescape(r.path)
	if err != nil {
		return nil, invalid("path: %q", r.path)
	}
	req := (&http.Request{
		Method:        r.method,
		URL:           &url.URL{Scheme: scheme, Host: host, Path: path, RawPath: r.path, RawQuery: r.query.Encode()},
		Host:          strings.TrimSuffix(host, defaultPort), // a proxy's route for a name may not match name:443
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
	if len(r.body) > mayWaitForMemoryBytes {
		req.Header.Set("Client-Timeout", r.timeoutHeader(ctx, &c.cfg, mayAbandon))
	}
	if len(r.body) > 0 {
		req.Body = io.NopCloser(bytes.NewReader(r.body))
		req.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(r.body)), nil }
	}
	transport := c.transport
	if r.produce {
		transport = c.produceTransport
	}
	resp, err := transport.RoundTrip(req)
	reached, connectedAt := watch.state()
	if err != nil {
		sent := !connectedAt.IsZero() && !isDialError(err)
		return nil, c.exchangeError(ctx, op, addr, reached, sent, err)
	}
	defer resp.Body.Close()
	if r.retried && time.Since(connectedAt) > r.stallLimit() {
		c.stalls.bePatient(patienceAfterSlowResponse)
	}
	if stall != nil {
		resp.Body = watchedBody{resp.Body, stall}
	}
	if silence != nil {
		resp.Body = watchedBody{resp.Body, silence}
	}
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
	case errors.Is(err, ErrTooLarge) && r.produce:
		return nil, fmt.Errorf("%w: %w", err, ErrOutcomeUnknown)
	case errors.Is(err, ErrTooLarge):
		return nil, err
	case err != nil:
		return nil, c.exchangeError(ctx, op, addr, reached, true, err)
	case resp.StatusCode >= 400:
		return nil, parseError(resp, body)
	case resp.StatusCode < 200 || resp.StatusCode >= 300:
		elsewhere := ""
		if to := resp.Header.Get("Location"); to != "" {
			elsewhere = fmt.Sprintf(" to %q: redirects are not followed; put the target address in Servers", to)
		}
		return nil, c.exchangeError(ctx, op, addr, reached, false, fmt.Errorf("unexpected status %s%s", resp.Status, elsewhere))
	}
	return &response{status: resp.StatusCode, header: resp.Header, body: body}, nil
}

// isDialError reports whether err is a failure to connect. The transport may have tried a stale
// idle connection first, but it redials only if none of the request was written.
func isDialError(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}

// exchangeError returns the error for an exchange that ended without a response.
func (c *Client) exchangeError(ctx context.Context, op, addr string, reached step, sent bool, err error) error {
	ended := ctx.Err()
	cause := context.Cause(ctx)
	switch {
	case c.tasks.stopped():
		err = ErrClosed
	case errors.Is(ended, context.DeadlineExceeded), errors.Is(cause, errSilent), errors.Is(cause, errStepTimedOut):
		err = fmt.Errorf("%s timed out: %w", reached, context.DeadlineExceeded)
		if sent {
			c.closeIdleConnections() // they may be as dead as this one
		}
		if errors.Is(cause, errSilent) {
			c.stalls.bePatient(patienceAfterStall)
		}
	case ended != nil:
		err = ended
		if cause != err {
			err = fmt.Errorf("%w: %w", err, cause)
		}
	}
	failure := &transportError{op: op, addr: addr, sent: sent, err: err}
	c.lastFailure.Store(failure)
	return failure
}

// maxPreallocBytes bounds the memory that is allocated for a body on the strength of its
// Content-Length. It covers a poll response of the default size, with its item headers.
const maxPreallocBytes = defaultMaxBytes + 1<<20

// readBounded reads a body of at most limit bytes.
func readBounded(resp *http.Response, limit int64) ([]byte, error) {
	if resp.ContentLength > limit {
		return nil, fmt.Errorf("client: %w: the response has %d bytes; MaxAnswerBytes allows %d", ErrTooLarge, resp.ContentLength, limit)
	}
	if resp.ContentLength >= 0 {
		b := make([]byte, min(resp.ContentLength, maxPreallocBytes))
		n, err := io.ReadFull(resp.Body, b)
		for err == nil && int64(n) < resp.ContentLength { // double the buffer as data arrives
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

// parseError converts a response with status 400 or higher.
func parseError(resp *http.Response, body []byte) *Error {
	e := &Error{Status: resp.StatusCode, Title: http.StatusText(resp.StatusCode), Reason: resp.Header.Get("Skein-Reason"), header: resp.Header}
	if s, err := strconv.Atoi(resp.Header.Get("Retry-After")); err == nil && s >= 0 {
		e.RetryAfter = time.Duration(min(s, 3600)) * time.Second
	}
	media, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	isProblem := media == "application/problem+json"
	e.fromProxy = !isProblem && e.Reason == "" // a broker at its connection limit sends only a reason
	if isProblem {
		var problem struct {
			Title, Detail string
			HighWatermark *int64
			Refused       []string
		}
		if json.Unmarshal(body, &problem) == nil {
			e.Title = cmp.Or(problem.Title, e.Title)
			e.Detail, e.end = problem.Detail, problem.HighWatermark
			e.refused = problem.Refused
			return e
		}
	}
	e.Detail = string(bytes.ToValidUTF8(bytes.TrimSpace(body[:min(len(body), 512)]), nil))
	return e
}
