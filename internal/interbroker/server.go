//lint:file-ignore SA1019 pings and connections one by one need golang.org/x/net/http2 (docs/internals/dependencies.md)

package interbroker

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/topology"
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

// inbound is an accepted connection of the gossip port.
type inbound struct {
	nc    *accepted
	seq   uint64      // counts them
	busy  atomic.Bool // a hello is being read, or was: there is one
	hello *time.Timer // closes a connection that says no hello

	mu   sync.Mutex
	peer *topology.BrokerInfo // under mu: nil before the hello
}

type inboundKey struct{}

// from is the peer that a request comes from.
func (in *inbound) from() (topology.BrokerInfo, bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.peer == nil {
		return topology.BrokerInfo{}, false
	}
	return *in.peer, true
}

// serveGossip serves one connection until it is closed.
func (g *gossiper) serveGossip(nc *accepted) {
	in := &inbound{nc: nc}
	in.hello = time.AfterFunc(5*g.cfg.FailureTimeout, func() { _ = nc.Close() })
	defer in.hello.Stop()
	g.mu.Lock()
	g.lastInbound++
	in.seq = g.lastInbound
	g.inbound[in] = struct{}{}
	g.mu.Unlock()
	defer func() {
		g.mu.Lock()
		delete(g.inbound, in)
		g.mu.Unlock()
		if nc.heard.Load() && !in.busy.Load() && g.ctx.Err() == nil {
			g.refused(-1, nc.RemoteAddr().String(), noHello)
		}
	}()
	srv := &http2.Server{
		MaxConcurrentStreams: 4096, MaxReadFrameSize: 256 << 10, MaxUploadBufferPerConnection: 16 << 20, MaxUploadBufferPerStream: 4 << 20,
		ReadIdleTimeout: 10 * g.cfg.FailureTimeout, PingTimeout: g.cfg.FailureTimeout, WriteByteTimeout: 5 * g.cfg.FailureTimeout,
	}
	srv.ServeConn(nc, &http2.ServeConnOpts{
		Context:    context.WithValue(g.ctx, inboundKey{}, in),
		BaseConfig: &http.Server{ErrorLog: log.New(io.Discard, "", 0), MaxHeaderBytes: 256 << 10},
		Handler:    http.HandlerFunc(g.serveHTTP),
	})
}

// noHello is why a connection that ends without a hello counts as refused.
var noHello = &refusal{reason: reasonMalformed, detail: "received data that is not a broker hello"}

// cutInbound closes the accepted gossip connections that which holds for.
func (g *gossiper) cutInbound(which func(topology.BrokerInfo) bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for in := range g.inbound {
		if info, ok := in.from(); ok && which(info) {
			_ = in.nc.Close()
		}
	}
}

// maxInbound bounds the gossip connections that one peer has dialed. It needs two, and some may be on their way out.
const maxInbound = 8

// welcome takes a connection as that of a peer, and cuts all but its newest ones: one that was cut before may be
// among them still.
func (g *gossiper) welcome(in *inbound, info topology.BrokerInfo) {
	in.mu.Lock()
	in.peer = &info
	in.mu.Unlock()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.forgetStranger(in.nc)
	var all []*inbound
	for other := range g.inbound {
		if peer, ok := other.from(); ok && peer.Ordinal == info.Ordinal {
			all = append(all, other)
		}
	}
	slices.SortFunc(all, func(a, b *inbound) int { return cmp.Compare(b.seq, a.seq) })
	for _, old := range all[min(maxInbound, len(all)):] {
		_ = old.nc.Close()
	}
}

