package interbroker

import (
	"container/list"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/discovery"
	"github.com/skeinmq/skein/internal/wait"
)

// maxAccepted bounds the connections that are accepted and open, of both ports. A cluster of hundreds needs fewer.
const maxAccepted = 8192

// maxStrangers bounds those of them on which there was no hello yet: a peer says it within milliseconds. When there are
// more, the one that waits longest is cut, so that a flood of them keeps no peer away and takes little memory.
const maxStrangers = 128

// AcceptConnections binds the gossip and the data port and serves them.
func (g *gossiper) AcceptConnections() error {
	gossip, err := g.opt.Listen(discovery.Join(g.cfg.Bind, g.cfg.GossipPort))
	if err != nil {
		return fmt.Errorf("bind gossip port: %w", err)
	}
	data, err := g.opt.Listen(discovery.Join(g.cfg.Bind, g.cfg.DataPort))
	if err != nil {
		return fmt.Errorf("bind data port: %w", errors.Join(err, gossip.Close()))
	}
	g.mu.Lock()
	g.listeners = append(g.listeners, gossip, data)
	g.mu.Unlock()
	a := g.work.start(func() { g.accept(gossip, g.serveGossip) })
	b := g.work.start(func() { g.accept(data, g.serveData) })
	if !a || !b {
		return errors.Join(errors.New("the gossiper is closed"), gossip.Close(), data.Close())
	}
	return nil
}

// GossipAddr is the bound address of the gossip port.
func (g *gossiper) GossipAddr() string { return g.bound(0) }

// DataAddr is the bound address of the data port.
func (g *gossiper) DataAddr() string { return g.bound(1) }

func (g *gossiper) bound(i int) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	if i >= len(g.listeners) {
		return ""
	}
	return g.listeners[i].Addr().String()
}

// accept serves each connection in a goroutine of its own, until the listener is closed.
func (g *gossiper) accept(ln net.Listener, serve func(*accepted)) {
	backoff := wait.Backoff{Min: backoffMin, Max: backoffMax}
	for {
		nc, err := ln.Accept()
		if err != nil {
			if g.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return
			}
			g.log.Warn().Err(err).Str("address", ln.Addr().String()).Msg("accept")
			wait.Sleep(g.ctx, backoff.NextWithin())
			continue
		}
		backoff.Reset()
		c := &accepted{Conn: g.secure(g.tune(nc))}
		if !g.track(c) {
			_ = nc.Close()
			continue
		}
		if !g.work.start(func() {
			defer g.untrack(c)
			if g.handshake(c) {
				serve(c)
			}
		}) {
			g.untrack(c)
		}
	}
}

// accepted is a connection that a peer, or somebody else, has dialed.
type accepted struct {
	net.Conn
	heard atomic.Bool   // bytes have come
	place *list.Element // under gossiper.mu: in strangers, nil after the hello
}

func (c *accepted) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && !c.heard.Load() {
		c.heard.Store(true)
	}
	return n, err
}

// track remembers an open connection, so that Close can cut it; false when there are too many.
func (g *gossiper) track(c *accepted) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ctx.Err() != nil || len(g.conns) >= maxAccepted {
		return false
	}
	g.conns[c] = struct{}{}
	c.place = g.strangers.PushBack(c)
	if g.strangers.Len() > maxStrangers {
		if oldest, ok := g.strangers.Remove(g.strangers.Front()).(*accepted); ok {
			oldest.place = nil
			_ = oldest.Close()
			g.metrics.refusal(&refusal{reason: reasonCrowd})
		}
	}
	return true
}

// introduced tells that a connection is that of a peer.
func (g *gossiper) introduced(c *accepted) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.forgetStranger(c)
}

// forgetStranger takes a connection from those that have said no hello. g.mu is held.
func (g *gossiper) forgetStranger(c *accepted) {
	if c.place != nil {
		g.strangers.Remove(c.place)
		c.place = nil
	}
}

func (g *gossiper) untrack(c *accepted) {
	_ = c.Close()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.forgetStranger(c)
	delete(g.conns, c)
}

// tune makes the kernel send without delay and detect a silently disconnected peer. It returns nc.
func (g *gossiper) tune(nc net.Conn) net.Conn {
	c, ok := nc.(*net.TCPConn)
	if !ok {
		return nc
	}
	second := max(time.Second, g.cfg.FailureTimeout)
	err := errors.Join(c.SetNoDelay(true),
		c.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: second, Interval: second, Count: 3}),
		setUserTimeout(c, 5*second))
	if err != nil && !errors.Is(err, net.ErrClosed) {
		g.log.Debug().Err(err).Msg("set socket options")
	}
	return c
}
