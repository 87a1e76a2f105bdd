package interbroker

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/memnet"
	"github.com/skeinmq/skein/internal/base/testport"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/discovery"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// patience bounds each wait for something that must happen.
const patience = 20 * time.Second

// eventually waits until cond holds.
func eventually(t *testing.T, what string, cond func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !cond(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%s did not happen within %s", what, patience)
		}
	}
}

// world is a cluster of brokers on loopback addresses of their own, 127.0.0.1 and up, and the network between them.
type world struct {
	t      *testing.T
	hosts  []string
	cfg    conf.GossipConfig
	faults *faults
	starts atomic.Uint64
}

// newWorld connects n brokers through real sockets.
func newWorld(t *testing.T, n int) *world {
	t.Helper()
	w := reserveWorld(t, n)
	testport.NeedHosts(t, w.hosts...)
	return w
}

// reserveWorld reserves the ports of n brokers.
func reserveWorld(t *testing.T, n int) *world {
	t.Helper()
	w := &world{t: t, faults: &faults{}, cfg: conf.GossipConfig{HeartbeatInterval: 50 * time.Millisecond, FailureTimeout: 3 * time.Second}}
	for i := range n {
		w.hosts = append(w.hosts, fmt.Sprintf("127.0.0.%d", i+1))
	}
	port := testport.Reserve(t, 2)
	w.cfg.GossipPort, w.cfg.DataPort = port, port+1
	return w
}

// newBubbleWorld connects n brokers in memory, for a test under synctest.
func newBubbleWorld(t *testing.T, n int) *world {
	w := reserveWorld(t, n)
	w.faults.memory = &memnet.Network{}
	return w
}

// node is one run of one broker.
type node struct {
	*gossiper
	events *recorder
	log    *logBuffer
	reg    *prometheus.Registry
	run    uuid.UUID
	once   sync.Once
}

// setup changes a node before it starts.
type setup struct {
	options Options
	datalog data.Datalog
	info    func(*topology.BrokerInfo)
	before  func(g *gossiper)
	hosts   []string // the list of brokers; default that of the world
	ordinal int      // with hosts
	disc    discovery.Discoverer
}

// start runs a broker until the test ends, or stop.
func (w *world) start(o int, s setup) *node {
	w.t.Helper()
	hosts, ordinal := w.hosts, o
	if s.hosts != nil {
		hosts, ordinal = s.hosts, s.ordinal
	}
	disc := s.disc
	if disc == nil {
		static, err := discovery.NewStatic(topology.Ordinal(ordinal), hosts)
		if err != nil {
			w.t.Fatal(err)
		}
		disc = static
	}
	var err error
	cfg := w.cfg
	cfg.Bind = w.hosts[o]
	n := &node{events: &recorder{}, log: &logBuffer{}, reg: prometheus.NewRegistry(), run: uuid.New()}
	s.options.Logger = zerolog.New(n.log)
	s.options.Registerer = n.reg
	s.options.Dial = w.faults.dialer(w.hosts[o])
	if w.faults.memory != nil {
		s.options.Listen = w.faults.memory.Listen
	}
	n.gossiper = newGossiper(cfg, disc, nil, s.datalog, s.options)
	info := topology.BrokerInfo{Ordinal: topology.Ordinal(ordinal), Host: w.hosts[o], Disk: diskOf(o), Run: n.run, Start: w.starts.Add(1), Size: len(w.hosts), Epoch: 1}
	if s.info != nil {
		s.info(&info)
	}
	n.SetSelf(func() topology.BrokerInfo { return info })
	n.RegisterHostUpDownListener(n.events)
	if s.before != nil {
		s.before(n.gossiper)
	}
	if err := n.Init(); err != nil {
		w.t.Fatal(err)
	}
	// The addresses of a broker that has just stopped may take a moment to be free.
	eventually(w.t, "binding", func() bool {
		err = n.AcceptConnections()
		return err == nil
	})
	n.OpenConnections()
	w.t.Cleanup(n.stop)
	return n
}

func (n *node) stop() { n.once.Do(n.Close) }

// startAll starts all brokers and waits until they see each other.
func (w *world) startAll(s setup) []*node {
	w.t.Helper()
	var nodes []*node
	for i := range w.hosts {
		nodes = append(nodes, w.start(i, s))
	}
	w.together(nodes...)
	return nodes
}

// together waits until each node sees all brokers of its list as up.
func (w *world) together(nodes ...*node) {
	w.t.Helper()
	for _, n := range nodes {
		for o := range topology.Ordinal(n.disc.Cluster().Size()) {
			eventually(w.t, "a peer to come up", func() bool { return n.IsHostUp(o) })
		}
	}
}

func diskOf(o int) uuid.UUID { return uuid.NewSHA1(uuid.Nil, []byte{byte(o)}) }

// recorder keeps what a PeerStateListener is told, as "up 1 <run>".
type recorder struct {
	mu   sync.Mutex
	list []string
}

func (r *recorder) note(what string, b topology.BrokerInfo) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.list = append(r.list, fmt.Sprintf("%s %d %s", what, b.Ordinal, b.Run))
}

