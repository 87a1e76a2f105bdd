package consuming

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// nack routes a nack to the brokers that delivered its records.
func (ar *ackRouter) nack(ctx context.Context, ses *session, n core.NackRequest) error {
	if n.Ack == "" && len(n.Records) > 0 {
		return ar.nackByLeader(ctx, ses, n)
	}
	if n.Ack == "" {
		return ar.nackLast(ctx, ses, n)
	}
	return ar.nackByID(ctx, ses, n)
}

// nackByID routes a nack to the broker named in its poll id.
func (ar *ackRouter) nackByID(ctx context.Context, ses *session, n core.NackRequest) error {
	peer, ok := brokerOf(n.Ack)
	if !ok || peer == ar.cfg.Cluster.Self {
		return ar.commits.nack(ctx, ses, n)
	}
	return ar.peers.nack(ctx, peer, ses, n)
}

// nackLast nacks the consumer's last response, whichever broker delivered it. A broker that missed
// a later poll takes its own response for the last one, so the first match does not end the search:
// every candidate is nacked. Peers skip those that they know to be superseded or overtaken.
func (ar *ackRouter) nackLast(ctx context.Context, ses *session, n core.NackRequest) error {
	done, err := ar.nackLastLocal(ctx, ses, n)
	found := done && !ses.isOvertaken()
	if err != nil || found && ses.hasLastPerBroker(ar.cfg.Now()) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, ar.cfg.AppendTimeout)
	defer cancel()
	failed := error(core.ErrUnknownPoll)
	if done {
		failed = nil
	}
	r := settleRequest{consumerKey: ses.key(), Epoch: ses.currentEpoch(), Nack: &n}
	ar.cluster.Broadcast(ctx, ar.cfg.Gossiper.SendConsumerCommit, r, func(peer topology.Ordinal, reply []byte, err error) {
		switch {
		case err != nil:
			failed = fmt.Errorf("nack: broker %d: %w: %w", peer, topology.ErrUnavailable, err)
		case string(reply) == "true":
			found = true
		}
	})
	if found {
		return nil // older brokers report a superseded response as an error
	}
	return failed
}

// nackLastLocal nacks the whole last response if this broker delivered or relayed it.
func (ar *ackRouter) nackLastLocal(ctx context.Context, ses *session, n core.NackRequest) (done bool, err error) {
	id, peer, remote, err := ar.locate(ctx, ses, core.Ack{Kind: core.AckLast}, false)
	switch {
	case err != nil:
		return false, err
	case remote && id == "":
		return false, core.ErrUnknownPoll // receipt is unconfirmed
	case remote:
		n.Ack = id
		err := ar.peers.nack(ctx, peer, ses, n)
		if errors.Is(err, core.ErrStalePoll) { // it polled through other brokers since
			ses.forgetRelayed(id)
			return false, nil
		}
		return err == nil, err
	case !ses.hasDirectResponse():
		return false, nil
	}
	err = ar.commits.nack(ctx, ses, n)
	return err == nil, err
}

// nackByLeader nacks each record at its partition's leader, which holds the open delivery.
func (ar *ackRouter) nackByLeader(ctx context.Context, ses *session, n core.NackRequest) error {
	parts := map[topology.Ordinal]*core.NackRequest{}
	for _, r := range n.Records {
		t, ok := ar.cfg.Topics.Lookup(r.Topic)
		if !ok || r.Partition < 0 || int(r.Partition) >= t.Partitions {
			return fmt.Errorf("%w nack: offset %d of %.250s/%d is not among this consumer's unacknowledged records", topology.ErrInvalid, r.Offset, r.Topic, r.Partition)
		}
		leader := ar.cfg.Cluster.Self
		if !ar.cluster.Leads(t, r.Partition) {
			var err error
			if leader, err = ar.cfg.Cluster.Leaders.Leader(t.PartitionToken(r.Partition)); err != nil {
				return fmt.Errorf("nack of %s/%d: %w", t.Name, r.Partition, err)
			}
		}
		if parts[leader] == nil {
			parts[leader] = &core.NackRequest{Delay: n.Delay, Reason: n.Reason}
		}
		parts[leader].Records = append(parts[leader].Records, r)
	}
	var (
		wg     sync.WaitGroup
		mu     sync.Mutex
		failed error
	)
	for leader, part := range parts {
		wg.Go(func() {
			var err error
			if leader == ar.cfg.Cluster.Self {
				err = ar.commits.nack(ctx, ses, *part)
			} else {
				err = ar.peers.nack(ctx, leader, ses, *part)
			}
			if err != nil {
				mu.Lock()
				failed = err
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	return failed
}
