package interbroker

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/discovery"
	"github.com/skeinmq/skein/internal/localdb"
)

// gossiper implements Gossiper. Each of its parts has its own lock and uses only those before it:
// handshaker, acceptor, peerSet, server.
type gossiper struct {
	*env
	cancel context.CancelFunc

	accepted *acceptor
	peers    *peerSet
	server   *server
	streams  *streams
	rerouter *rerouter
}

// env holds what all parts of a gossiper share. Only work, withdrawal and brokenPaths change once
// connections are open.
type env struct {
	cfg     conf.GossipConfig
	opt     Options
	disc    discovery.Discoverer
	me      topology.Ordinal
	log     zerolog.Logger
	metrics *metrics
	ctx     context.Context // ends with Close
	work    tracker

	withdrawal  atomic.Pointer[string] // the detail given to Withdraw, or nil
	brokenPaths sync.Map               // by ordinal, the incarnation that must not connect directly (O23)

	self      func() topology.BrokerInfo
	admit     func(topology.BrokerInfo) error
	digest    func() topology.Digest
	onRefused func(by topology.Ordinal, reason, detail string)
	ownership GenListener
	calls     map[string]CallHandler
	forward   http.Handler
	tunnel    func(net.Conn)
	endpoints [purposes + 1]dataEndpoint
}

// NewGossiper returns a Gossiper for the broker that discoverer names. It binds and starts nothing.
// datalog may be nil if the broker serves no logs.
func NewGossiper(config conf.GossipConfig, discoverer discovery.Discoverer, localDb localdb.Client, datalog data.Datalog, opt Options) Gossiper {
	return newGossiper(config, discoverer, localDb, datalog, opt)
}

func newGossiper(config conf.GossipConfig, discoverer discovery.Discoverer, localDb localdb.Client, datalog data.Datalog, opt Options) *gossiper {
	opt.setDefaults()
	config.HeartbeatInterval = cmp.Or(config.HeartbeatInterval, 100*time.Millisecond)
	config.FailureTimeout = cmp.Or(config.FailureTimeout, time.Second)
	e := &env{
		cfg: config, opt: opt, disc: discoverer, me: discoverer.Self(), metrics: newMetrics(opt.Registerer),
		log:  opt.Logger.With().Str("component", "interbroker").Logger(),
		self: defaultSelf(discoverer, localDb), calls: map[string]CallHandler{},
	}
	names := &resolver{env: e, byPeer: map[topology.Ordinal]*hostLookup{}}
	hello := &handshaker{env: e, transport: newTransport(config), names: names, refusals: map[refusalKey]time.Time{}}
	accepted := &acceptor{
		env: e, hello: hello, conns: map[net.Conn]struct{}{}, gossip: map[*inbound]struct{}{}, data: map[acceptedKey]*dataConn{},
		tunnels: map[net.Conn]tunnelEnd{},
	}
	peers := &peerSet{env: e, hello: hello, accepted: accepted, remotes: map[topology.Ordinal]*remotePeer{}}
	g := &gossiper{env: e, accepted: accepted, peers: peers, streams: newStreams(peers, datalog)}
	g.server = &server{
		env: e, hello: hello, accepted: accepted, peers: peers,
		largeCalls: make(semaphore, maxLarge), largeDecisions: make(semaphore, maxLarge),
	}
	g.server.mux = g.server.routes()
	e.ctx, g.cancel = context.WithCancel(context.Background())
	g.HandleData(Streaming, streamQueue, g.streams)
	return g
}

// defaultSelf describes this broker unless SetSelf is called.
func defaultSelf(disc discovery.Discoverer, db localdb.Client) func() topology.BrokerInfo {
	run, started := uuid.New(), time.Now().UnixMilli()
	return func() topology.BrokerInfo {
		c := disc.Cluster()
		info := topology.BrokerInfo{Ordinal: disc.Self(), Run: run, Size: c.Size(), Epoch: c.Epoch, ReadyFrom: started}
		info.Host, _ = c.Host(info.Ordinal)
		if db != nil {
			id := db.Identity()
			info.Disk, info.Start = id.Disk, id.Start
		}
		return info
	}
}

