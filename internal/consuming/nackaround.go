package consuming

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// nackAround is nack for answers of whichever broker.
func (s *Service) nackAround(ctx context.Context, ses *session, n core.NackRequest) error {
	if n.Ack == "" && len(n.Records) > 0 {
		return s.nackByLeader(ctx, ses, n)
	}
	if n.Ack == "" {
		return s.nackLast(ctx, ses, n)
	}
	return s.nackByID(ctx, ses, n)
}

// nackByID has the broker that gave the answer with that id do it.
func (s *Service) nackByID(ctx context.Context, ses *session, n core.NackRequest) error {
	peer, ok := brokerOf(n.Ack)
	if !ok || peer == s.cfg.Cluster.Self {
		return s.nack(ctx, ses, n)
	}
	return s.nackAt(ctx, peer, ses, n)
}

// nackLast nacks the consumer's last response, whichever broker delivered it. If this broker holds
// an earlier response, the client may mean either one. Both are nacked, so that neither is skipped.
func (s *Service) nackLast(ctx context.Context, ses *session, n core.NackRequest) error {
	done, err := s.nackHere(ctx, ses, n)
	if err != nil || done && !ses.isOvertaken() {
		return err
	}
	body, err := json.Marshal(settleRequest{ID: ses.id, Nack: &n})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.AppendTimeout)
	defer cancel()
	failed := error(core.ErrUnknownPoll)
	if done {
		failed = nil
	}
	for _, peer := range s.cfg.Cluster.Peers.Live() {
		answer, err := s.cfg.Cluster.Gossiper.SendConsumerCommit(ctx, peer, body)
		switch {
		case err != nil:
			failed = fmt.Errorf("nack: broker %d: %w: %w", peer, topology.ErrUnavailable, err)
		case string(answer) == "true":
			return nil
		}
	}
	return failed
}

// nackHere refuses all of the last answer, if this broker gave that to the consumer or handed it on.
func (s *Service) nackHere(ctx context.Context, ses *session, n core.NackRequest) (done bool, err error) {
	id, peer, remote, err := s.answerOf(ctx, ses, core.Ack{Kind: core.AckLast}, false)
	switch {
	case err != nil:
		return false, err
	case remote && id == "":
		return false, core.ErrUnknownPoll // it is not known to be with the client
	case remote:
		n.Ack = id
		err := s.nackAt(ctx, peer, ses, n)
		if errors.Is(err, core.ErrStalePoll) { // it polled through other brokers since
			ses.forgetHanded(id)
			return false, nil
		}
		return err == nil, err
	case !ses.opensOwn():
		return false, nil
	}
	err = s.nack(ctx, ses, n)
	return err == nil, err
}

// nackByLeader has each record refused by who leads its partition: that one has the answer with it.
func (s *Service) nackByLeader(ctx context.Context, ses *session, n core.NackRequest) error {
	parts := map[topology.Ordinal]*core.NackRequest{}
	for _, r := range n.Records {
		t, ok := s.cfg.Topics.Lookup(r.Topic)
		if !ok || r.Partition < 0 || int(r.Partition) >= t.Partitions {
			return fmt.Errorf("%w nack: offset %d of %.250s/%d is not among this consumer's unacknowledged records", topology.ErrInvalid, r.Offset, r.Topic, r.Partition)
		}
		leader := s.cfg.Cluster.Self
		if !s.leads(t, r.Partition) {
			var err error
			if leader, err = s.cfg.Cluster.Leaders.Leader(t.PartitionToken(r.Partition)); err != nil {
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
			if leader == s.cfg.Cluster.Self {
				err = s.nack(ctx, ses, *part)
			} else {
				err = s.nackAt(ctx, leader, ses, *part)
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

// nackAt is nack at another broker.
func (s *Service) nackAt(ctx context.Context, peer topology.Ordinal, ses *session, n core.NackRequest) error {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.AppendTimeout+forwardGrace)
	defer cancel()
	return s.cfg.Cluster.Forwarder.Nack(ctx, peer, core.Consumer{ID: ses.id}, n)
}
