package client

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"
)

// endpoints tracks which advertised broker addresses are usable. Behind a port mapping an address may
// lead to another broker or cluster, so it is used only after a probe has found the expected
// cluster id, ordinal and broker list there.
type endpoints struct {
	seeds []string

	mu    sync.Mutex
	byKey map[endpointKey]*endpoint // guarded by mu
	first int                       // index of the seed to try first; guarded by mu

	unresponsive      string // listed last by candidates until unresponsiveUntil; guarded by mu
	unresponsiveUntil time.Time
}

type endpointKey struct {
	ordinal int32
	addr    string
}

// endpoint is the state of one broker's advertised address. endpoints.mu guards its fields.
type endpoint struct {
	open     bool          // a probe found the expected broker, and no request has failed since
	probed   time.Time     // start of the last probe
	everOpen bool          // it has been open before
	expected bool          // it should work soon, although it never has
	failures int           // consecutive
	retryAt  time.Time     // earliest next probe while it is not open
	probing  chan struct{} // closed when the running probe ends; nil if there is none
}

const (
	reprobeInterval = 30 * time.Second // between probes of an address in use
	probeTimeout    = time.Second
	probeWait       = 250 * time.Millisecond // how long a request waits for an address's first probe
)

func (es *endpoints) get(e endpointKey) *endpoint {
	if es.byKey[e] == nil {
		if len(es.byKey) > 4096 { // bound the entries of brokers that are gone
			clear(es.byKey)
		}
		es.byKey[e] = &endpoint{}
	}
	return es.byKey[e]
}

// hasOpen reports whether any address is in use. The caller holds mu.
func (es *endpoints) hasOpen() bool {
	for _, e := range es.byKey {
		if e.open {
			return true
		}
	}
	return false
}

// failed closes an endpoint if err is a transport failure or its broker has withdrawn. It reports
// whether the endpoint was open.
func (es *endpoints) failed(ordinal int32, addr string, err error) bool {
	var lost *transportError
	unusable := errors.As(err, &lost) || isWithdrawn(err)
	if !unusable || errors.Is(err, context.Canceled) || errors.Is(err, ErrClosed) {
		return false
	}
	es.mu.Lock()
	defer es.mu.Unlock()
	e := es.get(endpointKey{ordinal, addr})
	if e.open {
		e.close()
		return true
	}
	return false
}

// close marks the address as unusable and schedules the next probe, sooner if it is likely to succeed.
func (e *endpoint) close() {
	first, limit := 5*time.Second, time.Minute
	if e.everOpen || e.expected {
		first, limit = 250*time.Millisecond, time.Second // a broker leads within seconds of its start
	}
	e.open = false
	e.retryAt = time.Now().Add(min(first<<min(e.failures, 10), limit))
	e.failures++
}

// candidates returns the addresses that anySeed stands for, in the order to try them.
func (c *Client) candidates() []string {
	set := c.meta.known()
	c.endpoints.mu.Lock()
	defer c.endpoints.mu.Unlock()
	list := slices.Concat(c.endpoints.seeds[c.endpoints.first:], c.endpoints.seeds[:c.endpoints.first])
	if c.cfg.Via == Direct && set != nil {
		for _, o := range set.ordinals {
			addr := set.addrs[o]
			if e := c.endpoints.byKey[endpointKey{o, addr}]; e != nil && e.open && !slices.Contains(list, addr) {
				list = append(list, addr)
			}
		}
	}
	if i := slices.Index(list, c.endpoints.unresponsive); i >= 0 && time.Now().Before(c.endpoints.unresponsiveUntil) {
		list = append(slices.Delete(list, i, i+1), c.endpoints.unresponsive)
	}
	return list
}

// timedOut makes addr the last candidate for a while, even if it is the only seed.
func (es *endpoints) timedOut(addr string) {
	es.mu.Lock()
	defer es.mu.Unlock()
	es.unresponsive, es.unresponsiveUntil = addr, time.Now().Add(reprobeInterval)
}

