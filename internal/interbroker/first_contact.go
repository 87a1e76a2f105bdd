package interbroker

import (
	"context"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// AwaitFirstContacts implements Gossiper.
func (g *gossiper) AwaitFirstContacts(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout+g.handshakeTimeout())
	defer cancel()
	mutual := map[topology.Ordinal]bool{}
	for {
		pending := false
		for _, l := range g.peers.allLinks() {
			mutual[l.to] = mutual[l.to] || g.isMutuallyUp(ctx, l.to)
			if !mutual[l.to] && g.DialError(l.to) == nil {
				pending = true
			}
		}
		if !pending || !wait.Sleep(ctx, g.cfg.HeartbeatInterval) {
			return
		}
	}
}

// isMutuallyUp reports whether a peer is up, and considers this broker up too.
func (g *gossiper) isMutuallyUp(ctx context.Context, peer topology.Ordinal) bool {
	if !g.IsHostUp(peer) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, g.opt.CallTimeout)
	defer cancel()
	up, err := g.ReadBrokerIsUp(ctx, peer, g.me)
	return err == nil && up
}
