//lint:file-ignore SA1019 pings and connections one by one need golang.org/x/net/http2 (docs/internals/dependencies.md)

package interbroker

import (
	"container/list"
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/discovery"
	"github.com/skeinmq/skein/internal/localdb"
	"github.com/skeinmq/skein/internal/topology"
	"golang.org/x/net/http2"
)

// gossiper implements Gossiper.
type gossiper struct {
	cfg     conf.GossipConfig
	opt     Options
	disc    discovery.Discoverer
	me      topology.Ordinal
	datalog data.Datalog // what peers may read of the logs of this broker; may be nil
	log     zerolog.Logger
	metrics *metrics

	// Set before connections are accepted or opened, and not changed after.

	self      func() topology.BrokerInfo
	admit     func(topology.BrokerInfo) error
	digest    func() topology.Digest
	ownership GenListener
	calls     map[string]CallHandler
	forward   http.Handler
	rerouter  *rerouter
	onRefused func(by topology.Ordinal, reason, detail string)
	doors     [purposes + 1]dataDoor

	ctx    context.Context // of all that is started; ends with Close
	cancel context.CancelFunc
	work   tracker

	mux       http.Handler
	transport *http2.Transport
	large     chan struct{} // holds one for each large body that is read or answered
	streams   *streams
	neighbors atomic.Pointer[[]topology.Ordinal] // nil means all peers

	mu          sync.Mutex
	opened      bool                       // under mu: OpenConnections was called
	listeners   []net.Listener             // under mu
	links       map[topology.Ordinal]*link // under mu: to peers
	conns       map[net.Conn]struct{}      // under mu: accepted and not closed, cut by Close
	strangers   list.List                  // under mu: those of conns that have said no hello, the oldest first
	inbound     map[*inbound]struct{}      // under mu: accepted on the gossip port
	accepted    map[acceptedKey]*dataConn  // under mu: accepted on the data port
	refusals    map[refusalKey]time.Time   // under mu: when logged last
	lastInbound uint64                     // under mu
	size        int                        // under mu: of the cluster when last looked at
	states      []PeerStateListener        // under mu
}

// NewGossiper makes a Gossiper for the broker that discoverer says this is. It binds and starts nothing. datalog may be nil
// for a broker that serves no parts of logs.
func NewGossiper(config conf.GossipConfig, discoverer discovery.Discoverer, localDb localdb.Client, datalog data.Datalog, options ...Options) Gossiper {
	return newGossiper(config, discoverer, localDb, datalog, options...)
}

func newGossiper(config conf.GossipConfig, discoverer discovery.Discoverer, localDb localdb.Client, datalog data.Datalog, options ...Options) *gossiper {
	var opt Options
	if len(options) > 0 {
		opt = options[0]
	}
	opt.setDefaults()
	if config.HeartbeatInterval <= 0 {
		config.HeartbeatInterval = 100 * time.Millisecond
	}
	if config.FailureTimeout <= 0 {
		config.FailureTimeout = time.Second
	}
	g := &gossiper{
		cfg: config, opt: opt, disc: discoverer, me: discoverer.Self(), datalog: datalog,
		log:   opt.Logger.With().Str("component", "interbroker").Logger(),
		calls: map[string]CallHandler{}, links: map[topology.Ordinal]*link{}, conns: map[net.Conn]struct{}{},
		inbound: map[*inbound]struct{}{}, accepted: map[acceptedKey]*dataConn{}, refusals: map[refusalKey]time.Time{},
		large: make(chan struct{}, maxLarge),
	}
	g.metrics = newMetrics(opt.Registerer)
	g.self = defaultSelf(discoverer, localDb)
	g.ctx, g.cancel = context.WithCancel(context.Background())
	g.work.idle.L = &g.work.mu
	g.streams = newStreams(g)
	g.HandleData(Streaming, streamQueue, g.streams)
	g.mux = g.routes()
	g.transport = g.newTransport()
	return g
}

// defaultSelf is what a broker tells of itself when nobody says otherwise.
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

// Init checks what was configured.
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

// HandleRefused sets who is told when a peer refuses this broker.
func (g *gossiper) HandleRefused(fn func(by topology.Ordinal, reason, detail string)) {
	g.onRefused = fn
}

// HandleCall sets the handler of a name.
func (g *gossiper) HandleCall(name string, h CallHandler) {
	if !callName(name) {
		panic("interbroker: call names may contain only letters, digits, '-', '_' and '/': " + strconv.Quote(name))
	}
	g.calls[name] = h
}

