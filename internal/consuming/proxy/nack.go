package proxy

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Nack routes a nack to the brokers that delivered its records.
func (ar *Acks) Nack(ctx context.Context, ses *RoutedSession, n core.NackRequest) error {
	switch peer, ok := members.BrokerOf(n.Ack); {
	case n.Ack == "" && len(n.Records) > 0:
		return ar.nackByLeader(ctx, ses, n)
	case n.Ack == "":
		return ar.nackLast(ctx, ses, n)
	case ok && peer != ar.cfg.Cluster.Self:
		return ar.peers.Nack(ctx, peer, ses, n)
	}
	return ar.commits.Nack(ctx, ses.LocalSession, n)
}

// nackByLeader nacks each record at its partition's leader, which has the open delivery.
func (ar *Acks) nackByLeader(ctx context.Context, ses *RoutedSession, n core.NackRequest) error {
	parts := map[topology.Ordinal]*core.NackRequest{}
	for _, r := range n.Records {
		t, err := ar.cfg.Cluster.FindPartition(ctx, r.Topic, r.Partition)
		if isAbsent(err) {
			return fmt.Errorf("%w nack: offset %d of %.250s/%d is not among this consumer's unacknowledged records", topology.ErrInvalid, r.Offset, r.Topic, r.Partition)
		}
		if err != nil {
			return fmt.Errorf("nack: %w", err)
		}
		broker := ar.cfg.Cluster.Self
		if !ar.cfg.Cluster.Leads(t, r.Partition) {
			broker, err = ar.cfg.Cluster.Leaders.Leader(t.PartitionToken(r.Partition))
			if err != nil {
				return fmt.Errorf("nack of %s/%d: %w", t.Name, r.Partition, err)
			}
		}
		if parts[broker] == nil {
			parts[broker] = &core.NackRequest{Delay: n.Delay, Reason: n.Reason, Dead: n.Dead, Attempts: n.Attempts, Failure: n.Failure}
		}
		parts[broker].Records = append(parts[broker].Records, r)
	}
	return clusterview.Outcome(call.EachOf(parts, func(broker topology.Ordinal, part *core.NackRequest) (call.None, error) {
		if broker == ar.cfg.Cluster.Self {
			return call.None{}, ar.commits.Nack(ctx, ses.LocalSession, *part)
		}
		return call.None{}, ar.peers.Nack(ctx, broker, ses, *part)
	}))
}
