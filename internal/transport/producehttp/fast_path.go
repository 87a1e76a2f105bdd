package producehttp

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/transport/guard"
	"github.com/skeinmq/skein/internal/transport/httpd"
	"github.com/skeinmq/skein/internal/transport/ingest"
)

// FastConfig configures a FastPath. Handler is required. The timeouts should match the HTTP
// server's.
type FastConfig struct {
	Handler           *Handler
	Guard             *guard.Guard     // nil if authentication is off
	Gate              *httpd.Gate      // while it is closed, requests go to net/http; may be nil
	ClusterID         func() uuid.UUID // requests with another Skein-Cluster-Id go to net/http; nil: all with that header
	LocalOnly         bool             // requests that httpd.RequireLocalHost rejects go to net/http
	ReadHeaderTimeout time.Duration    // from the first byte of a request to the end of its head; default 10s
	ReadTimeout       time.Duration    // from there to the end of the body; default 2m
	IdleTimeout       time.Duration    // between two requests; default 2m
	DrainTimeout      time.Duration    // wait for active requests at shutdown; default 25s

	Logger     zerolog.Logger
	Registerer prometheus.Registerer // nil: no metrics
}

// FastPath serves plain HTTP/1.1 produce requests without net/http, which costs more CPU (see
// BenchmarkHTTP). It sits between a listener and an HTTP server (httpd.Config.Wrap) and reads each
// connection first. At the first request that it does not fully understand, it hands the connection
// and the buffered bytes to the server for good. Clients see the same responses either way.
//
// One FastPath may wrap several listeners. Run must run as long as the servers do.
type FastPath struct {
	cfg        FastConfig
	log        zerolog.Logger
	handedOver prometheus.Counter
	ctx        context.Context // canceled when the drain timeout expires
	cancel     context.CancelFunc
	clock      dateClock
	draining   atomic.Bool

	accepting     context.Context // canceled when draining starts, which ends waits for memory
	stopAccepting context.CancelFunc

	mu    sync.Mutex
	conns map[*fastConn]struct{} // under mu
	all   sync.WaitGroup         // connections; Add under mu and before draining
}

// NewFastPath checks cfg and fills its defaults. It starts nothing.
func NewFastPath(cfg FastConfig) (*FastPath, error) {
	if cfg.Handler == nil {
		return nil, errors.New("producehttp: Handler is required")
	}
	httpd.SetDefault(&cfg.ReadHeaderTimeout, 10*time.Second)
	httpd.SetDefault(&cfg.ReadTimeout, 2*time.Minute)
	httpd.SetDefault(&cfg.IdleTimeout, 2*time.Minute)
	httpd.SetDefault(&cfg.DrainTimeout, 25*time.Second)
	f := &FastPath{
		cfg:   cfg,
		log:   cfg.Logger.With().Str("component", "producing").Str("door", "http").Logger(),
		conns: map[*fastConn]struct{}{},
	}
	f.ctx, f.cancel = context.WithCancel(context.Background())
	f.accepting, f.stopAccepting = context.WithCancel(context.Background())
	with := metric.With(cfg.Registerer)
	f.handedOver = with.Counter("skein_produce_http_handed_over_connections_total", "Connections moved from the produce fast path to the general HTTP server.")
	with.GaugeFunc("skein_produce_http_fast_connections", "Open connections on the produce fast path.", func() float64 {
		f.mu.Lock()
		defer f.mu.Unlock()
		return float64(len(f.conns))
	})
	return f, nil
}

// Run waits for ctx to end, finishes the active requests and closes all fast-path connections.
func (f *FastPath) Run(ctx context.Context) error {
	<-ctx.Done()
	f.drain()
	defer f.cancel()
	ingest.Drain(&f.all, f.cfg.DrainTimeout, f.log, func() {
		f.cancel()
		f.mu.Lock()
		defer f.mu.Unlock()
		for c := range f.conns {
			_ = c.nc.Close()
		}
	})
	return nil
}

// drain makes every connection close after its current request.
func (f *FastPath) drain() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.isDraining() {
		return
	}
	f.draining.Store(true)
	f.stopAccepting()
	for c := range f.conns {
		c.drain()
	}
}

// Wrap intercepts the connections of ln. The returned listener yields those that are handed over.
func (f *FastPath) Wrap(ln net.Listener) net.Listener { return f.wrap(ln, f.cfg.Handler) }

// WrapSpreading is like Wrap, with Handler.Spreading.
func (f *FastPath) WrapSpreading(ln net.Listener) net.Listener {
	return f.wrap(ln, f.cfg.Handler.Spreading())
}

func (f *FastPath) wrap(ln net.Listener, p *Handler) net.Listener {
	return &fastListener{Listener: ln, f: f, p: p, handed: make(chan net.Conn), closed: make(chan struct{}), ended: make(chan struct{})}
}

// fastListener yields the connections that the FastPath hands over.
type fastListener struct {
	net.Listener
	f      *FastPath
	p      *Handler
	handed chan net.Conn
	closed chan struct{}
	ended  chan struct{} // closed when the accept loop has ended or will never start
	start  sync.Once
	stop   sync.Once
}

// Accept implements net.Listener.
func (l *fastListener) Accept() (net.Conn, error) {
	l.start.Do(func() { go l.accept() })
	select {
	case c := <-l.handed:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. Fast-path connections close after their current request.
func (l *fastListener) Close() error {
	l.end()
	err := l.Listener.Close()
	l.start.Do(func() { close(l.ended) })
	<-l.ended // brief, since the underlying listener is closed
	l.f.drain()
	return err
}

func (l *fastListener) end() { l.stop.Do(func() { close(l.closed) }) }

// accept serves connections until the underlying listener closes.
func (l *fastListener) accept() {
	defer close(l.ended)
	defer l.end()
	ingest.Accept(l.Listener, l.closed, l.f.log, func(nc net.Conn) {
		c := newFastConn(l, nc)
		if !l.f.track(c) {
			_ = nc.Close()
			return
		}
		go func() {
			defer l.f.all.Done()
			c.serve()
		}()
	})
}

// track registers c and its goroutine. It returns false while draining.
func (f *FastPath) track(c *fastConn) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.isDraining() {
		return false
	}
	f.all.Add(1)
	f.conns[c] = struct{}{}
	return true
}

func (f *FastPath) forget(c *fastConn) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.conns, c)
}

func (f *FastPath) isDraining() bool { return f.draining.Load() }

// handOver passes a connection and its buffered bytes to the server.
func (l *fastListener) handOver(nc net.Conn, read []byte) {
	l.f.handedOver.Inc()
	_ = nc.SetReadDeadline(time.Time{})
	if len(read) > 0 {
		nc = &handedConn{Conn: nc, read: read}
	}
	select {
	case l.handed <- nc:
	case <-l.closed:
		_ = nc.Close()
	}
}
