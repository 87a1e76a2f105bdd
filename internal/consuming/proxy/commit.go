package proxy

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/leader"
	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Acks takes acks, commits and nacks to the broker that delivered the records. A poll id names
// that broker. Requests without one involve all brokers (settle.go).
type Acks struct {
	*env
	peers *Peers
}

// Commit commits a response from any broker and returns the rejected partitions as topic/partition.
// The session remembers a relayed response until it is fully committed, so that the commit that
// follows a partial or failed one still finds it.
func (ar *Acks) Commit(ctx context.Context, ses *RoutedSession, q core.Ack, p core.PartialCommit) (rejected []string, err error) {
	var all settlement
	switch {
	case q.Kind == core.AckNone:
		if err := ar.releaseEverywhere(ctx, ses); err != nil {
			return nil, err
		}
	case ses.LacksAck(ctx, q) && !p.IsWhole():
		return nil, ar.commitByLeader(ctx, ses, p)
	case q.Kind == core.AckLast && p.IsWhole():
		all, err = ar.settlePeers(ctx, ses, settleRequest{Durable: true})
		if err != nil {
			return nil, fmt.Errorf("commit: %w", err)
		}
		if !all.knowsLast {
			return nil, errResponseGone
		}
	}
	rejected, err = ar.commitResponse(ctx, ses, q, p)
	return append(rejected, all.rejected...), err
}

// commitResponse commits the response that q resolves to on this broker.
func (ar *Acks) commitResponse(ctx context.Context, ses *RoutedSession, q core.Ack, p core.PartialCommit) (rejected []string, err error) {
	if q.Kind == core.AckLast && p.IsWhole() && ses.relayedIsStale() {
		return nil, core.ErrRevoked
	}
	id, peer, remote, err := ar.locate(ctx, ses, q, q.Kind == core.AckNone)
	if err == nil && remote && id != "" {
		rejected, err = ar.peers.Commit(ctx, peer, ses, id, p)
		older := q.Kind == core.AckLast && errors.Is(err, core.ErrStalePoll) // it polled through other brokers since
		isCommitted := err == nil && p.IsWhole()
		if older || isCommitted {
			ses.forgetRelayed(id)
		}
		if !older {
			return rejected, err
		}
		remote, err = false, nil
	}
	switch {
	case err != nil:
		return nil, err
	case remote:
		return nil, leader.ErrNotReceived
	case q.Kind == core.AckLast && !p.IsWhole() && !ses.hasDirectResponse():
		return nil, ar.settlePartial(ctx, ses, p)
	}
	return ar.commits.Commit(ctx, ses.LocalSession, q, p)
}

// CommitOnLeave is commit for a leaving consumer, with a short timeout for settling at peers.
func (ar *Acks) CommitOnLeave(ctx context.Context, ses *RoutedSession, ack core.Ack) error {
	var unsettled error
	if ack.Kind == core.AckLast {
		soon, cancel := context.WithTimeout(ctx, ar.cfg.Cluster.PeerTimeout)
		_, unsettled = ar.settlePeers(soon, ses, settleRequest{Durable: true})
		cancel()
		if errors.Is(unsettled, members.ErrNoQuorum) {
			return unsettled // this broker's last response may have been superseded
		}
	}
	_, err := ar.commitResponse(ctx, ses, ack, core.PartialCommit{})
	return errors.Join(unsettled, IgnoreConflict(err))
}

// commitByLeader commits the offsets of an explicit-mode consumer that named no poll id. Each
// partition's leader has the open deliveries, so the commit is atomic per leader only.
func (ar *Acks) commitByLeader(ctx context.Context, ses *RoutedSession, all core.PartialCommit) error {
	parts, err := ar.splitByLeader(ctx, ses, all)
	if err != nil {
		return err
	}
	return clusterview.Outcome(call.EachOf(parts, func(broker topology.Ordinal, part core.PartialCommit) (_ call.None, err error) {
		if broker == ar.cfg.Cluster.Self {
			_, err = ar.commits.Commit(ctx, ses.LocalSession, core.Ack{Kind: core.AckLast}, part)
		} else {
			_, err = ar.peers.Commit(ctx, broker, ses, "", part)
		}
		return call.None{}, err
	}))
}

