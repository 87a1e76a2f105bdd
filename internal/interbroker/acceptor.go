package interbroker

import (
	"cmp"
	"container/list"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery"
)

// maxAccepted limits the open connections on both ports. It is enough for hundreds of brokers.
const maxAccepted = 8192

// maxStrangers limits the connections without a hello, which a peer sends within milliseconds. The oldest
// is closed first, so a flood locks out no peer and needs little memory.
const maxStrangers = 128

// acceptor owns both listeners and every connection that they have accepted.
type acceptor struct {
	*env
	hello *handshaker

	mu          sync.Mutex
	listeners   []net.Listener
	conns       map[net.Conn]struct{}     // all open connections
	strangers   list.List                 // those without a hello, oldest first
	gossip      map[*inbound]struct{}     // those on the gossip port
	data        map[acceptedKey]*dataConn // those on the data port, after the hello
	lastInbound uint64

	tunnels map[net.Conn]tunnelEnd // dialed and accepted; not in conns
}

// listen binds the gossip and the data port and serves them.
func (acc *acceptor) listen(serveGossip, serveData func(*accepted)) error {
	gossip, err := acc.opt.Listen(discovery.Join(acc.cfg.Bind, acc.cfg.GossipPort))
	if err != nil {
		return fmt.Errorf("bind gossip port: %w", err)
	}
	data, err := acc.opt.Listen(discovery.Join(acc.cfg.Bind, acc.cfg.DataPort))
	if err != nil {
		return fmt.Errorf("bind data port: %w", errors.Join(err, gossip.Close()))
	}
	acc.mu.Lock()
	acc.listeners = append(acc.listeners, gossip, data)
	acc.mu.Unlock()
	a := acc.work.start(func() { acc.accept(gossip, serveGossip) })
	b := acc.work.start(func() { acc.accept(data, serveData) })
	if !a || !b {
		return errors.Join(errors.New("the gossiper is closed"), gossip.Close(), data.Close())
	}
	return nil
}

// accept serves each connection in a goroutine of its own, until the listener is closed.
func (acc *acceptor) accept(ln net.Listener, serve func(*accepted)) {
	backoff := wait.Backoff{Min: backoffMin, Max: backoffMax}
	for {
		nc, err := ln.Accept()
		if err != nil {
			if acc.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return
			}
			acc.log.Warn().Err(err).Str("address", ln.Addr().String()).Msg("accept")
			wait.Sleep(acc.ctx, backoff.NextWithin())
			continue
		}
		backoff.Reset()
		c := &accepted{Conn: acc.hello.secure(acc.tune(nc))}
		if !acc.track(c) {
			_ = nc.Close()
			continue
		}
		if !acc.work.start(func() {
			defer acc.untrack(c)
			if acc.hello.handshake(c) {
				serve(c)
			}
		}) {
			acc.untrack(c)
		}
	}
}

// accepted is an incoming connection, not necessarily from a peer.
type accepted struct {
	net.Conn
	heard atomic.Bool   // bytes have arrived
	place *list.Element // under acceptor.mu: in strangers, nil after the hello
}

func (c *accepted) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && !c.heard.Load() {
		c.heard.Store(true)
	}
	return n, err
}

// track records an open connection for close. It returns false if there are too many.
func (acc *acceptor) track(c *accepted) bool {
	acc.mu.Lock()
	defer acc.mu.Unlock()
	if acc.ctx.Err() != nil || len(acc.conns) >= maxAccepted {
		return false
	}
	acc.conns[c] = struct{}{}
	c.place = acc.strangers.PushBack(c)
	if acc.strangers.Len() > maxStrangers {
		oldest := acc.strangers.Front().Value.(*accepted)
		acc.forgetStranger(oldest)
		_ = oldest.Close()
		acc.metrics.refusal(&refusal{reason: reasonCrowd})
	}
	return true
}

// introduced marks a connection as a peer's.
func (acc *acceptor) introduced(c *accepted) {
	acc.mu.Lock()
	defer acc.mu.Unlock()
	acc.forgetStranger(c)
}

// forgetStranger removes c from strangers. The caller holds mu.
func (acc *acceptor) forgetStranger(c *accepted) {
	if c.place != nil {
		acc.strangers.Remove(c.place)
		c.place = nil
	}
}

func (acc *acceptor) untrack(c *accepted) {
	_ = c.Close()
	acc.mu.Lock()
	defer acc.mu.Unlock()
	acc.forgetStranger(c)
	delete(acc.conns, c)
}

