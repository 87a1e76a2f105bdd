package polar

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/certs"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/base/spool"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/transport/guard"
	"github.com/skeinmq/skein/internal/transport/httpd"
	"github.com/skeinmq/skein/internal/transport/ingest"
)

// Config configures a Server. Addr, Coalescer and Topics are required; any other zero field means its default.
type Config struct {
	Addr            string // host:port to bind; port 0 takes a free one
	Sockets         httpd.Sockets
	Appender        core.Appender
	Guard           *guard.Guard        // nil if authentication is off
	Gate            *httpd.Gate         // may be nil
	Spool           *spool.Spool        // holds large frames until they have arrived; may be nil
	Bodies          *fair.Pool          // frames that exceed a read buffer; may be nil
	Buffers         *fair.Pool          // read buffers; may be nil
	Pending         *httpd.PendingConns // may be nil
	MaxRequestBytes int                 // largest body of a frame; default 16 MiB
	MaxConnections  int                 // further connections are closed at once; default 10000
	ConnLimit       *httpd.ConnLimit    // connection limit shared with other servers; may be nil
	MaxPending      int                 // frames awaiting a response before reading pauses; default 65536
	StartupTimeout  time.Duration       // from connecting to the first frame; default 10s
	FrameTimeout    time.Duration       // for receiving a started frame and for sending responses; default 30s
	BusyTimeout     time.Duration       // wait for memory before a frame is rejected; default 1s
	DrainTimeout    time.Duration       // wait for pending responses at shutdown; default 25s

	TLS certs.Endpoint

	Logger     zerolog.Logger
	Registerer prometheus.Registerer // nil: no metrics
}

func (c *Config) setDefaults() {
	httpd.SetDefault(&c.MaxRequestBytes, 16<<20)
	httpd.SetDefault(&c.MaxConnections, 10000)
	httpd.SetDefault(&c.MaxPending, 1<<16)
	httpd.SetDefault(&c.StartupTimeout, 10*time.Second)
	httpd.SetDefault(&c.FrameTimeout, 30*time.Second)
	httpd.SetDefault(&c.BusyTimeout, time.Second)
	httpd.SetDefault(&c.DrainTimeout, 25*time.Second)
}

// Server serves the binary produce protocol of docs/internals/wire.md, section 4. Use NewServer, then Listen
// (optional), then Run once.
type Server struct {
	cfg      Config
	log      zerolog.Logger
	warnings zerolog.Logger // rate limited
	counters *ingest.Counters
	refused  prometheus.Counter
	limit    *httpd.ConnLimit

	ln net.Listener // set by Listen

	mu    sync.Mutex
	conns map[*conn]struct{} // under mu
	all   sync.WaitGroup     // connections
}

// NewServer checks cfg and fills its defaults. It binds and starts nothing.
func NewServer(cfg Config) (*Server, error) {
	if cfg.Addr == "" || cfg.Appender == nil {
		return nil, errors.New("polar: Addr and Appender are required")
	}
	cfg.setDefaults()
	cfg.TLS.Rejection = string(appendErrorFrame(nil, 0, codeServer, "this port requires TLS"))
	s := &Server{
		cfg:      cfg,
		log:      cfg.Logger.With().Str("component", "producing").Str("door", "binary").Logger(),
		counters: ingest.NewCounters(cfg.Registerer, "binary"),
		limit:    cfg.ConnLimit.Part(cfg.MaxConnections),
		conns:    map[*conn]struct{}{},
	}
	s.warnings = s.log.Sample(&zerolog.BurstSampler{Burst: 3, Period: time.Minute})
	with := metric.With(cfg.Registerer)
	s.refused = with.Counter("skein_produce_binary_refused_connections_total", "Binary protocol connections closed because of the connection limit.")
	with.GaugeFunc("skein_produce_binary_connections", "Open connections of the binary produce protocol.", func() float64 {
		s.mu.Lock()
		defer s.mu.Unlock()
		return float64(len(s.conns))
	})
	return s, nil
}

// Listen binds the address.
func (s *Server) Listen() error {
	if s.ln != nil {
		return nil
	}
	ln, err := s.cfg.Sockets.Listen(s.cfg.Addr)
	if err != nil {
		return fmt.Errorf("bind the binary produce port: %w", err)
	}
	s.ln = ln
	return nil
}

// Addr returns the bound address, or "" before Listen.
func (s *Server) Addr() string {
	if s.ln == nil {
		return ""
	}
	return s.ln.Addr().String()
}

// Run serves until ctx ends. It then stops reading, sends the pending responses and closes the
// connections. The Appender must outlive it. It fails only if the port cannot be bound.
func (s *Server) Run(ctx context.Context) error {
	if err := s.Listen(); err != nil {
		return err
	}
	s.log.Info().Str("address", s.Addr()).Msg("listening")
	base, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = s.ln.Close() })()
	ingest.Accept(s.ln, ctx.Done(), s.log, func(nc net.Conn) {
		if c := s.admit(base, nc); c != nil {
			s.all.Go(func() {
				defer s.leave(c)
				leaveGate, err := s.cfg.Gate.Enter(c.stopReading, c.kill)
				if err != nil {
					c.kill()
					return
				}
				defer leaveGate()
				c.serve()
			})
		}
	})
	_ = s.ln.Close()
	cancel()
	s.each((*conn).stopReading)
	ingest.Drain(&s.all, s.cfg.DrainTimeout, s.log, func() { s.each((*conn).kill) })
	s.log.Info().Str("address", s.Addr()).Msg("listener closed")
	return nil
}

func (s *Server) admit(ctx context.Context, nc net.Conn) *conn {
	socket := nc
	reject := func() {
		s.refused.Inc()
		_ = socket.Close()
	}
	slot := s.limit.Admit(nc.RemoteAddr(), s.cfg.Guard == nil, &s.warnings, reject)
	if slot == nil {
		reject()
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	login := s.cfg.Pending.Add(nc)
	login.Begin()
	if s.cfg.TLS.Enabled() {
		nc = s.cfg.TLS.Server(login.Metered(nc))
	}
	c := newConn(ctx, s, nc)
	c.login = login
	c.slot = slot
	s.conns[c] = struct{}{}
	return c
}

func (s *Server) leave(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
	c.login.Remove()
	c.slot.Leave()
}

func (s *Server) each(do func(*conn)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		do(c)
	}
}