// Init validates the configuration.
func (g *gossiper) Init() error {
	if g.opt.LowestVersion > g.opt.HighestVersion {
		return fmt.Errorf("%w protocol versions: %d to %d", topology.ErrInvalid, g.opt.LowestVersion, g.opt.HighestVersion)
	}
	if g.cfg.FailureTimeout < 2*g.cfg.HeartbeatInterval {
		return fmt.Errorf("%w failure-timeout: %s; must be at least twice heartbeat-interval (%s)", topology.ErrInvalid, g.cfg.FailureTimeout, g.cfg.HeartbeatInterval)
	}
	return nil
}

func (g *gossiper) SetSelf(self func() topology.BrokerInfo)            { g.self = self }
func (g *gossiper) SetAdmission(admit func(topology.BrokerInfo) error) { g.admit = admit }
func (g *gossiper) SetDigest(digest func() topology.Digest)            { g.digest = digest }
func (g *gossiper) RegisterGenListener(h GenListener)                  { g.ownership = h }
func (g *gossiper) HandleForward(h http.Handler)                       { g.forward = h }

// HandleRefused implements Gossiper.
func (g *gossiper) HandleRefused(fn func(by topology.Ordinal, reason, detail string)) {
	g.onRefused = fn
}

// HandleCall implements Gossiper.
func (g *gossiper) HandleCall(name string, h CallHandler) {
	if !callName(name) {
		panic("interbroker: call names may contain only letters, digits, '-', '_' and '/': " + strconv.Quote(name))
	}
	g.calls[name] = h
}

func callName(name string) bool {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_/"
	return name != "" && len(name) <= 200 && strings.TrimLeft(name, allowed) == ""
}

// HandleData implements Replicator.
func (g *gossiper) HandleData(p Purpose, maxQueuedBytes int64, h DataHandler) {
	if !p.valid() {
		panic("interbroker: unknown data connection purpose")
	}
	g.endpoints[p] = dataEndpoint{handler: h, max: maxQueuedBytes, metrics: g.metrics.purposes[p]}
}

// host returns a broker's host, or false if no broker list has named it.
func (e *env) host(o topology.Ordinal) (string, bool) { return e.disc.Cluster().Host(o) }

func (g *gossiper) RegisterHostUpDownListener(l PeerStateListener)      { g.peers.addListener(l) }
func (g *gossiper) OpenConnections()                                    { g.peers.open() }
func (g *gossiper) SetNeighbors(neighbors []topology.Ordinal)           { g.peers.setNeighbors(neighbors) }
func (g *gossiper) IsHostUp(o topology.Ordinal) bool                    { return g.peers.isUp(o) }
func (g *gossiper) Peer(o topology.Ordinal) (topology.BrokerInfo, bool) { return g.peers.peer(o) }

func (g *gossiper) AcceptConnections() error {
	return g.accepted.listen(g.server.serveGossip, g.server.serveData)
}

// IsHostStopped implements Gossiper.
func (g *gossiper) IsHostStopped(o topology.Ordinal) bool {
	rp := g.peers.remote(o)
	return rp != nil && rp.stopped.Load()
}

// DialError implements Gossiper.
func (g *gossiper) DialError(o topology.Ordinal) error {
	rp := g.peers.remote(o)
	if rp == nil {
		return nil
	}
	rp.mu.Lock()
	defer rp.mu.Unlock()
	return rp.dialErr
}

// Refuse implements Gossiper.
func (g *gossiper) Refuse(peer topology.Ordinal, why error) {
	g.log.Warn().Int("peer", int(peer)).AnErr("reason", why).Msg("disconnecting peer")
	g.peers.disconnect(peer)
}

// Close closes all connections and waits for all goroutines.
func (g *gossiper) Close() {
	g.cancel()
	g.accepted.close()
	g.work.close()
}

const (
	backoffMin = 50 * time.Millisecond
	backoffMax = 2 * time.Second
)
