package httpd

import (
	"context"
	"net"
	"sync"
)

// Sockets says how a port of any client protocol takes connections. The zero value is net.Listen.
type Sockets struct {
	// Loopback also binds the port on 127.0.0.1, unless another process has it there.
	Loopback bool
	Proxies  *Proxies // nil if no connection begins with a PROXY header

	// Bind, if set, replaces the operating system's sockets. The other fields then have no effect.
	Bind func(addr string) (net.Listener, error)
}

// Listen binds addr. Connections wait in the kernel until the first Accept. TCPConn returns the
// socket of an accepted connection.
func (s Sockets) Listen(addr string) (net.Listener, error) {
	if s.Bind != nil {
		return s.Bind(addr)
	}
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	sockets := []net.Listener{ln}
	if bound := ln.Addr().(*net.TCPAddr); s.Loopback && !bound.IP.IsLoopback() && !bound.IP.IsUnspecified() {
		if local, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: bound.Port}); err == nil {
			sockets = append(sockets, local)
		}
	}
	if len(sockets) == 1 && s.Proxies == nil {
		return ln, nil
	}
	l := &socketsListener{sockets: sockets, proxies: s.Proxies, accepted: make(chan acceptResult)}
	l.open, l.cancel = context.WithCancel(context.Background())
	return l, nil
}

// socketsListener accepts from several sockets. It reads each PROXY header in a goroutine of its own,
// so that a silent connection delays no other.
type socketsListener struct {
	sockets  []net.Listener
	proxies  *Proxies
	accepted chan acceptResult
	open     context.Context // ends with Close
	cancel   context.CancelFunc
	start    sync.Once
	running  sync.WaitGroup
}

type acceptResult struct {
	conn net.Conn
	err  error
}

func (l *socketsListener) Addr() net.Addr { return l.sockets[0].Addr() }

func (l *socketsListener) Accept() (net.Conn, error) {
	l.start.Do(func() {
		for _, socket := range l.sockets {
			l.running.Go(func() { l.acceptFrom(socket) })
		}
	})
	select {
	case r := <-l.accepted:
		return r.conn, r.err
	case <-l.open.Done():
		return nil, net.ErrClosed
	}
}

// acceptFrom also passes errors to Accept, whose caller backs off.
func (l *socketsListener) acceptFrom(socket net.Listener) {
	for l.open.Err() == nil {
		if nc, err := socket.Accept(); err != nil || !l.proxies.includes(nc.RemoteAddr()) {
			l.deliver(nc, err)
		} else {
			l.running.Go(func() {
				if client := l.proxies.unwrap(l.open, nc.(*net.TCPConn)); client != nil {
					l.deliver(client, nil)
				}
			})
		}
	}
}

func (l *socketsListener) deliver(nc net.Conn, err error) {
	select {
	case l.accepted <- acceptResult{nc, err}:
	case <-l.open.Done():
		if nc != nil {
			_ = nc.Close()
		}
	}
}

func (l *socketsListener) Close() error {
	l.start.Do(func() {}) // a later Accept must start nothing
	l.cancel()
	for _, socket := range l.sockets {
		_ = socket.Close() // fails only if it is closed already
	}
	l.running.Wait()
	return nil
}
