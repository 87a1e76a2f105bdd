//lint:file-ignore SA1019 pings and connections one by one need golang.org/x/net/http2 (docs/internals/dependencies.md)

package interbroker

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"runtime/debug"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"golang.org/x/net/http2"
)

// Paths of the gossip port.
const (
	pathPrefix    = "/v1/interbroker/"
	pathHello     = pathPrefix + "hello"
	pathOwnership = pathPrefix + "ownership/"
	pathCall      = pathPrefix + "call/"
	pathForward   = pathPrefix + "forward"
	pathUp        = pathPrefix + "up"
	pathGoodbye   = pathPrefix + "goodbye"
)

// server handles the requests and data connections of peers.
type server struct {
	*env
	hello    *handshaker
	accepted *acceptor
	peers    *peerSet
	mux      http.Handler

	// These limit the requests with large bodies. Clients can cause calls, so ownership has its own.
	largeCalls, largeDecisions semaphore
}

// inbound is an accepted connection of the gossip port.
type inbound struct {
	nc    *accepted
	seq   uint64      // in the order of acceptance
	busy  atomic.Bool // a hello has begun; only one is allowed
	hello *time.Timer // closes the connection if no hello arrives

	peer atomic.Pointer[topology.BrokerInfo] // nil before the hello
}

type inboundKey struct{}

// inboundOf returns the connection of a request, which serveGossip puts in every context.
func inboundOf(r *http.Request) *inbound { return r.Context().Value(inboundKey{}).(*inbound) }

// from returns the peer, or false before the hello.
func (in *inbound) from() (topology.BrokerInfo, bool) {
	if peer := in.peer.Load(); peer != nil {
		return *peer, true
	}
	return topology.BrokerInfo{}, false
}

// serveGossip serves one connection until it is closed.
func (srv *server) serveGossip(nc *accepted) {
	in := &inbound{nc: nc}
	in.hello = time.AfterFunc(5*srv.cfg.FailureTimeout, func() { _ = nc.Close() })
	defer in.hello.Stop()
	remove := srv.accepted.addGossip(in)
	defer func() {
		remove()
		if nc.heard.Load() && !in.busy.Load() && srv.ctx.Err() == nil {
			srv.hello.refused(-1, nc.RemoteAddr().String(), noHello)
		}
	}()
	h2 := &http2.Server{
		MaxConcurrentStreams: maxStreams, MaxReadFrameSize: 256 << 10, MaxUploadBufferPerConnection: 16 << 20, MaxUploadBufferPerStream: 4 << 20,
		ReadIdleTimeout: 10 * srv.cfg.FailureTimeout, PingTimeout: srv.cfg.FailureTimeout, WriteByteTimeout: 5 * srv.cfg.FailureTimeout,
	}
	h2.ServeConn(nc, &http2.ServeConnOpts{
		Context:    context.WithValue(srv.ctx, inboundKey{}, in),
		BaseConfig: &http.Server{ErrorLog: log.New(io.Discard, "", 0), MaxHeaderBytes: 256 << 10},
		Handler:    http.HandlerFunc(srv.serveHTTP),
	})
}

// noHello is the rejection of a connection that ends without a hello.
var noHello = &refusal{reason: reasonMalformed, detail: "received data that is not a broker hello"}

// serveHTTP rejects all other requests until it has accepted a hello.
func (srv *server) serveHTTP(w http.ResponseWriter, r *http.Request) {
	if !srv.work.enter() {
		writeError(w, topology.ErrShuttingDown)
		return
	}
	defer srv.work.leave()
	defer func() {
		v := recover()
		if v == nil {
			return
		}
		if v != http.ErrAbortHandler {
			srv.log.Error().Str("path", r.URL.Path).Str("panic", fmt.Sprint(v)).Str("stack", string(debug.Stack())).Msg("handler panicked")
		}
		panic(http.ErrAbortHandler) // resets the stream, so that a partial response is not taken as complete
	}()
	in := inboundOf(r)
	if r.URL.Path == pathHello {
		srv.serveHello(w, r, in)
		return
	}
	if _, ok := in.from(); !ok {
		writeProblem(w, problem{Status: http.StatusForbidden, Detail: "a connection must begin with a hello", Reason: reasonMalformed})
		return
	}
	if ms, err := strconv.ParseInt(r.Header.Get(timeoutHeader), 10, 32); err == nil && ms > 0 {
		ctx, cancel := context.WithTimeout(r.Context(), time.Duration(ms)*time.Millisecond)
		defer cancel()
		r = r.WithContext(ctx)
	}
	srv.mux.ServeHTTP(w, r)
}

