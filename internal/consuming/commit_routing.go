package consuming

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// ackRouter takes acks, commits and nacks to the broker that delivered the records. A poll id names
// that broker. Requests without one involve all brokers (peer_settle.go).
type ackRouter struct {
	*env
	commits    *committer
	members    *membership
	registrar  *registrar
	dispatcher *dispatcher
	peers      *forwarder
}

// commit commits a response from any broker and returns the rejected partitions as topic/partition.
// The session remembers a relayed response until it is fully committed, so that the commit that
// follows a partial or failed one still finds it.
func (ar *ackRouter) commit(ctx context.Context, ses *session, q core.Ack, p core.PartialCommit) (rejected []string, err error) {
	var all settlement
	switch {
	case q.Kind == core.AckNone:
		if err := ar.releaseEverywhere(ctx, ses); err != nil {
			return nil, err
		}
	case ses.lacksAck(ctx, q) && !p.IsWhole():
		return nil, ar.commitByLeader(ctx, ses, p)
	case q.Kind == core.AckLast && p.IsWhole():
		if all, err = ar.settlePeers(ctx, ses, settleRequest{Durable: true}); err != nil {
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
func (ar *ackRouter) commitResponse(ctx context.Context, ses *session, q core.Ack, p core.PartialCommit) (rejected []string, err error) {
	if q.Kind == core.AckLast && p.IsWhole() && ses.relayedIsStale() {
		return nil, core.ErrRevoked
	}
	id, peer, remote, err := ar.locate(ctx, ses, q, q.Kind == core.AckNone)
	if err == nil && remote && id != "" {
		rejected, err = ar.peers.commit(ctx, peer, ses, id, p)
		older := q.Kind == core.AckLast && errors.Is(err, core.ErrStalePoll) // it polled through other brokers since
		if older || err == nil && p.IsWhole() {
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
		return nil, errNotReceived
	case q.Kind == core.AckLast && !p.IsWhole() && !ses.hasDirectResponse():
		return nil, ar.settlePartial(ctx, ses, p)
	}
	return ar.commits.commit(ctx, ses, q, p)
}

// commitOnLeave is commit for a leaving consumer, with a short timeout for settling at peers.
func (ar *ackRouter) commitOnLeave(ctx context.Context, ses *session, ack core.Ack) error {
	var unsettled error
	if ack.Kind == core.AckLast {
		soon, cancel := context.WithTimeout(ctx, ar.cluster.PeerTimeout)
		_, unsettled = ar.settlePeers(soon, ses, settleRequest{Durable: true})
		cancel()
		if errors.Is(unsettled, errNoQuorum) {
			return unsettled // this broker's last response may have been superseded
		}
	}
	_, err := ar.commitResponse(ctx, ses, ack, core.PartialCommit{})
	return errors.Join(unsettled, ignoreConflict(err))
}

// commitByLeader commits the offsets of an explicit-mode consumer that named no poll id. Each
// partition's leader holds the open deliveries, so the commit is atomic per leader only.
func (ar *ackRouter) commitByLeader(ctx context.Context, ses *session, all core.PartialCommit) error {
	parts, err := ar.splitByLeader(ctx, ses, all)
	if err != nil {
		return err
	}
	return clusterview.Outcome(call.EachOf(parts, func(leader topology.Ordinal, part core.PartialCommit) (_ call.None, err error) {
		if leader == ar.cfg.Cluster.Self {
			_, err = ar.commits.commit(ctx, ses, core.Ack{Kind: core.AckLast}, part)
		} else {
			_, err = ar.peers.commit(ctx, leader, ses, "", part)
		}
		return call.None{}, err
	}))
}

// splitByLeader groups the offsets of a commit by the broker that leads their partition.
func (ar *ackRouter) splitByLeader(ctx context.Context, ses *session, all core.PartialCommit) (map[topology.Ordinal]core.PartialCommit, error) {
	parts := map[topology.Ordinal]core.PartialCommit{}
	for i, p := range slices.Concat(all.Offsets, all.Records) {
		t, err := ar.cluster.FindPartition(ctx, p.Topic, p.Partition)
		if isAbsent(err) {
			return nil, ses.deliveries.NotDelivered(p)
		}
		if err != nil {
			return nil, fmt.Errorf("commit: %w", err)
		}
		leader, err := ar.cfg.Cluster.Leaders.Leader(t.PartitionToken(p.Partition))
		if err != nil {
			return nil, fmt.Errorf("commit %s/%d: %w", p.Topic, p.Partition, err)
		}
		part, ok := parts[leader]
		if !ok && all.Records != nil {
			part.Records = []core.PartitionOffset{} // empty and nil differ: see core.PartialCommit
		}
		if i < len(all.Offsets) {
			part.Offsets = append(part.Offsets, p)
		} else {
			part.Records = append(part.Records, p)
		}
		parts[leader] = part
	}
	return parts, nil
}

// isAbsent reports whether an error of FindPartition means that the partition does not exist.
func isAbsent(err error) bool {
	return errors.Is(err, topology.ErrInvalid) || errors.Is(err, topology.ErrUnknownTopic)
}

// applyAck applies the ack of a poll across all brokers. direct lists the peers that the client
// also polls.
func (ar *ackRouter) applyAck(ctx context.Context, ses *session, q core.Ack) (_ core.AckResult, direct []topology.Ordinal, _ error) {
	switch {
	case q.Kind == core.AckLast:
		all, err := ar.settlePeers(ctx, ses, settleRequest{}) // unsettled records are redelivered
		if errors.Is(err, errNoQuorum) {
			ses.markStale()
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
func (ar *ackRouter) routeAck(ctx context.Context, ses *session, q core.Ack) (core.AckResult, error) {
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
	return ar.dispatcher.ackOnly(ctx, ses, q)
}

// locate resolves an ack. If remote is set, it refers to response id of peer; id is empty if the
// client is not known to have received it. forget clears session.relayed, as a poll requires.
func (ar *ackRouter) locate(ctx context.Context, ses *session, q core.Ack, forget bool) (id string, peer topology.Ordinal, remote bool, err error) {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	if q.Kind == core.AckLast {
		relayed := func() *transfer { return ses.relayed }
		if err := ses.awaitReceipt(ctx, relayed); err != nil {
			return "", 0, false, err
		}
	}
	if ses.relayed != nil && ses.relayed.stale && q.Kind == core.AckLast {
		ses.relayed = nil
	}
	relayed := ses.relayed
	if forget {
		ses.relayed = nil
	}
	switch {
	case q.Kind == core.AckLast && relayed != nil && !relayed.received(core.CallerFrom(ctx).Conn):
		return "", 0, true, nil
	case q.Kind == core.AckLast && relayed != nil:
		id = relayed.ID
	case q.Kind == core.AckID:
		id = q.ID
	default:
		return "", 0, false, nil
	}
	peer, ok := brokerOf(id)
	if !ok || peer == ar.cfg.Cluster.Self {
		return "", 0, false, nil
	}
	return id, peer, true, nil
}

// errResponseGone rejects a commit or nack of a response that no broker can account for.
var errResponseGone = fmt.Errorf("%w: no broker holds the response; poll again to receive its uncommitted records", core.ErrUnknownPoll)

// ignoreConflict drops the errors that mean that the consumer no longer holds the records.
func ignoreConflict(err error) error {
	if errors.Is(err, core.ErrRevoked) || errors.Is(err, core.ErrUnknownPoll) || errors.Is(err, core.ErrPeerConflict) {
		return nil
	}
	return err
}

// forgetRelayed clears the relayed response if it has the given poll id.
func (ses *session) forgetRelayed(id string) {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	if ses.relayed != nil && ses.relayed.ID == id {
		ses.relayed = nil
	}
}
