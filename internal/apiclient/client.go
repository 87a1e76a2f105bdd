package apiclient

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/client"
)

const clusterIDHeader = "Skein-Cluster-Id"

const maxResponseBytes = 256 << 20

// Config configures a Client.
type Config struct {
	Brokers   string            // comma-separated HOST[:PORT] or http(s)://HOST[:PORT]; default DefaultBroker
	URLs      []*url.URL        // results of ParseBroker; if set, Brokers is ignored
	Timeout   time.Duration     // per attempt, in addition to a long poll's wait; default 15s
	Warn      func(text string) // called for each Skein-Warning header, possibly concurrently; may be nil
	Transport http.RoundTripper // optional; overrides Credentials.TLS

	Credentials Credentials // the caller validates them with Check

	// Unpinned lets the client follow a cluster that is re-created at the same addresses.
	Unpinned bool
	// AlwaysFailOver tries the next broker after every failure that may be specific to one broker.
	// A write can then be applied more than once.
	AlwaysFailOver bool
}

// Client sends requests to brokers. It is safe for concurrent use.
type Client struct {
	cfg     Config
	http    *http.Client
	current atomic.Int64 // index in cfg.URLs of the broker to try first
	cluster atomic.Value // string: the first cluster id seen, which all later requests require
}

// New validates cfg. It opens no connection.
func New(cfg Config) (_ *Client, err error) {
	if len(cfg.URLs) == 0 {
		if cfg.URLs, err = parseBrokers(cfg.Brokers); err != nil {
			return nil, err
		}
	}
	cfg.Timeout = cmp.Or(max(cfg.Timeout, 0), 15*time.Second)
	if cfg.Transport == nil {
		cfg.Transport = &http.Transport{
			Proxy:               http.ProxyFromEnvironment,
			DialContext:         client.Dialer{Timeout: dialTimeout}.DialContext,
			TLSClientConfig:     cfg.Credentials.TLS,
			TLSHandshakeTimeout: max(cfg.Timeout, dialTimeout) + time.Second, // an attempt gives up first
			MaxIdleConnsPerHost: 256,
			IdleConnTimeout:     90 * time.Second,
			DisableCompression:  true,
		}
	}
	c := &Client{cfg: cfg, http: &http.Client{Transport: cfg.Transport}}
	if cfg.Credentials.hasSecret() || cfg.Credentials.TLS != nil {
		// net/http would resend the Authorization header and the body after a redirect to http.
		c.http.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	}
	return c, nil
}

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Host returns the host name of the current broker.
func (c *Client) Host() string { return c.cfg.URLs[c.current.Load()].Hostname() }

// URL returns the base URL of the broker that is tried first.
func (c *Client) URL() string { return c.cfg.URLs[c.current.Load()].String() }

// ClusterID returns the id of the cluster that the client is pinned to, or "" if no broker has
// reported one.
func (c *Client) ClusterID() string {
	id, _ := c.cluster.Load().(string)
	return id
}

// Rotate makes the next broker in the list the current one.
func (c *Client) Rotate() { c.current.Store((c.current.Load() + 1) % int64(len(c.cfg.URLs))) }

// Call sends v as JSON, decodes the response into out, and returns its status. Both may be nil.
func (c *Client) Call(ctx context.Context, method, path string, v, out any) (int, error) {
	r := request{method: method, path: path, accept: "application/json", header: http.Header{}, out: out}
	if v != nil {
		body, err := json.Marshal(v)
		if err != nil {
			return 0, fmt.Errorf("encode the request for %s: %w", path, err)
		}
		r.body = body
		r.header.Set("Content-Type", "application/json")
	}
	resp, err := c.do(ctx, r)
	if err != nil {
		return 0, err
	}
	return resp.status, nil
}

// exec is like Call, for a request whose only result is its error.
func (c *Client) exec(ctx context.Context, method, path string, v any) error {
	_, err := c.Call(ctx, method, path, v, nil)
	return err
}

// call is like Call, and returns the decoded response.
func call[T any](ctx context.Context, c *Client, method, path string, v any) (out T, _ error) {
	_, err := c.Call(ctx, method, path, v, &out)
	return out, err
}

// params holds the parameters of a query, in which an empty value means that one is absent.
type params map[string]string

func (p params) values() url.Values {
	query := url.Values{}
	for name, value := range p {
		if value != "" {
			query.Set(name, value)
		}
	}
	return query
}

// get sends a GET request and decodes the response.
func get[T any](ctx context.Context, c *Client, path string) (T, error) {
	v, _, err := getRaw[T](ctx, c, path)
	return v, err
}

// getRaw is like get, but also returns the body, which may have fields that T lacks.
func getRaw[T any](ctx context.Context, c *Client, path string) (v T, _ json.RawMessage, _ error) {
	resp, err := c.do(ctx, request{method: http.MethodGet, path: path, accept: "application/json", out: &v, idempotent: true})
	if err != nil {
		return v, nil, err
	}
	return v, bytes.TrimSpace(resp.body), nil
}

type request struct {
	method     string
	path       string // escaped
	query      url.Values
	header     http.Header
	accept     string
	body       []byte
	out        any           // if set, a successful JSON response is decoded into it
	wait       time.Duration // of a long poll
	idempotent bool          // safe to resend after a lost connection
}

// response is a 2xx response.
type response struct {
	status int
	header http.Header
	body   []byte
}

