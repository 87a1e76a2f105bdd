package proxy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// settleRequest asks a peer to commit its last response to a consumer, if the consumer is known to
// have received it. It is sent for client requests that have no poll id.
type settleRequest struct {
	members.Key
	Epoch   int64               `json:"life,omitempty"`    // see Session.ObserveEpoch
	Durable bool                `json:"durable"`           // respond once the commit is on a quorum
	Part    *core.PartialCommit `json:"part,omitempty"`    // commit only this part; returns true if the peer had it
	Nack    *core.NackRequest   `json:"nack,omitempty"`    // nack instead; returns true likewise
	Release bool                `json:"back,omitempty"`    // release the open responses instead
	Dropped string              `json:"dropped,omitempty"` // poll id that was never relayed; commits nothing
}

// settleResponse is the result of a settleRequest for a whole response.
type settleResponse struct {
	Direct bool  `json:"itself,omitempty"` // the consumer also polls this broker directly
	Epoch  int64 `json:"life,omitempty"`   // latest session epoch known to this broker

	Rejected  []string      `json:"rejected,omitempty"`  // partitions that were not committed
	LacksLast bool          `json:"lacksLast,omitempty"` // see RoutedSession.knowsLast
	Explicit  *members.Info `json:"explicit,omitempty"`  // the member, if it is in explicit mode; nothing was committed

	PeersSettled bool     `json:"peersSettled,omitempty"` // RoutedSession.peersSettled before a poll cleared it
	Rotation     Rotation `json:"rotation,omitempty"`     // RoutedSession.rotation
	NoneOpen     bool     `json:"noneOpen,omitempty"`     // a release has found no response
}

// settlement combines the settleResponses of all peers.
type settlement struct {
	direct    []topology.Ordinal // peers that the consumer also polls directly
	rejected  []string
	knowsLast bool // RoutedSession.knowsLast is true at some broker, which may be this one
}

// settlePeers has all peers settle their responses to ses. Every registration reaches a majority
// (replicate), so ses has the latest epoch afterwards unless the error is ErrNoQuorum.
func (ar *Acks) settlePeers(ctx context.Context, ses *RoutedSession, r settleRequest) (all settlement, failed error) {
	r.Key, r.Epoch = ses.Key(), ses.CurrentEpoch()
	timeout := ar.cfg.Cluster.PeerTimeout
	if r.Durable {
		timeout = ar.cfg.AppendTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var responded []topology.Ordinal
	var explicit *members.Info
	epoch := r.Epoch
	all.knowsLast = ses.knowsLast()
	results := ar.sendSettle(ctx, ses, r)
	for i, res := range results {
		reply := settleResponse{LacksLast: len(res.Value) == 0} // empty if the peer has no session
		if res.Err == nil && len(res.Value) > 0 {
			res.Err = json.Unmarshal(res.Value, &reply)
		}
		if r.Release && !reply.NoneOpen {
			ses.parked.invalidate(res.Broker)
		}
		if res.Err != nil {
			results[i].Err = peerFailure(res.Broker, res.Err)
			continue
		}
		responded = append(responded, res.Broker)
		epoch = max(epoch, reply.Epoch)
		ses.ObserveRotation(reply.Rotation)
		explicit = cmp.Or(explicit, reply.Explicit)
		all.rejected = append(all.rejected, reply.Rejected...)
		all.knowsLast = all.knowsLast || !reply.LacksLast
		if reply.Direct {
			all.direct = append(all.direct, res.Broker)
		}
	}
	failed = clusterview.Outcome(results)
	ses.ObserveEpoch(epoch)
	if explicit != nil {
		failed = errors.Join(failed, ar.registrar.Adopt(ctx, *explicit))
	}
	switch {
	case ar.cfg.Cluster.IsQuorum(responded):
		return all, failed
	case failed == nil:
		return all, members.ErrNoQuorum
	}
	return all, fmt.Errorf("%w: %w", members.ErrNoQuorum, failed)
}

// peerFailure marks the failure of a settleRequest as transient. An unknown outcome stays unknown.
func peerFailure(peer topology.Ordinal, err error) error {
	return fmt.Errorf("broker %d: %w: %w", peer, topology.ErrUnavailable, err)
}

func (ar *Acks) handleSettle(ctx context.Context, r settleRequest) (call.Raw, error) {
	found, err := ar.table.Find(r.Key, nil)
	if err != nil {
		return nil, nil
	}
	ses := SessionOf(found)
	ses.ObserveEpoch(r.Epoch)
	if r.Dropped != "" {
		ar.releaseDropped(ses, r.Dropped)
		return nil, nil
	}
	if r.Release {
		for _, peer := range ar.cfg.Cluster.Peers.Live() { // the sender releases there too
			ses.parked.invalidate(peer)
		}
		hadOpen, err := ar.release(ses)
		if err != nil {
			return nil, err
		}
		return json.Marshal(settleResponse{LacksLast: true, Rotation: ses.CurrentRotation(), NoneOpen: !hadOpen})
	}
	return ar.settleImplicit(members.WithImplicitAcks(ctx), ses, r)
}