// splitByLeader groups the offsets of a commit by the broker that leads their partition.
func (ar *Acks) splitByLeader(ctx context.Context, ses *RoutedSession, all core.PartialCommit) (map[topology.Ordinal]core.PartialCommit, error) {
	parts := map[topology.Ordinal]core.PartialCommit{}
	for i, p := range slices.Concat(all.Offsets, all.Records) {
		t, err := ar.cfg.Cluster.FindPartition(ctx, p.Topic, p.Partition)
		if isAbsent(err) {
			return nil, ses.Deliveries.NotDelivered(p)
		}
		if err != nil {
			return nil, fmt.Errorf("commit: %w", err)
		}
		broker, err := ar.cfg.Cluster.Leaders.Leader(t.PartitionToken(p.Partition))
		if err != nil {
			return nil, fmt.Errorf("commit %s/%d: %w", p.Topic, p.Partition, err)
		}
		part, ok := parts[broker]
		if !ok && all.Records != nil {
			part.Records = []core.PartitionOffset{} // empty and nil differ: see core.PartialCommit
		}
		if i < len(all.Offsets) {
			part.Offsets = append(part.Offsets, p)
		} else {
			part.Records = append(part.Records, p)
		}
		parts[broker] = part
	}
	return parts, nil
}

// isAbsent reports whether an error of FindPartition means that the partition does not exist.
func isAbsent(err error) bool {
	return errors.Is(err, topology.ErrInvalid) || errors.Is(err, topology.ErrUnknownTopic)
}

// applyAck applies the ack of a poll across all brokers. direct lists the peers that the client
// also polls.
func (ar *Acks) applyAck(ctx context.Context, ses *RoutedSession, q core.Ack) (_ core.AckResult, direct []topology.Ordinal, _ error) {
	switch {
	case q.Kind == core.AckLast:
		all, err := ar.settlePeers(ctx, ses, settleRequest{}) // unsettled records are redelivered
		if errors.Is(err, members.ErrNoQuorum) {
			ses.MarkStale()
		}
		acked, err := ar.routeAck(ctx, ses, q)
		return acked, all.direct, err
	case q.Kind == core.AckNone && len(q.Prefetched) == 0:
		return "", nil, ar.releaseEverywhere(ctx, ses)
	}
	acked, err := ar.routeAck(ctx, ses, q)
	return acked, nil, err
}

// routeAck commits the response that q refers to at the broker that produced it.
func (ar *Acks) routeAck(ctx context.Context, ses *RoutedSession, q core.Ack) (core.AckResult, error) {
	id, peer, remote, err := ar.locate(ctx, ses, q, true)
	switch {
	case err != nil:
		return "", err
	case remote && id == "":
		return "", nil
	case remote:
		return ar.peers.ack(ctx, peer, ses, id, prefetchedFrom(q, peer)), nil
	case q.Kind == core.AckNone:
		return "", nil // each forwarded poll carries AckNone
	}
	return ar.dispatcher.AckOnly(ctx, ses.LocalSession, q, 0)
}

// locate resolves an ack. If remote is set, it refers to response id of peer; id is empty if the
// client is not known to have received it. forget clears Session.Relayed, as a poll requires.
func (ar *Acks) locate(ctx context.Context, ses *RoutedSession, q core.Ack, forget bool) (id string, peer topology.Ordinal, remote bool, err error) {
	g := ses.Group
	g.Lock()
	defer g.Unlock()
	if q.Kind == core.AckLast {
		relayed := func() *members.Transfer { return ses.Relayed }
		if err := ses.AwaitReceipt(ctx, relayed); err != nil {
			return "", 0, false, err
		}
	}
	if ses.Relayed != nil && ses.Relayed.Stale && q.Kind == core.AckLast {
		ses.Relayed = nil
	}
	relayed := ses.Relayed
	if forget {
		ses.Relayed = nil
	}
	switch {
	case q.Kind == core.AckLast && relayed != nil && !relayed.Received(core.CallerFrom(ctx).Conn):
		return "", 0, true, nil
	case q.Kind == core.AckLast && relayed != nil:
		id = relayed.ID
	case q.Kind == core.AckID:
		id = q.ID
	default:
		return "", 0, false, nil
	}
	peer, ok := members.BrokerOf(id)
	if !ok || peer == ar.cfg.Cluster.Self {
		return "", 0, false, nil
	}
	return id, peer, true, nil
}

// errResponseGone rejects a commit or nack of a response that no broker can account for.
var errResponseGone = fmt.Errorf("%w: no broker holds the response; poll again to receive its uncommitted records", core.ErrUnknownPoll)

// IgnoreConflict drops the errors that mean that the consumer no longer has the records.
func IgnoreConflict(err error) error {
	if errors.Is(err, core.ErrRevoked) || errors.Is(err, core.ErrUnknownPoll) || errors.Is(err, core.ErrPeerConflict) {
		return nil
	}
	return err
}

// forgetRelayed clears the relayed response if it has the given poll id.
func (ses *RoutedSession) forgetRelayed(id string) {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	if ses.Relayed != nil && ses.Relayed.ID == id {
		ses.Relayed = nil
	}
}
