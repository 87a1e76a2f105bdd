package interbroker

import (
	"errors"

	"github.com/skeinmq/skein/internal/core/topology"
)

var errWithdrawn = errors.New("this broker has withdrawn from the cluster")

// isWithdrawal reports whether a rejection, which may be nil, came from a peer that has withdrawn.
func isWithdrawal(no *refusal) bool { return no != nil && no.theirs && no.reason == reasonWithdrawn }

// Withdraw implements Gossiper.
func (g *gossiper) Withdraw(detail string) {
	g.withdrawal.Store(&detail)
	everyone := func(topology.BrokerInfo) bool { return true }
	g.accepted.cutInbound(everyone)
	g.accepted.cutAccepted(everyone)
	for _, rp := range g.peers.allRemotes() {
		if s := rp.session(); s != nil {
			s.kill(downRefused)
		}
	}
}

// Rejoin implements Gossiper.
func (g *gossiper) Rejoin() {
	if g.withdrawal.Swap(nil) == nil {
		return
	}
	for _, rp := range g.peers.allRemotes() {
		rp.dialNow()
	}
}

// WithdrawnPeers implements Gossiper.
func (g *gossiper) WithdrawnPeers() map[topology.Ordinal]string {
	withdrawn := map[topology.Ordinal]string{}
	for _, rp := range g.peers.allRemotes() {
		if no := rp.refusal.Load(); isWithdrawal(no) {
			withdrawn[rp.to] = no.detail
		}
	}
	return withdrawn
}
