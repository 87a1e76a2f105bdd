// Package memnet is an in-memory network for tests that run under testing/synctest. A goroutine that
// waits for a real socket stops a bubble's clock; one that waits here does not. Unlike with net.Pipe,
// writes are buffered without limit, as small writes to a socket are.
//
// The link between two hosts can be delayed, throttled or cut, and a host can be taken down. As with TCP, a
// connection never loses or reorders bytes.
package memnet

import (
	"context"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

// Dialers and listeners on port 0 get ports from this range in turn.
const (
	firstEphemeralPort = 32768
	ephemeralPorts     = 32768
)

// Network connects dialers to listeners by address, such as "127.0.0.1:80". A host is an IP address.
// The zero value is ready to use. All of its users must be in one bubble.
type Network struct {
	mu        sync.Mutex // also guards all listeners, links and streams
	listeners map[netip.AddrPort]*listener
	links     map[[2]netip.Addr]*link
	down      map[netip.Addr]bool
	portsUsed int
}

// lock locks the network, and initializes it on first use.
func (n *Network) lock() {
	n.mu.Lock()
	if n.links == nil {
		n.listeners = map[netip.AddrPort]*listener{}
		n.links = map[[2]netip.Addr]*link{}
		n.down = map[netip.Addr]bool{}
	}
}

func (n *Network) ephemeralAddr(host netip.Addr) netip.AddrPort {
	n.portsUsed++
	return netip.AddrPortFrom(host, uint16(firstEphemeralPort+n.portsUsed%ephemeralPorts))
}

// Listen binds addr.
func (n *Network) Listen(addr string) (net.Listener, error) {
	local, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	n.lock()
	defer n.mu.Unlock()
	if local.Port() == 0 {
		local = n.ephemeralAddr(local.Addr())
	}
	if n.listeners[local] != nil {
		return nil, opError("listen", local, syscall.EADDRINUSE)
	}
	l := &listener{network: n, addr: local, changed: sync.NewCond(&n.mu)}
	n.listeners[local] = l
	return l, nil
}

// Dial connects the host from to the listener at addr. It takes one round trip, and waits while the
// link is cut.
func (n *Network) Dial(ctx context.Context, from, addr string) (net.Conn, error) {
	remote, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	n.lock()
	local := n.ephemeralAddr(netip.MustParseAddr(from))
	path := n.link(local.Addr(), remote.Addr())
	healed := path.healed
	roundTrip := 2 * path.delay
	n.mu.Unlock()

	if err := handshake(ctx, healed, roundTrip); err != nil {
		return nil, opError("dial", remote, err)
	}

	n.lock()
	defer n.mu.Unlock()
	l := n.listeners[remote]
	if l == nil || n.down[local.Addr()] || n.down[remote.Addr()] {
		return nil, opError("dial", remote, syscall.ECONNREFUSED)
	}
	up := newStream(&n.mu, path, local.Addr())
	down := newStream(&n.mu, path, remote.Addr())
	l.backlog = append(l.backlog, &conn{mu: &n.mu, in: up, out: down, local: remote, remote: local})
	l.changed.Signal()
	return &conn{mu: &n.mu, in: down, out: up, local: local, remote: remote}, nil
}

// handshake waits until healed is closed, unless it is nil, and then for a round trip.
func handshake(ctx context.Context, healed <-chan struct{}, roundTrip time.Duration) error {
	if healed != nil {
		select {
		case <-healed:
		case <-ctx.Done():
		}
	}
	select {
	case <-time.After(roundTrip):
	case <-ctx.Done():
	}
	return ctx.Err()
}

// opError wraps err as package net does, because clients classify errors by their types.
func opError(op string, addr netip.AddrPort, err error) error {
	if errno, ok := err.(syscall.Errno); ok {
		err = os.NewSyscallError(op, errno)
	}
	return &net.OpError{Op: op, Net: "tcp", Addr: net.TCPAddrFromAddrPort(addr), Err: err}
}

type listener struct {
	network *Network
	addr    netip.AddrPort
	changed *sync.Cond
	backlog []*conn
	closed  bool
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

func (l *listener) Accept() (net.Conn, error) {
	l.network.lock()
	defer l.network.mu.Unlock()
	for len(l.backlog) == 0 {
		if l.closed {
			return nil, net.ErrClosed
		}
		l.changed.Wait()
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c, nil
}

// Close resets the connections that were not accepted.
func (l *listener) Close() error {
	l.network.lock()
	defer l.network.mu.Unlock()
	if l.closed {
		return nil
	}
	l.closed = true
	delete(l.network.listeners, l.addr)
	for _, c := range l.backlog {
		c.in.abort(syscall.ECONNRESET)
		c.out.abort(syscall.ECONNRESET)
	}
	l.backlog = nil
	l.changed.Broadcast()
	return nil
}