// serveHTTP answers nothing but a hello before there was one.
func (g *gossiper) serveHTTP(w http.ResponseWriter, r *http.Request) {
	if !g.work.enter() {
		writeError(w, topology.ErrShuttingDown)
		return
	}
	defer g.work.leave()
	defer func() {
		v := recover()
		if v == nil {
			return
		}
		if v != http.ErrAbortHandler {
			g.log.Error().Str("path", r.URL.Path).Str("panic", fmt.Sprint(v)).Str("stack", string(debug.Stack())).Msg("handler panicked")
		}
		panic(http.ErrAbortHandler) // resets the stream, so that a begun answer does not look whole
	}()
	in, ok := r.Context().Value(inboundKey{}).(*inbound)
	if !ok {
		panic("interbroker: request context has no connection")
	}
	if r.URL.Path == pathHello {
		g.serveHello(w, r, in)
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
	g.mux.ServeHTTP(w, r)
}

// serveHello judges a peer that dialed.
func (g *gossiper) serveHello(w http.ResponseWriter, r *http.Request, in *inbound) {
	addr := in.nc.RemoteAddr().String()
	refuse := func(peer topology.Ordinal, status int, no *refusal) {
		g.refused(peer, addr, no)
		w.Header().Set("Connection", "close") // a refused connection is of no further use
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
	version, no := g.check(h, -1)
	if no != nil {
		refuse(h.Broker.Ordinal, http.StatusForbidden, no)
		return
	}
	in.hello.Stop()
	g.welcome(in, h.Broker)
	g.greeted(h.Broker.Ordinal, false)
	writeJSON(w, g.greetWithDigest(h.Broker.Ordinal, version))
	g.heard(h.Broker, in.nc.RemoteAddr())
	if version >= 2 && h.Digest != nil {
		g.takeDigest(h.Broker.Ordinal, *h.Digest)
	}
}

// takeDigest hands the digest of a hello to the owner, as if it had come as a call (O13).
func (g *gossiper) takeDigest(from topology.Ordinal, d topology.Digest) {
	if g.ownership == nil {
		return
	}
	g.work.start(func() {
		ctx, cancel := context.WithTimeout(g.ctx, g.opt.CallTimeout)
		defer cancel()
		if _, err := g.ownership(ctx, from, d); err != nil {
			g.log.Debug().Err(err).Int("peer", int(from)).Msg("failed to process the digest in a hello")
		}
	})
}

func writeJSON(w http.ResponseWriter, v any) {
	body, err := json.Marshal(v)
	if err != nil {
		writeError(w, fmt.Errorf("encode response: %w", err))
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body) // a peer that is gone asks again
}

// answerer answers the body of a call.
type answerer func(ctx context.Context, from topology.BrokerInfo, body []byte) (any, error)

// serve answers calls of one name. An answer of []byte goes as it is, others as JSON.
func (g *gossiper) serve(name string, limit int, fn answerer) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost {
			writeProblem(w, problem{Status: http.StatusMethodNotAllowed, Detail: "calls must use POST"})
			return
		}
		in, ok := r.Context().Value(inboundKey{}).(*inbound)
		if !ok {
			panic("interbroker: request context has no connection")
		}
		from, _ := in.from()
		if limit > largeBody && (r.ContentLength < 0 || r.ContentLength > largeBody) {
			select {
			case g.large <- struct{}{}:
				defer func() { <-g.large }()
			case <-r.Context().Done():
				return
			}
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(g.opt.CallTimeout)) // of HTTP/2 it never fails
		}
		body, err := readBounded(r.Body, r.ContentLength, limit)
		var answer any
		if err == nil {
			answer, err = fn(r.Context(), from, body)
		}
		if err != nil {
			_, status := codeOf(err)
			g.metrics.request(name, status)
			if status == http.StatusInternalServerError && r.Context().Err() == nil {
				g.log.Warn().Err(err).Int("peer", int(from.Ordinal)).Str("call", name).Msg("failed to serve a peer call")
			}
			writeError(w, err)
			return
		}
		g.metrics.request(name, http.StatusOK)
		if raw, ok := answer.([]byte); ok {
			w.Header().Set("Content-Type", "application/octet-stream")
			w.Header().Set("Content-Length", strconv.Itoa(len(raw)))
			_, _ = w.Write(raw) // a peer that is gone asks again
			return
		}
		writeJSON(w, answer)
	}
}

// routes is what the gossip port answers.
func (g *gossiper) routes() http.Handler {
	m := http.NewServeMux()
	for name, fn := range map[string]answerer{
		"propose": g.servePropose, "commit": g.serveCommit,
		"copy":            step[topology.Copy](g),
		"fetch-decisions": step[topology.FetchDecisions](g),
		"step-down":       step[topology.StepDown](g),
		"split-start":     step[topology.SplitStart](g),
		"digest":          step[topology.Digest](g),
	} {
		m.Handle(pathOwnership+name, g.serve(name, maxDecision, fn))
	}
	m.Handle(pathUp, g.serve("up", 1<<10, g.serveUp))
	m.Handle(pathGoodbye, g.serve("goodbye", 1<<10, g.serveGoodbye))
	call := http.HandlerFunc(g.serveCall)
	forward := http.HandlerFunc(g.serveForward)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch { // before the mux, which would clean the path of a client request
		case strings.HasPrefix(r.URL.Path, pathForward+"/"):
			forward(w, r)
		case strings.HasPrefix(r.URL.Path, pathCall):
			call(w, r)
		default:
			m.ServeHTTP(w, r)
		}
	})
}

// serveCall answers Call.
func (g *gossiper) serveCall(w http.ResponseWriter, r *http.Request) {
	name := strings.TrimPrefix(r.URL.Path, pathCall)
	h := g.calls[name]
	if h == nil {
		writeProblem(w, problem{Status: http.StatusNotImplemented, Detail: "unknown call " + strconv.Quote(clip(name)) + " on this broker"})
		return
	}
	g.serve(name, maxCall, func(ctx context.Context, from topology.BrokerInfo, body []byte) (any, error) {
		answer, err := h(ctx, from.Ordinal, body)
		return answer, err
	})(w, r)
}
