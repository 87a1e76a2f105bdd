package kafka

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/certs"
	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/guard"
	"github.com/skeinmq/skein/internal/transport/httpd"
	"github.com/skeinmq/skein/internal/transport/ingest"
)

// Cluster tells clients where to send their requests. Only InSync and AccountsQuorum block.
type Cluster interface {
	ID() uuid.UUID
	Level() topology.FeatureLevel
	// Brokers returns the live brokers with their addresses for this listener, by ordinal. A broker
	// that is cut off from the majority cannot tell which are live, and returns all that it knows.
	Brokers() []Broker
	// DownBrokers returns the members that are down and whose addresses this broker knows.
	DownBrokers() []Broker
	CutOff() bool
	// CatchUp returns nil once this broker knows every topic change from before its start.
	CatchUp(ctx context.Context) error
	// InSync returns the replicas that are known to have all data of a generation's range. It may
	// wait up to a second for peers. The result is read-only.
	InSync() map[topology.GenerationID][]topology.Ordinal
	Route(token.Token) (topology.Route, bool)
	// AccountsQuorum asks the replicas of the accounts log for their state.
	AccountsQuorum(context.Context) (Quorum, error)
	// TopicName returns the name of the topic with an ID, or "" if this broker knows none.
	TopicName(id uuid.UUID) string
}

// Broker is an advertised address.
type Broker struct {
	Ordinal topology.Ordinal
	Host    string
	Port    int32
	Zone    string
}

// Config configures a Server. Only Relay, Gate, Guard, SCRAM, TLS, ConnLimit and Logger are optional.
type Config struct {
	Core    core.Broker
	Cluster Cluster
	Self    topology.Ordinal
	Relay   Relay // set if clients reach all brokers at one address
	Gate    *httpd.Gate

	TopicDefaults TopicDefaults
	Settings      Settings
	DataDir       string // reported by DescribeLogDirs

	Guard *guard.Guard   // nil if authentication is off
	SCRAM core.SCRAMKeys // required with Guard
	TLS   certs.Endpoint

	Budget           *memory.Budget // the produce budget
	Pools            Pools
	MaxRequestBytes  int // the setting; a batch of this size is always read
	MaxFrameBytes    int // of a Produce request
	MaxBufferedBytes int // of any other request, which is held in memory at once
	MaxConnections   int
	ConnLimit        *httpd.ConnLimit // connection limit shared with other servers
	DrainTimeout     time.Duration

	FetchZstd string // auto, always or never
	// FetchVerifyAlways makes every fetch verify its batches.
	FetchVerifyAlways bool

	Logger  zerolog.Logger
	Metrics *Metrics

	shares *shareSessions // set by NewServer
}

// Server serves one listener.
type Server struct {
	cfg      Config
	apis     apiTable
	warnings zerolog.Logger   // rate limited, because rejected clients reconnect
	limit    *httpd.ConnLimit // of this listener
	splices  chan struct{}    // semaphore; see maxSplices

	mu      sync.Mutex
	serving *serving // nil unless the listener accepts connections
}

// serving is one call of Serve.
type serving struct {
	requests, draining context.Context
	conns              sync.WaitGroup
}

// NewServer starts nothing.
func NewServer(cfg Config) *Server {
	s := &Server{cfg: cfg, warnings: cfg.Logger.Sample(&zerolog.BurstSampler{Burst: 10, Period: time.Minute})}
	s.limit = cfg.ConnLimit.Part(cfg.MaxConnections)
	s.cfg.shares = &shareSessions{cfg: &s.cfg, byKey: map[shareKey]*shareSession{}}
	s.apis, s.splices = newAPITable(&s.cfg), make(chan struct{}, maxSplices)
	if cfg.Relay != nil {
		s.gatherLists()
	}
	return s
}

// Serve accepts connections until ctx ends. It then closes ln, stops reading and sends the pending
// responses.
func (s *Server) Serve(ctx context.Context, ln net.Listener) {
	log := s.cfg.Logger.With().Stringer("address", ln.Addr()).Logger()
	log.Info().Msg("listening")
	requests, abort := context.WithCancel(context.WithoutCancel(ctx))
	defer abort()
	defer context.AfterFunc(ctx, func() { _ = ln.Close() })()

	run := &serving{requests: requests, draining: ctx}
	s.setServing(run)
	ingest.Accept(ln, ctx.Done(), log, func(nc net.Conn) {
		slot := s.admit(nc, nc.RemoteAddr())
		if slot == nil {
			s.reject(nc, errTooManyConnections)
			_ = nc.Close()
			return
		}
		s.cfg.Metrics.connections.Inc()
		run.conns.Go(func() {
			s.serveConn(requests, ctx, nc)
			s.cfg.Metrics.connections.Dec()
			slot.Leave()
		})
	})
	s.setServing(nil)
	ingest.Drain(&run.conns, s.cfg.DrainTimeout, log, abort)
	log.Info().Msg("listener closed")
}

// admit counts a client's connection or tunnel, or returns nil at the limit.
func (s *Server) admit(nc net.Conn, client net.Addr) *httpd.ConnSlot {
	return s.limit.Admit(client, s.cfg.Guard == nil, &s.warnings, func() {
		s.cfg.Metrics.rejected.Inc()
		_ = nc.Close()
	})
}

func (s *Server) setServing(run *serving) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.serving = run
}

// join adds a connection that the listener did not accept to serving.conns, or returns nil.
func (s *Server) join() *serving {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.serving != nil {
		s.serving.conns.Add(1)
	}
	return s.serving
}

// reject records why the server closes a connection. The protocol cannot tell the client.
func (s *Server) reject(nc net.Conn, cause error) {
	s.cfg.Metrics.rejected.Inc()
	s.warnings.Warn().Err(cause).Stringer("client", nc.RemoteAddr()).Msg("closing a Kafka connection")
}
