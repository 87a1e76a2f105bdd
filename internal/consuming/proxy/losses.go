package proxy

import (
	"context"

	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/core"
)

// ConfirmLosses tells the broker that issued a poll id that the client was sent the lost ranges of that
// response. It is for responses that the client will not commit. On failure, the ranges are named again.
func (ar *Acks) ConfirmLosses(ctx context.Context, ses *RoutedSession, id string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), ar.cfg.Cluster.PeerTimeout)
	defer cancel()
	check := core.PartialCommit{Check: true} // it names the response, and commits nothing
	broker, ok := members.BrokerOf(id)
	switch {
	case !ok:
	case broker == ar.cfg.Cluster.Self:
		ses.ConfirmLosses(id)
	default:
		_, _ = ar.peers.Commit(ctx, broker, ses, id, check)
	}
}
