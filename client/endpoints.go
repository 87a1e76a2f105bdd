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

// links tracks which advertised broker addresses are usable. Behind a port mapping an address may
// lead to another broker or cluster, so it is used only after a probe has found the expected
// cluster id, ordinal and broker list there.
type links struct {
	seeds []string

	mu    sync.Mutex
	byKey map[linkKey]*link // under mu
	first int               // under mu: index of the seed that is asked first

	silent      string // under mu: the address that candidates lists last until silentUntil
	silentUntil time.Time
}

type linkKey struct {
	ordinal int32
	addr    string
}

// link is the way to one broker. Its fields are under links.mu.
type link struct {
	open     bool          // it answered as itself
	seen     time.Time     // when it was asked who it is last
	ever     bool          // it did so at some time
	failures int           // in a row
	retry    time.Time     // when not open: not to be tried before
	probing  chan struct{} // not nil while it is tried; closed then
}

const (
	linkAge      = 30 * time.Second       // after which an address that is used is asked again who it is
	probeTimeout = time.Second            // for an address to answer
	probePause   = 250 * time.Millisecond // how long a request waits for that
)

func (l *links) init(seeds []string, first int) {
	l.seeds, l.byKey, l.first = seeds, map[linkKey]*link{}, first
}

func (l *links) of(k linkKey) *link {
	if l.byKey[k] == nil {
		if len(l.byKey) > 4096 { // brokers came and went
			clear(l.byKey)
		}
		l.byKey[k] = &link{}
	}
	return l.byKey[k]
}

// failed notes what came of an exchange with a broker, and reports whether that closed the way to it.
func (l *links) failed(ordinal int32, addr string, err error) bool {
	var lost *lostError
	if err == nil || !errors.As(err, &lost) || errors.Is(err, context.Canceled) || errors.Is(err, ErrClosed) {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	k := l.of(linkKey{ordinal, addr})
	if k.open {
		k.close()
		return true
	}
	return false
}

// close remembers that the address did not answer. An address that did at some time is tried again soon.
func (k *link) close() {
	first, most := 5*time.Second, time.Minute
	if k.ever {
		first, most = 250*time.Millisecond, time.Second // a restarted broker leads again within seconds
	}
	k.open = false
	k.retry = time.Now().Add(min(first<<min(k.failures, 10), most))
	k.failures++
}

// candidates are the addresses that anySeed stands for, the best first.
func (c *Client) candidates() []string {
	set := c.meta.known()
	c.links.mu.Lock()
	defer c.links.mu.Unlock()
	list := slices.Concat(c.links.seeds[c.links.first:], c.links.seeds[:c.links.first])
	if c.cfg.Via == Direct && set != nil {
		for _, o := range set.ordinals {
			addr := set.addrs[o]
			if k := c.links.byKey[linkKey{o, addr}]; k != nil && k.open && !slices.Contains(list, addr) {
				list = append(list, addr)
			}
		}
	}
	if i := slices.Index(list, c.links.silent); i >= 0 && time.Now().Before(c.links.silentUntil) {
		list = append(slices.Delete(list, i, i+1), c.links.silent)
	}
	return list
}

// timedOut makes addr the last candidate for a while, even if it is the only seed.
func (l *links) timedOut(addr string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.silent, l.silentUntil = addr, time.Now().Add(linkAge)
}

// pass is told that a server did not serve, so that the next one is asked first from now on.
func (l *links) pass(addr string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.seeds[l.first] == addr {
		l.first = (l.first + 1) % len(l.seeds)
	}
}

// route is how to reach the broker of that ordinal best: directly, if it can be reached so, else anySeed. It waits a moment
// for the first contact with a broker.
func (c *Client) route(ctx context.Context, ordinal int32) target {
	if c.cfg.Via != Direct || ordinal < 0 {
		return anySeed
	}
	addr, ok := c.meta.addr(ordinal)
	if !ok {
		return anySeed
	}
	key := linkKey{ordinal, addr}
	c.links.mu.Lock()
	k := c.links.of(key)
	if k.open {
		if k.probing == nil && time.Since(k.seen) > linkAge { // its name may lead to another machine by now
			c.startProbe(key, k)
		}
		c.links.mu.Unlock()
		return target(ordinal)
	}
	if time.Now().Before(k.retry) {
		c.links.mu.Unlock()
		return anySeed
	}
	probing, first := k.probing, !k.ever && k.failures == 0
	if probing == nil {
		probing = c.startProbe(key, k)
	}
	c.links.mu.Unlock()
	if !first {
		return anySeed // the probe goes on meanwhile
	}
	t := time.NewTimer(probePause)
	defer t.Stop()
	select {
	case <-probing:
	case <-t.C:
	case <-ctx.Done():
	}
	c.links.mu.Lock()
	defer c.links.mu.Unlock()
	if k.open {
		return target(ordinal)
	}
	return anySeed
}

// startProbe has an address asked who it is. The channel is closed after that. The caller holds links.mu.
func (c *Client) startProbe(key linkKey, k *link) chan struct{} {
	probing := make(chan struct{})
	k.probing, k.seen = probing, time.Now()
	if !c.tasks.start(func(ctx context.Context) { c.probe(ctx, key, k) }) {
		k.probing = nil
		close(probing)
	}
	return probing
}

// probe verifies the broker at an address. It closes an open link only if a different broker
// responds: requests detect outages themselves, and broker lists differ briefly during a resize.
func (c *Client) probe(ctx context.Context, key linkKey, k *link) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	a, err := c.exchangeVerified(ctx, key.addr, &call{method: http.MethodGet, path: brokersPath})
	var d discovery
	if err == nil {
		err = json.Unmarshal(a.body, &d)
	}
	set := c.meta.known()
	named := err == nil && d.Self != nil && *d.Self == key.ordinal && set != nil
	itself := named && slices.Equal(d.Names, set.names)
	if err == nil && !itself {
		c.log.Debug("address belongs to a different broker", "broker", key.ordinal, "address", key.addr)
	}
	c.links.mu.Lock()
	defer c.links.mu.Unlock()
	switch {
	case itself:
		k.open, k.ever, k.failures = true, true, 0
	case errors.Is(err, ErrClusterMismatch):
		c.log.Info("advertised address belongs to another cluster; not using it", "broker", key.ordinal, "address", key.addr)
		k.close()
	case !k.open:
		k.close()
	case err == nil && !(named && slices.ContainsFunc(d.Names, func(name string) bool { return slices.Contains(set.names, name) })):
		c.log.Info("address now belongs to a different broker; not using it", "broker", key.ordinal, "address", key.addr)
		k.close()
	}
	close(k.probing)
	k.probing = nil
}