// do sends r to the current broker and fails over to the others. It returns *Error for a status
// other than 2xx and *ConnError if no broker responded. A write whose response was lost stays Unknown.
func (c *Client) do(ctx context.Context, r request) (_ *response, failure error) {
	// The broker drops an empty path segment, which would select another route.
	if path, _, _ := strings.Cut(r.path, "?"); path != "/" && strings.Contains(path+"/", "//") {
		return nil, errors.New("the name must not be empty")
	}
	var last error
	inDoubt := false
	defer func() {
		if inDoubt && r.method != http.MethodGet {
			failure = AfterUnknown(failure)
		}
	}()
	first, n := c.current.Load(), int64(len(c.cfg.URLs))
	for i := range n {
		at := (first + i) % n
		resp, err := c.send(ctx, c.cfg.URLs[at], r, i == n-1)
		switch {
		case err == nil || ctx.Err() != nil:
			return resp, err
		case StatusOf(err) == http.StatusPreconditionFailed: // this address is in another cluster
			last = cmp.Or(last, err)
		case c.canFailOver(r, err):
			inDoubt = inDoubt || OutcomeOf(err) == Unknown
			if !c.hidesResponse(r, err, last) {
				last = err
			}
		default:
			return nil, err
		}
		c.current.CompareAndSwap(at, (at+1)%n)
	}
	return nil, last
}

// hidesResponse reports whether err only says that a broker is down, after another broker has explained
// why the same read fails.
func (c *Client) hidesResponse(r request, err, earlier error) bool {
	isRead := c.cfg.AlwaysFailOver && r.method == http.MethodGet
	return isRead && StatusOf(err) == 0 && StatusOf(earlier) == http.StatusServiceUnavailable
}

func (c *Client) canFailOver(r request, err error) bool {
	if c.cfg.AlwaysFailOver {
		return StatusOf(err)/100 != 4 || OutcomeOf(err) == NotWritten
	}
	if rejected, ok := errors.AsType[*Error](err); ok {
		// A withdrawn broker rejects a request before it has any effect.
		return rejected.Status == http.StatusServiceUnavailable && rejected.Reason == "withdrawn"
	}
	conn, ok := errors.AsType[*ConnError](err)
	return ok && (!conn.Sent || r.idempotent)
}

func (c *Client) send(parent context.Context, base *url.URL, r request, isLastBroker bool) (*response, error) {
	ctx, cancel := context.WithTimeout(parent, c.cfg.Timeout+r.wait)
	defer cancel()
	abandon := cancel
	if isLastBroker {
		abandon = nil
	}
	var watch stepWatch
	req, err := c.build(httptrace.WithClientTrace(ctx, watch.trace(abandon)), base, r)
	if err != nil {
		return nil, err
	}
	resp, err := c.http.Do(req)
	if err != nil {
		pending, waited := watch.unconnected()
		timedOut := ctx.Err() != nil && parent.Err() == nil
		if timedOut && pending != "" {
			return nil, &ConnError{Broker: base.Host, Err: fmt.Errorf("no %s within %s", pending, waited.Round(time.Millisecond))}
		}
		return nil, connError(parent, base, err, c.cfg.Timeout+r.wait)
	}
	defer resp.Body.Close()
	if id := resp.Header.Get(clusterIDHeader); id != "" && !c.cfg.Unpinned {
		c.cluster.CompareAndSwap(nil, id)
	}
	if c.cfg.Warn != nil {
		for _, text := range resp.Header.Values("Skein-Warning") {
			c.cfg.Warn(text)
		}
	}
	body, err := readBody(resp)
	if errors.Is(err, errResponseTooLarge) {
		return nil, fmt.Errorf("%s %s: %w", r.method, r.path, err)
	}
	if err != nil {
		return nil, connError(parent, base, err, c.cfg.Timeout+r.wait)
	}
	if resp.StatusCode < 200 || resp.StatusCode > 299 {
		return nil, newError(r, resp, body)
	}
	if r.out != nil && resp.StatusCode != http.StatusNoContent {
		if err := json.Unmarshal(body, r.out); err != nil {
			return nil, fmt.Errorf("unexpected response from %s: %w; check that the address is a Skein broker of a compatible version", r.path, err)
		}
	}
	return &response{status: resp.StatusCode, header: resp.Header, body: body}, nil
}

func (c *Client) build(ctx context.Context, base *url.URL, r request) (*http.Request, error) {
	target := base.String() + r.path
	if len(r.query) > 0 {
		target += "?" + r.query.Encode()
	}
	req, err := http.NewRequestWithContext(ctx, r.method, target, bytes.NewReader(r.body))
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", r.method, r.path, err)
	}
	req.Host = hostHeader(base)
	maps.Copy(req.Header, r.header)
	if r.accept != "" {
		req.Header.Set("Accept", r.accept)
	}
	if id := c.ClusterID(); id != "" {
		req.Header.Set(clusterIDHeader, id)
	}
	authorization, err := c.cfg.Credentials.Authorization()
	if err != nil {
		return nil, err
	}
	if authorization != "" {
		req.Header.Set("Authorization", authorization)
	}
	req.Header.Set("User-Agent", "skein-cli")
	return req, nil
}

var errResponseTooLarge = fmt.Errorf("response exceeds %d bytes", maxResponseBytes)

func readBody(resp *http.Response) ([]byte, error) {
	if resp.ContentLength > maxResponseBytes {
		return nil, errResponseTooLarge
	}
	if resp.ContentLength >= 0 {
		body := make([]byte, resp.ContentLength)
		_, err := io.ReadFull(resp.Body, body)
		return body, err
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes+1))
	if err == nil && len(body) > maxResponseBytes {
		err = errResponseTooLarge
	}
	return body, err
}

// PostBinary sends an idempotent request with an opaque body, and decodes the JSON response into out.
func (c *Client) PostBinary(ctx context.Context, path string, query url.Values, body []byte, out any) error {
	_, err := c.do(ctx, request{
		method: http.MethodPost, path: path, query: query, header: http.Header{"Content-Type": {"application/octet-stream"}},
		body: body, accept: "application/json", out: out, idempotent: true,
	})
	return err
}