func callName(name string) bool {
	for _, c := range []byte(name) {
		if !(c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '-' || c == '_' || c == '/') {
			return false
		}
	}
	return name != "" && len(name) <= 200
}

// HandleData sets the handler of a purpose.
func (g *gossiper) HandleData(p Purpose, maxQueuedBytes int64, h DataHandler) {
	if !p.valid() {
		panic("interbroker: unknown data connection purpose")
	}
	g.doors[p] = dataDoor{handler: h, max: maxQueuedBytes, metrics: g.metrics.of(p)}
}

func (g *gossiper) RegisterHostUpDownListener(l PeerStateListener) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.states = append(g.states, l)
}

func (g *gossiper) stateListeners() []PeerStateListener {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.states)
}

// followInterval is how often the list of brokers is looked at.
const followInterval = 500 * time.Millisecond

// OpenConnections starts one link to each other broker, and follows the list of brokers from then on.
func (g *gossiper) OpenConnections() {
	g.mu.Lock()
	was := g.opened
	g.opened = true
	g.mu.Unlock()
	if was {
		return
	}
	g.follow()
	g.work.start(g.schedulePings)
	g.work.start(func() {
		tick := time.NewTicker(max(g.cfg.HeartbeatInterval, followInterval))
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				g.follow()
			case <-g.ctx.Done():
				return
			}
		}
	})
}

// follow starts links to brokers that are new in the list, and at first also to those that have left it. The latter end by
// themselves when nobody answers: a leaver is spoken to as long as it is there (O10).
func (g *gossiper) follow() {
	c := g.disc.Cluster()
	g.mu.Lock()
	before, most := g.size, c.Size()
	if before == 0 {
		most = c.Known()
	}
	g.size = c.Size()
	for o := range topology.Ordinal(most) {
		g.begin(o)
	}
	g.mu.Unlock()
}

// begin starts the link to a broker, unless there is one. g.mu is held.
func (g *gossiper) begin(o topology.Ordinal) {
	if o == g.me || g.links[o] != nil {
		return
	}
	l := newLink(g, o)
	if g.work.start(l.run) {
		g.links[o] = l
	}
}

// host is where a broker is, false when no list had it.
func (g *gossiper) host(o topology.Ordinal) (string, bool) { return g.disc.Cluster().Host(o) }

func (g *gossiper) link(o topology.Ordinal) *link {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.links[o]
}

// IsHostUp tells whether a peer is up.
func (g *gossiper) IsHostUp(o topology.Ordinal) bool {
	_, up := g.Peer(o)
	return up
}

// IsHostStopped implements Gossiper.
func (g *gossiper) IsHostStopped(o topology.Ordinal) bool {
	l := g.link(o)
	return l != nil && l.stopped.Load()
}

// Peer is what is known of a peer.
func (g *gossiper) Peer(o topology.Ordinal) (topology.BrokerInfo, bool) {
	if o == g.me {
		return g.self(), true
	}
	if l := g.link(o); l != nil {
		return l.state()
	}
	return topology.BrokerInfo{Ordinal: o}, false
}

// peersUp are the ordinals of peers that are up.
func (g *gossiper) peersUp() []topology.Ordinal {
	g.mu.Lock()
	defer g.mu.Unlock()
	var up []topology.Ordinal
	for o, l := range g.links {
		if _, is := l.state(); is {
			up = append(up, o)
		}
	}
	slices.Sort(up)
	return up
}

// Close cuts all connections and waits until everything that was started has ended.
func (g *gossiper) Close() {
	g.cancel()
	g.mu.Lock()
	for _, ln := range g.listeners {
		_ = ln.Close()
	}
	conns := make([]net.Conn, 0, len(g.conns))
	for c := range g.conns {
		conns = append(conns, c)
	}
	g.mu.Unlock()
	for _, c := range conns {
		_ = c.Close()
	}
	g.work.close()
}

const (
	backoffMin = 50 * time.Millisecond
	backoffMax = 2 * time.Second
)

// tracker counts goroutines, and starts none once it is closed.
type tracker struct {
	mu     sync.Mutex
	idle   sync.Cond // on mu
	count  int       // under mu
	closed bool      // under mu
}

// start runs fn in a goroutine, unless the tracker is closed.
func (t *tracker) start(fn func()) bool {
	if !t.enter() {
		return false
	}
	go func() {
		defer t.leave()
		fn()
	}()
	return true
}

func (t *tracker) enter() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	t.count++
	return true
}

func (t *tracker) leave() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.count--
	if t.count == 0 {
		t.idle.Broadcast()
	}
}

// close waits for all.
func (t *tracker) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
	for t.count > 0 {
		t.idle.Wait()
	}
}
