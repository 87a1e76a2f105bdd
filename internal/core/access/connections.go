package access

import (
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

// AdmitConn counts c.Conn toward the caller's connection quota until it closes, or returns a
// *core.Throttled. Transports call it for every request; a connection counts once per principal.
func (g *Guard) AdmitConn(c core.Caller) error {
	gr, _ := g.grantsOf(c) // without a policy, the operation itself is rejected
	if gr.quota.Connections <= 0 || c.Conn == nil {
		return nil
	}
	added, err := g.conns.add(c.Principal, c.Conn, gr.quota.Connections)
	if added {
		c.Conn.OnClose(func() { g.conns.remove(c.Principal, c.Conn) })
	}
	return err
}

// connCounter tracks the connections of principals that have a connection quota.
type connCounter struct {
	mu   sync.Mutex
	open map[string]map[core.Conn]bool
}

func (cc *connCounter) add(principal string, conn core.Conn, limit int) (added bool, _ error) {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	switch conns := cc.open[principal]; {
	case conns[conn]:
		return false, nil
	case len(conns) >= limit:
		return false, &core.Throttled{Limit: "connection quota", RetryAfter: time.Second}
	case conns == nil:
		cc.open[principal] = map[core.Conn]bool{}
	}
	cc.open[principal][conn] = true
	return true, nil
}

func (cc *connCounter) remove(principal string, conn core.Conn) {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	delete(cc.open[principal], conn)
	if len(cc.open[principal]) == 0 {
		delete(cc.open, principal)
	}
}
