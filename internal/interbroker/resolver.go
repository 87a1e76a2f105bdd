package interbroker

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// lookupTimeout lets the system's resolver wait for a dead name server once for each search domain.
const lookupTimeout = time.Minute

// resolver finds the addresses of peers. A lookup outlasts the dial that started it, so a slow one
// still serves a later dial.
type resolver struct {
	*env

	mu     sync.Mutex
	byPeer map[topology.Ordinal]*hostLookup // under mu
}

// hostLookup is what is known about one host. Its other fields are under resolver.mu.
type hostLookup struct {
	host      string
	running   chan struct{} // closed when the running lookup ends; nil if there is none
	addresses []string      // of the last lookup that the name server answered
	err       error         // of the last lookup
}

// resolve starts a lookup and returns its result. If it is slow, an earlier result is returned
// instead. Addresses that come with an error date from before the lookups began to fail.
func (r *resolver) resolve(ctx context.Context, peer topology.Ordinal, host string) ([]string, error) {
	if _, err := netip.ParseAddr(host); err == nil {
		return []string{host}, nil
	}
	r.mu.Lock()
	h := r.byPeer[peer]
	if h == nil || h.host != host {
		h = &hostLookup{host: host}
		r.byPeer[peer] = h
	}
	done := r.start(h)
	hasResult := h.addresses != nil || h.err != nil
	r.mu.Unlock()

	var useEarlier <-chan time.Time
	if hasResult {
		useEarlier = time.After(r.cfg.FailureTimeout / 4)
	}
	select {
	case <-done:
	case <-useEarlier:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return h.addresses, h.err
}

// start starts a lookup, unless one is running. The result is closed when it ends. The caller holds mu.
func (r *resolver) start(h *hostLookup) <-chan struct{} {
	if h.running != nil {
		return h.running
	}
	done := make(chan struct{})
	started := r.work.start(func() {
		defer close(done)
		r.lookUp(h)
	})
	if started {
		h.running = done
	} else {
		h.err = topology.ErrShuttingDown
		close(done)
	}
	return done
}

func (r *resolver) lookUp(h *hostLookup) {
	ctx, cancel := context.WithTimeout(r.ctx, lookupTimeout)
	defer cancel()
	addresses, err := r.opt.LookupHost(ctx, h.host)

	r.mu.Lock()
	defer r.mu.Unlock()
	h.running = nil
	h.err = err
	if err == nil || isUnknownHost(err) {
		h.addresses = addresses
	}
}

// isUnknownHost reports whether a name server has responded that a name does not exist.
func isUnknownHost(err error) bool {
	dns, ok := errors.AsType[*net.DNSError](err)
	return ok && dns.IsNotFound
}