// skipSeed moves on to the next seed if addr, which has just failed, is the current one.
func (es *endpoints) skipSeed(addr string) {
	es.mu.Lock()
	defer es.mu.Unlock()
	if es.seeds[es.first] == addr {
		es.first = (es.first + 1) % len(es.seeds)
	}
}

// route returns the broker itself if it is directly reachable, and otherwise anySeed. It waits up
// to probeWait for the first probe of an address.
func (c *Client) route(ctx context.Context, ordinal int32) target {
	if c.cfg.Via != Direct || ordinal < 0 {
		return anySeed
	}
	addr, ok := c.meta.addr(ordinal)
	if !ok {
		return anySeed
	}
	key := endpointKey{ordinal, addr}
	c.endpoints.mu.Lock()
	e := c.endpoints.get(key)
	if e.open {
		if e.probing == nil && time.Since(e.probed) > reprobeInterval { // its name may now resolve to another machine
			c.startProbe(key, e)
		}
		c.endpoints.mu.Unlock()
		return target(ordinal)
	}
	if time.Now().Before(e.retryAt) {
		c.endpoints.mu.Unlock()
		return anySeed
	}
	probing, first := e.probing, !e.everOpen && e.failures == 0
	if probing == nil {
		probing = c.startProbe(key, e)
	}
	c.endpoints.mu.Unlock()
	if !first {
		return anySeed // the probe continues in the background
	}
	select {
	case <-probing:
	case <-time.After(probeWait):
	case <-ctx.Done():
	}
	c.endpoints.mu.Lock()
	defer c.endpoints.mu.Unlock()
	if e.open {
		return target(ordinal)
	}
	return anySeed
}

// startProbe starts a probe and returns a channel that is closed when it ends. The caller holds
// endpoints.mu.
func (c *Client) startProbe(key endpointKey, e *endpoint) chan struct{} {
	probing := make(chan struct{})
	e.probing, e.probed = probing, time.Now()
	if !c.tasks.start(func(ctx context.Context) { c.probe(ctx, key, e) }) {
		e.probing = nil
		close(probing)
	}
	return probing
}

// probe verifies the broker at an address. It closes an open endpoint only if a different broker
// responds: requests detect outages themselves, and broker lists differ briefly during a resize.
func (c *Client) probe(ctx context.Context, key endpointKey, e *endpoint) {
	res, err := c.exchangeVerified(ctx, key.addr, &call{method: http.MethodGet, path: brokersPath, timeout: probeTimeout})
	var d discovery
	if err == nil {
		err = json.Unmarshal(res.body, &d)
	}
	set := c.meta.known()
	named := err == nil && d.Self != nil && *d.Self == key.ordinal && set != nil
	verified := named && slices.Equal(d.Names, set.names)
	if err == nil && !verified {
		c.log.Debug("address belongs to a different broker", "broker", key.ordinal, "address", key.addr)
	}
	c.endpoints.mu.Lock()
	defer c.endpoints.mu.Unlock()
	mayBeStarting := named || errors.Is(err, ErrUnavailable)
	e.expected = mayBeStarting && c.endpoints.hasOpen() // so this client can reach advertised addresses
	switch {
	case verified:
		e.open, e.everOpen, e.failures = true, true, 0
	case errors.Is(err, ErrClusterMismatch):
		c.log.Info("advertised address belongs to another cluster; not using it", "broker", key.ordinal, "address", key.addr)
		e.close()
	case !e.open:
		e.close()
	case err == nil && !(named && slices.ContainsFunc(d.Names, func(name string) bool { return slices.Contains(set.names, name) })):
		c.log.Info("address now belongs to a different broker; not using it", "broker", key.ordinal, "address", key.addr)
		e.close()
	}
	close(e.probing)
	e.probing = nil
}
