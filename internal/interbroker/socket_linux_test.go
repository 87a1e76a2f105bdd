package interbroker

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/certs/certstest"
	"github.com/skeinmq/skein/internal/discovery"
	"golang.org/x/sys/unix"
)

// A peer that is cut off without a word is noticed by the kernel, and small frames are not held back.
func TestSocketOptions(t *testing.T) {
	w := newWorld(t, 1)
	w.cfg.FailureTimeout = 2 * time.Second
	a := w.start(0, setup{})
	nc, err := net.Dial("tcp", a.GossipAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = nc.Close() }()
	a.tune(nc)
	raw, err := nc.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range []struct {
		name              string
		level, opt, value int
	}{
		{"TCP_USER_TIMEOUT", unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, 10000},
		{"TCP_NODELAY", unix.IPPROTO_TCP, unix.TCP_NODELAY, 1},
		{"SO_KEEPALIVE", unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1},
		{"TCP_KEEPIDLE", unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, 2},
	} {
		if err := raw.Control(func(fd uintptr) {
			if got, err := unix.GetsockoptInt(int(fd), o.level, o.opt); err != nil || got != o.value {
				t.Errorf("%s is %d, %v, want %d", o.name, got, err, o.value)
			}
		}); err != nil {
			t.Fatal(err)
		}
	}
}

// A handshake has a long deadline, so only the kernel ends one on a path that drops its packets.
func TestHandshakeHasAShortAckTimeout(t *testing.T) {
	w := newWorld(t, 2)
	options := Options{TLS: certstest.Endpoint(t)}
	w.start(1, setup{options: options})
	disc, err := discovery.NewStatic(0, w.hosts)
	if err != nil {
		t.Fatal(err)
	}
	g := newGossiper(w.cfg, disc, nil, nil, options)
	defer g.Close()

	var socket *net.TCPConn
	expectAckTimeout := func(want time.Duration) {
		raw, err := socket.SyscallConn()
		if err != nil {
			t.Fatal(err)
		}
		var millis int
		controlErr := raw.Control(func(fd uintptr) {
			millis, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
		})
		if err := errors.Join(controlErr, err); err != nil || millis != int(want.Milliseconds()) {
			t.Errorf("TCP_USER_TIMEOUT is %d ms, want %s: %v", millis, want, err)
		}
	}
	greet := func(_ context.Context, nc net.Conn, _ route) error {
		socket = withoutTLS(nc).(*net.TCPConn)
		expectAckTimeout(w.cfg.FailureTimeout)
		return nil
	}
	if err := g.peers.hello.dial(t.Context(), route{to: 1, host: w.hosts[1]}, w.cfg.DataPort, w.cfg.FailureTimeout, greet); err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	expectAckTimeout(5 * w.cfg.FailureTimeout)
}