func (r *recorder) OnHostUp(b topology.BrokerInfo)           { r.note("up", b) }
func (r *recorder) OnHostDown(b topology.BrokerInfo)         { r.note("down", b) }
func (r *recorder) OnHostShuttingDown(b topology.BrokerInfo) { r.note("goodbye", b) }

func (r *recorder) all() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]string(nil), r.list...)
}

func (r *recorder) has(what string, n *node) bool {
	for _, e := range r.all() {
		if e == fmt.Sprintf("%s %d %s", what, n.me, n.run) {
			return true
		}
	}
	return false
}

type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *logBuffer) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.b.String(), text)
}

// sum adds up the series of a counter or gauge that have these label values.
func sum(t *testing.T, reg *prometheus.Registry, name string, values ...string) float64 {
	t.Helper()
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	total := 0.0
	for _, f := range families {
		if f.GetName() != name {
			continue
		}
	series:
		for _, m := range f.GetMetric() {
			for _, v := range values {
				found := false
				for _, l := range m.GetLabel() {
					found = found || l.GetValue() == v
				}
				if !found {
					continue series
				}
			}
			total += m.GetCounter().GetValue() + m.GetGauge().GetValue()
		}
	}
	return total
}

// faults is the network: each dialed connection goes through it.
type faults struct {
	memory *memnet.Network // nil selects TCP

	mu     sync.Mutex
	conns  []*faultyConn
	refuse map[string]bool // host dialed
	stall  map[string]bool // host dialing or dialed
}

var errRefused = errors.New("connection refused by the test")

func (f *faults) dialer(from string) func(ctx context.Context, addr string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		host, _, _ := net.SplitHostPort(addr)
		f.mu.Lock()
		no := f.refuse[host]
		f.mu.Unlock()
		if no {
			return nil, errRefused
		}
		nc, err := f.dial(ctx, from, addr)
		if err != nil {
			return nil, err
		}
		c := &faultyConn{Conn: nc, from: from, to: addr, open: make(chan struct{}), gone: make(chan struct{})}
		close(c.open)
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.stall[from] || f.stall[host] {
			c.open = make(chan struct{})
		}
		f.conns = append(f.conns, c)
		return c, nil
	}
}

func (f *faults) dial(ctx context.Context, from, addr string) (net.Conn, error) {
	if f.memory != nil {
		return f.memory.Dial(ctx, from, addr)
	}
	return (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}).DialContext(ctx, "tcp", addr)
}

// cut resets the connections that which holds for.
func (f *faults) cut(which func(c *faultyConn) bool) (n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.conns {
		if which(c) && !c.isGone() {
			_ = c.Conn.(*net.TCPConn).SetLinger(0)
			_ = c.Conn.Close()
			n++
		}
	}
	return n
}

// setStall has a host send and hear nothing, without a word to anybody.
func (f *faults) setStall(host string, on bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stall == nil {
		f.stall = map[string]bool{}
	}
	f.stall[host] = on
	for _, c := range f.conns {
		to, _, _ := net.SplitHostPort(c.to)
		if c.from == host || to == host {
			c.setOpen(!on)
		}
	}
}

func (f *faults) setRefuse(host string, on bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.refuse == nil {
		f.refuse = map[string]bool{}
	}
	f.refuse[host] = on
}

// faultyConn is a connection that can hang.
type faultyConn struct {
	net.Conn
	from, to string

	mu     sync.Mutex
	open   chan struct{} // under mu: closed while bytes pass
	gone   chan struct{}
	closed bool // under mu
}

func (c *faultyConn) isGone() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closed
}

func (c *faultyConn) setOpen(on bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case <-c.open:
		if !on {
			c.open = make(chan struct{})
		}
	default:
		if on {
			close(c.open)
		}
	}
}

func (c *faultyConn) isOpen() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case <-c.open:
		return true
	default:
		return false
	}
}

func (c *faultyConn) pass() bool {
	c.mu.Lock()
	open := c.open
	c.mu.Unlock()
	select {
	case <-open:
		return true
	case <-c.gone:
		return false
	}
}

func (c *faultyConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if !c.pass() {
		return 0, net.ErrClosed
	}
	return n, err
}

func (c *faultyConn) Write(b []byte) (int, error) {
	// A blocked writer holds a mutex of HTTP/2, and a wait for a mutex stops a bubble's clock. A stalled
	// connection in memory therefore loses the bytes.
	if _, tcp := c.Conn.(*net.TCPConn); !tcp && !c.isOpen() {
		return len(b), nil
	}
	if !c.pass() {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}

func (c *faultyConn) CloseWrite() error {
	return c.Conn.(interface{ CloseWrite() error }).CloseWrite()
}

func (c *faultyConn) Close() error {
	c.mu.Lock()
	if !c.closed {
		c.closed = true
		close(c.gone)
	}
	c.mu.Unlock()
	return c.Conn.Close()
}

func (c *clientConn) usable() bool { return c.isOpen() && c.cc.CanTakeNewRequest() }

func (n *node) GossipAddr() string { return n.bound(0) }
func (n *node) DataAddr() string   { return n.bound(1) }

func (n *node) bound(i int) string {
	n.accepted.mu.Lock()
	defer n.accepted.mu.Unlock()
	return n.accepted.listeners[i].Addr().String()
}