// serveHello accepts or rejects a peer that dialed.
func (srv *server) serveHello(w http.ResponseWriter, r *http.Request, in *inbound) {
	addr := in.nc.RemoteAddr().String()
	refuse := func(peer topology.Ordinal, status int, no *refusal) {
		srv.hello.refused(peer, addr, no)
		w.Header().Set("Connection", "close") // a rejected connection has no further use
		writeProblem(w, problem{Status: status, Detail: no.detail, Reason: no.reason})
	}
	if in.busy.Swap(true) {
		refuse(-1, http.StatusBadRequest, &refusal{reason: reasonMalformed, detail: "duplicate hello on this connection"})
		return
	}
	body, err := readBounded(r.Body, r.ContentLength, maxHello)
	var h hello
	if err == nil {
		h, err = decodeHello(body)
	}
	if err != nil {
		refuse(-1, http.StatusBadRequest, &refusal{reason: reasonMalformed, detail: err.Error()})
		return
	}
	_, no := srv.hello.check(h, -1, srv.peers.checkIncarnation)
	if no != nil {
		refuse(h.Broker.Ordinal, http.StatusForbidden, no)
		return
	}
	in.hello.Stop()
	srv.accepted.welcome(in, h.Broker)
	srv.hello.greeted(h.Broker.Ordinal, false)
	writeJSON(w, srv.hello.greetWithDigest(h.Broker.Ordinal))
	srv.peers.heard(h.Broker, h.source(in.nc))
	if h.Digest != nil {
		srv.hello.takeDigest(h.Broker.Ordinal, *h.Digest)
	}
}

func writeJSON(w http.ResponseWriter, v any) {
	body, err := json.Marshal(v)
	if err != nil {
		writeError(w, fmt.Errorf("encode response: %w", err))
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body) // the peer retries
}

// callFunc handles the body of a call.
type callFunc func(ctx context.Context, from topology.BrokerInfo, body []byte) (any, error)

// serve returns the handler of one call. A []byte response is sent as it is, and others as JSON.
func (srv *server) serve(name string, limit int, fn callFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost {
			writeProblem(w, problem{Status: http.StatusMethodNotAllowed, Detail: "calls must use POST"})
			return
		}
		from, _ := inboundOf(r).from()
		if limit > largeBody && (r.ContentLength < 0 || r.ContentLength > largeBody) {
			large := srv.largeCalls
			if strings.HasPrefix(r.URL.Path, pathOwnership) {
				large = srv.largeDecisions
			}
			if !large.acquire(r.Context()) {
				return
			}
			defer large.release()
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(srv.opt.CallTimeout)) // never fails with HTTP/2
		}
		body, err := readBounded(r.Body, r.ContentLength, limit)
		var answer any
		if err == nil {
			answer, err = fn(r.Context(), from, body)
		}
		if err != nil {
			_, status := codeOf(err)
			srv.metrics.request(name, status)
			if status == http.StatusInternalServerError && r.Context().Err() == nil {
				srv.log.Warn().Err(err).Int("peer", int(from.Ordinal)).Str("call", name).Msg("failed to serve a peer call")
			}
			writeError(w, err)
			return
		}
		srv.metrics.request(name, http.StatusOK)
		if raw, ok := answer.([]byte); ok {
			w.Header().Set("Content-Type", "application/octet-stream")
			w.Header().Set("Content-Length", strconv.Itoa(len(raw)))
			_, _ = w.Write(raw) // the peer retries
			return
		}
		writeJSON(w, answer)
	}
}

// routes returns the handler of the gossip port.
func (srv *server) routes() http.Handler {
	m := http.NewServeMux()
	for name, fn := range map[string]callFunc{
		"propose": srv.servePropose, "commit": srv.serveCommit,
		"copy":            step(srv.env, GenListener.OnRemoteCopy),
		"fetch-decisions": step(srv.env, GenListener.OnRemoteGetGenerations),
		"step-down":       step(srv.env, GenListener.OnRemoteStepDown),
		"split-start":     step(srv.env, GenListener.OnRemoteRangeSplitStart),
		"digest":          step(srv.env, GenListener.OnRemoteDigest),
	} {
		m.Handle(pathOwnership+name, srv.serve(name, maxDecision, fn))
	}
	m.Handle(pathUp, srv.serve("up", 1<<10, srv.serveUp))
	m.Handle(pathGoodbye, srv.serve("goodbye", 1<<10, srv.serveGoodbye))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch { // before the mux, which would clean the path of a client request
		case strings.HasPrefix(r.URL.Path, pathForward+"/"):
			srv.serveForward(w, r)
		case strings.HasPrefix(r.URL.Path, pathCall):
			srv.serveCall(w, r)
		default:
			m.ServeHTTP(w, r)
		}
	})
}

// serveCall is the receiving side of Call.
func (srv *server) serveCall(w http.ResponseWriter, r *http.Request) {
	name := strings.TrimPrefix(r.URL.Path, pathCall)
	h := srv.calls[name]
	if h == nil {
		writeProblem(w, problem{Status: http.StatusNotImplemented, Detail: "unknown call " + strconv.Quote(clip(name)) + " on this broker"})
		return
	}
	srv.serve(name, maxCall, func(ctx context.Context, from topology.BrokerInfo, body []byte) (any, error) {
		answer, err := h(ctx, from.Ordinal, body)
		return answer, err
	})(w, r)
}
