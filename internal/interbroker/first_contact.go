package interbroker

import (
	"context"
	"slices"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A dial cannot tell a slow lookup or handshake from a peer that hangs, so it may last for long. A range
// leader can tell, because it pings that peer. A starting broker therefore waits for a dial only while
// a leader sees the peer as up, and a hung peer delays it no longer than the failure timeout.
//
// Other peers are no witnesses, because they may be starting too.

// AwaitFirstContacts implements Gossiper.
func (g *gossiper) AwaitFirstContacts(ctx context.Context, leaders func() []topology.Ordinal) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout+g.handshakeTimeout())
	defer cancel()
	mutual := map[topology.Ordinal]bool{}
	for {
		var pending []topology.Ordinal
		for _, rp := range g.peers.allRemotes() {
			mutual[rp.to] = mutual[rp.to] || g.isMutuallyUp(ctx, rp.to)
			if !mutual[rp.to] && g.DialError(rp.to) == nil {
				pending = append(pending, rp.to)
			}
		}
		witnesses := slices.DeleteFunc(leaders(), func(o topology.Ordinal) bool { return !mutual[o] || !g.IsHostUp(o) })
		isWaiting := slices.ContainsFunc(pending, func(o topology.Ordinal) bool { return g.mayBeUp(ctx, o, witnesses) })
		if !isWaiting || !wait.Sleep(ctx, g.cfg.HeartbeatInterval) {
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

// mayBeUp returns false only if there are witnesses, and they and this broker all see a peer as down.
func (g *gossiper) mayBeUp(ctx context.Context, peer topology.Ordinal, witnesses []topology.Ordinal) bool {
	if len(witnesses) == 0 || g.IsHostUp(peer) {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, g.opt.CallTimeout)
	defer cancel()
	return slices.ContainsFunc(witnesses, func(witness topology.Ordinal) bool {
		up, err := g.ReadBrokerIsUp(ctx, witness, peer)
		return err != nil || up
	})
}
