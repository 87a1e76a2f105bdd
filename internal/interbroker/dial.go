package interbroker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/skeinmq/skein/internal/base/certs"
	"github.com/skeinmq/skein/internal/discovery"
)

// Each step of a dial has a deadline of its own. Only the steps that a healthy peer completes at once
// have the short timeout that detects a dead one:
//
//  1. The lookup depends on a name server, and has lookupTimeout.
//  2. Each address has the short timeout to accept the connection, which its kernel does.
//  3. The TLS handshake needs CPU time on both sides, and has handshakeTimeout. The kernel still ends
//     it when bytes stay unacknowledged for the short timeout, as with a dead host or a wrong MTU.
//  4. The hellos have the short timeout. With TLS they share that of the handshake instead, because the
//     peer verifies this broker's certificate only after the handshake has ended here.
//
// A peer that hangs is found by the pings of its session, whose end cancels its other dials.
// Without a session, the pings of other brokers find it: see first_contact.go.

// greetFunc exchanges the hellos on a new connection, which is closed if ctx ends first. A direct route
// has the IP address of the connection.
type greetFunc func(ctx context.Context, nc net.Conn, r route) error

// dial connects to a port of a peer and calls greet. It closes the connection after an error.
func (hs *handshaker) dial(ctx context.Context, r route, port int, timeout time.Duration, greet greetFunc) error {
	timeout += hs.opt.Patience()
	nc, r, err := hs.dialTCP(ctx, r, port, timeout)
	if err != nil {
		return err
	}
	if !hs.opt.TLS.Enabled() {
		return greetWithin(ctx, timeout, nc, r, greet)
	}
	err = hs.greetOverTLS(ctx, timeout, nc, r, port, greet)
	if !errors.Is(err, certs.ErrPlaintext) {
		return err
	}
	nc, r, err = hs.dialTCP(ctx, r, port, timeout)
	if err != nil {
		return err
	}
	return greetWithin(ctx, timeout, nc, r, greet)
}

// dialTCP performs steps 1 and 2. It returns the route to the address that accepted the connection.
func (hs *handshaker) dialTCP(ctx context.Context, r route, port int, timeout time.Duration) (net.Conn, route, error) {
	if r.isRelayed() {
		nc, err := r.via.dialThrough(ctx, relayTarget{To: r.to, Port: port})
		return nc, r, err
	}
	addresses, lookupErr := hs.names.resolve(ctx, r.to, r.host)
	var dialErr error
	for _, address := range addresses {
		attempt, cancel := context.WithTimeout(ctx, timeout)
		nc, err := hs.opt.Dial(attempt, discovery.Join(address, port))
		cancel()
		if err == nil {
			return hs.tune(nc), route{to: r.to, host: address}, nil
		}
		dialErr = cmp.Or(dialErr, err)
	}
	if lookupErr != nil && dialErr != nil {
		// The peer may have moved, so a refused connection must not pass for a stopped broker.
		return nil, r, fmt.Errorf("%w; at its last address: %s", lookupErr, dialErr.Error())
	}
	return nil, r, cmp.Or(lookupErr, dialErr, errNoAddress)
}

var errNoAddress = errors.New("the host has no address")

// greetOverTLS performs steps 3 and 4. It returns certs.ErrPlaintext only if TLS is optional and the peer
// does not speak it. An invalid certificate is a *refusal.
func (hs *handshaker) greetOverTLS(ctx context.Context, timeout time.Duration, nc net.Conn, r route, port int, greet greetFunc) error {
	ctx, cancel := context.WithTimeout(ctx, hs.handshakeTimeout())
	defer cancel()
	hs.setAckTimeout(nc, max(time.Second, timeout))
	defer hs.tune(nc)

	addr := discovery.Join(r.host, port)
	secured, err := hs.opt.TLS.Client(ctx, nc)
	switch {
	case err == nil:
		return greetWithin(ctx, hs.handshakeTimeout(), secured, r, greet)
	case ctx.Err() != nil:
		return fmt.Errorf("TLS handshake with %s: %w", addr, ctx.Err())
	case errors.Is(err, syscall.ETIMEDOUT):
		return fmt.Errorf("TLS handshake with %s: %w", addr, err)
	case hs.opt.TLS.Optional && errors.Is(err, certs.ErrPlaintext):
		return err
	}
	no := &refusal{reason: reasonTLS, detail: clip(err.Error())}
	hs.refused(r.to, addr, no)
	return no
}

// greetWithin performs step 4.
func greetWithin(ctx context.Context, timeout time.Duration, nc net.Conn, r route, greet greetFunc) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = nc.Close() })
	err := greet(ctx, nc, r)
	if interrupted := !stop(); interrupted && asRefusal(err) == nil {
		err = fmt.Errorf("no hello from %s: %w", r.host, ctx.Err())
	}
	if err != nil {
		_ = nc.Close()
	}
	return err
}
