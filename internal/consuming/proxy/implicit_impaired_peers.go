package proxy

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// A poll without an ack settles the last response at every peer, so an impaired peer (O22) would set
// the pace of all such consumers. The poll leaves that peer out if it has nothing to settle:
//
//  1. A broker whose poll has settled all peers sets RoutedSession.peersSettled.
//  2. The next poll clears that mark, and first asks only the healthy peers.
//  3. If the mark was here or at one of them, no impaired peer has served a poll since, and this
//     broker keeps the mark. Otherwise it asks the impaired peers too.
//
// A lost call can leave a stale mark, and the impaired peer's response is then redelivered. A commit
// always asks every peer, because it must not report a success that it does not know (D6).
//
// In explicit mode, such a poll only releases open responses, and always leaves impaired peers out.
// Their responses cannot be committed by accident, and the next poll that reaches them releases them.

// sendSettle sends r to the live peers that may have a response to settle.
func (ar *Acks) sendSettle(ctx context.Context, ses *RoutedSession, r settleRequest) []call.Result[call.Raw] {
	healthy, impaired := ar.cfg.Cluster.LiveByHealth()
	if r.Release && !ses.AcksImplicitly(ctx) {
		return ar.settleCall.AtEach(ctx, healthy, r)
	}
	if r.Durable || r.Release {
		return ar.settleCall.AtEach(ctx, ar.cfg.Cluster.Peers.Live(), r)
	}
	hadMark := ses.peersSettled.Swap(false)
	results := ar.settleCall.AtEach(ctx, healthy, r)
	settled := responders(results)
	if len(impaired) > 0 {
		hadMark = hadMark || slices.ContainsFunc(results, hadSettledPeers)
		if hadMark && ar.cfg.Cluster.IsQuorum(settled) {
			settled = append(settled, impaired...)
		} else {
			results = append(results, ar.settleCall.AtEach(ctx, impaired, r)...)
			settled = responders(results)
		}
	}
	ses.peersSettled.Store(len(settled) == len(healthy)+len(impaired))
	return results
}

func responders(results []call.Result[call.Raw]) (peers []topology.Ordinal) {
	for _, result := range results {
		if result.Err == nil {
			peers = append(peers, result.Broker)
		}
	}
	return peers
}

func hadSettledPeers(result call.Result[call.Raw]) bool {
	var response settleResponse
	err := json.Unmarshal(result.Value, &response)
	return err == nil && response.PeersSettled
}