// addGossip records a connection of the gossip port until remove is called.
func (acc *acceptor) addGossip(in *inbound) (remove func()) {
	acc.mu.Lock()
	defer acc.mu.Unlock()
	acc.lastInbound++
	in.seq = acc.lastInbound
	acc.gossip[in] = struct{}{}
	return func() {
		acc.mu.Lock()
		defer acc.mu.Unlock()
		delete(acc.gossip, in)
	}
}

// cutInbound closes the accepted gossip connections that match.
func (acc *acceptor) cutInbound(which func(topology.BrokerInfo) bool) {
	acc.mu.Lock()
	defer acc.mu.Unlock()
	for in := range acc.gossip {
		if info, ok := in.from(); ok && which(info) {
			_ = in.nc.Close()
		}
	}
}

// maxInbound limits the gossip connections from one peer. It needs two, two more while it replaces
// those, and others may be closing.
const maxInbound = 8

// welcome marks a connection as a peer's, and closes all but that peer's newest maxInbound.
func (acc *acceptor) welcome(in *inbound, info topology.BrokerInfo) {
	in.peer.Store(&info)
	acc.mu.Lock()
	defer acc.mu.Unlock()
	acc.forgetStranger(in.nc)
	var all []*inbound
	for other := range acc.gossip {
		if peer, ok := other.from(); ok && peer.Ordinal == info.Ordinal {
			all = append(all, other)
		}
	}
	slices.SortFunc(all, func(a, b *inbound) int { return cmp.Compare(b.seq, a.seq) })
	for _, old := range all[min(maxInbound, len(all)):] {
		_ = old.nc.Close()
	}
}

// runAccepted serves an accepted data connection, after the peer's previous one for that purpose has
// ended.
func (acc *acceptor) runAccepted(c *dataConn) {
	key := acceptedKey{c.info.Ordinal, c.purpose}
	acc.mu.Lock()
	before := acc.data[key]
	acc.data[key] = c
	acc.mu.Unlock()
	defer func() {
		acc.mu.Lock()
		defer acc.mu.Unlock()
		if acc.data[key] == c {
			delete(acc.data, key)
		}
	}()
	if before != nil {
		before.Close()
		<-before.done
	}
	c.metrics.open.Inc()
	defer c.metrics.open.Dec()
	err := c.run(func() {})
	acc.hello.noteBroken(c, err)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, ErrConnClosed) && !errors.Is(err, net.ErrClosed) {
		acc.log.Debug().Err(err).Int("peer", int(c.info.Ordinal)).Stringer("purpose", c.purpose).Msg("data connection")
	}
}

// cutAccepted closes the accepted data connections, and all tunnels, of the peers that match. A
// withdrawn broker spares the connections that it relays, because a quorum may depend on them.
func (acc *acceptor) cutAccepted(which func(topology.BrokerInfo) bool) {
	withdrawn := acc.withdrawal.Load() != nil
	acc.mu.Lock()
	defer acc.mu.Unlock()
	for _, c := range acc.data {
		if which(c.info) {
			c.Close()
		}
	}
	for nc, end := range acc.tunnels {
		spared := withdrawn && end.isRelay
		if !spared && which(end.peer) {
			_ = nc.Close()
		}
	}
}

// close closes the listeners and all connections.
func (acc *acceptor) close() {
	acc.mu.Lock()
	for _, ln := range acc.listeners {
		_ = ln.Close()
	}
	conns := slices.AppendSeq(slices.Collect(maps.Keys(acc.conns)), maps.Keys(acc.tunnels))
	acc.mu.Unlock()
	for _, c := range conns {
		_ = c.Close()
	}
}

// tune makes the kernel send without delay and detect a silently disconnected peer. It returns nc.
func (e *env) tune(nc net.Conn) net.Conn {
	c, ok := nc.(*net.TCPConn)
	if !ok {
		return nc
	}
	second := max(time.Second, e.cfg.FailureTimeout)
	err := errors.Join(c.SetNoDelay(true),
		c.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: second, Interval: second, Count: 3}),
		setUserTimeout(c, 5*second))
	if err != nil && !errors.Is(err, net.ErrClosed) {
		e.log.Debug().Err(err).Msg("set socket options")
	}
	return c
}

// setAckTimeout overrides how long tune lets sent bytes stay unacknowledged.
func (e *env) setAckTimeout(nc net.Conn, timeout time.Duration) {
	c, ok := nc.(*net.TCPConn)
	if !ok {
		return
	}
	if err := setUserTimeout(c, timeout); err != nil {
		e.log.Debug().Err(err).Msg("set socket options")
	}
}
