package access

import (
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// AdmitConn counts c.Conn toward the caller's connections until it closes, or returns a
// *core.Throttled. The limit is the caller's quota, or else its share of Config.Connections.
// Transports call it for every request; a connection counts once per principal.
func (g *Guard) AdmitConn(c core.Caller) error {
	if c.Conn == nil {
		return nil
	}
	gr, _ := g.grantsOf(c) // without a policy, the operation itself is rejected
	if gr.superuser {
		return nil // it must be able to connect, and set quotas, while the pool is full
	}
	added, err := g.conns.add(c.Principal, c.Conn, gr.quota.Connections)
	if added {
		c.Conn.OnClose(func() { g.conns.remove(c.Principal, c.Conn) })
	}
	return err
}

// connCounter tracks the connections of each principal.
type connCounter struct {
	pool *fair.Pool

	mu   sync.Mutex
	open map[string]map[core.Conn]fair.Lease
}

// add counts conn. A quota of 0 means none. Connections under a quota stay out of the pool, so
// that a large quota does not use up the reserve.
func (cc *connCounter) add(principal string, conn core.Conn, quota int) (added bool, _ error) {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	conns := cc.open[principal]
	if _, counted := conns[conn]; counted {
		return false, nil
	}
	lease := cc.pool.Lease(principal)
	switch {
	case quota <= 0:
		if lease.Grow(1) != nil {
			return false, &core.Throttled{Limit: "share of max-connections", RetryAfter: time.Second}
		}
	case len(conns) >= quota:
		return false, topology.WithReason(topology.ReasonConnectionQuota, &core.Throttled{Limit: "connection quota", RetryAfter: time.Second})
	}
	if conns == nil {
		cc.open[principal] = map[core.Conn]fair.Lease{}
	}
	cc.open[principal][conn] = lease
	return true, nil
}

func (cc *connCounter) remove(principal string, conn core.Conn) {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	lease := cc.open[principal][conn]
	lease.Release()
	delete(cc.open[principal], conn)
	if len(cc.open[principal]) == 0 {
		delete(cc.open, principal)
	}
}
