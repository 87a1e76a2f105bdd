package interbroker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// ForwardedHeader holds the ordinal of the broker that proxied a request. Client listeners must remove it
// from incoming requests.
const ForwardedHeader = "Skein-Forwarded"

// hopHeaders concern one connection, not the request (RFC 9110, 7.6.1).
var hopHeaders = []string{"Connection", "Keep-Alive", "Proxy-Connection", "Te", "Trailer", "Transfer-Encoding", "Upgrade", "Expect", ForwardedHeader, timeoutHeader}

// Forward implements Gossiper. The error is topology.ErrUnavailable if the request was not sent, and
// otherwise topology.ErrOutcomeUnknown.
func (g *gossiper) Forward(ctx context.Context, to topology.Ordinal, r *http.Request) (*http.Response, error) {
	u := &url.URL{Scheme: "http", Host: "peer", Path: pathForward + r.URL.Path, RawQuery: r.URL.RawQuery}
	if raw := r.URL.RawPath; raw != "" {
		u.RawPath = pathForward + raw
	}
	const name = "forward"
	ctx, cancel := context.WithTimeout(ctx, g.opt.ForwardTimeout)
	context.AfterFunc(ctx, g.peers.beginCall(to))
	began := time.Now()
	fail := func(result string, err error) (*http.Response, error) {
		cancel()
		g.metrics.call(name, result, time.Since(began))
		return nil, err
	}
	s := g.peers.sessionOf(to)
	if s == nil {
		return fail("down", notSent(to, name, errNoConnection))
	}
	c, err := s.forwards.takeOrDial(ctx)
	if errors.Is(ctx.Err(), context.Canceled) && err != nil { // says nothing about the peer, so it is not counted
		cancel()
		return nil, notSent(to, name, err)
	}
	if err != nil {
		return fail("down", notSent(to, name, err))
	}
	context.AfterFunc(ctx, func() { s.forwards.release(c) })
	header := r.Header.Clone()
	if header == nil {
		header = http.Header{}
	}
	for _, h := range hopHeaders {
		header.Del(h)
	}
	if deadline, ok := ctx.Deadline(); ok {
		header.Set(timeoutHeader, strconv.FormatInt(max(1, time.Until(deadline).Milliseconds()), 10))
	}
	out := (&http.Request{Method: r.Method, URL: u, Host: "peer", Header: header, ContentLength: r.ContentLength}).WithContext(ctx)
	if r.Body != nil && r.Body != http.NoBody {
		out.Body = io.NopCloser(r.Body) // the caller closes it
	}
	resp, err := c.cc.RoundTrip(out)
	if err != nil {
		return fail("lost", lost(ctx, to, name, err))
	}
	g.metrics.call(name, "ok", time.Since(began))
	resp.Body = &cancelBody{resp.Body, cancel}
	return resp, nil
}

// cancelBody cancels a request's context when its response is closed.
type cancelBody struct {
	io.ReadCloser
	cancel context.CancelFunc
}

func (b *cancelBody) Close() error {
	err := b.ReadCloser.Close()
	b.cancel()
	return err
}

// serveForward passes a proxied request to the handler, as the client sent it.
func (srv *server) serveForward(w http.ResponseWriter, r *http.Request) {
	if srv.forward == nil {
		srv.metrics.request("forward", http.StatusServiceUnavailable)
		writeError(w, fmt.Errorf("this broker is not serving requests yet: %w", topology.ErrUnavailable))
		return
	}
	u := *r.URL
	u.Path = strings.TrimPrefix(u.Path, pathForward)
	u.RawPath = strings.TrimPrefix(u.RawPath, pathForward)
	from, _ := inboundOf(r).from()
	out := r.Clone(r.Context())
	out.URL = &u
	out.RequestURI = u.RequestURI()
	out.Header.Del(timeoutHeader)
	out.Header.Set(ForwardedHeader, strconv.Itoa(int(from.Ordinal)))
	status := &statusWriter{ResponseWriter: w, status: http.StatusOK}
	srv.forward.ServeHTTP(status, out)
	srv.metrics.request("forward", status.status)
}

// statusWriter records the status of a response.
type statusWriter struct {
	http.ResponseWriter
	status int
	wrote  bool
}

func (w *statusWriter) WriteHeader(status int) {
	if !w.wrote && status >= 200 {
		w.status, w.wrote = status, true
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *statusWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// Flush sends what is written so far.
func (w *statusWriter) Flush() { _ = http.NewResponseController(w.ResponseWriter).Flush() }

// ForwardedBy returns the broker that proxied a request.
func ForwardedBy(r *http.Request) (topology.Ordinal, bool) {
	n, err := strconv.Atoi(r.Header.Get(ForwardedHeader))
	return topology.Ordinal(n), err == nil && n >= 0
}
