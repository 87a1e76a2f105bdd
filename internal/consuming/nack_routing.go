package consuming

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// nack routes a nack to the brokers that delivered its records.
func (ar *ackRouter) nack(ctx context.Context, ses *session, n core.NackRequest) error {
	switch peer, ok := brokerOf(n.Ack); {
	case n.Ack == "" && len(n.Records) > 0:
		return ar.nackByLeader(ctx, ses, n)
	case n.Ack == "":
		return ar.nackLast(ctx, ses, n)
	case ok && peer != ar.cfg.Cluster.Self:
		return ar.peers.nack(ctx, peer, ses, n)
	}
	return ar.commits.nack(ctx, ses, n)
}

// nackByLeader nacks each record at its partition's leader, which holds the open delivery.
func (ar *ackRouter) nackByLeader(ctx context.Context, ses *session, n core.NackRequest) error {
	parts := map[topology.Ordinal]*core.NackRequest{}
	for _, r := range n.Records {
		t, err := ar.cluster.FindPartition(ctx, r.Topic, r.Partition)
		if isAbsent(err) {
			return fmt.Errorf("%w nack: offset %d of %.250s/%d is not among this consumer's unacknowledged records", topology.ErrInvalid, r.Offset, r.Topic, r.Partition)
		}
		if err != nil {
			return fmt.Errorf("nack: %w", err)
		}
		leader := ar.cfg.Cluster.Self
		if !ar.cluster.Leads(t, r.Partition) {
			if leader, err = ar.cfg.Cluster.Leaders.Leader(t.PartitionToken(r.Partition)); err != nil {
				return fmt.Errorf("nack of %s/%d: %w", t.Name, r.Partition, err)
			}
		}
		if parts[leader] == nil {
			parts[leader] = &core.NackRequest{Delay: n.Delay, Reason: n.Reason, Dead: n.Dead, Attempts: n.Attempts, Failure: n.Failure}
		}
		parts[leader].Records = append(parts[leader].Records, r)
	}
	return clusterview.Outcome(call.EachOf(parts, func(leader topology.Ordinal, part *core.NackRequest) (call.None, error) {
		if leader == ar.cfg.Cluster.Self {
			return call.None{}, ar.commits.nack(ctx, ses, *part)
		}
		return call.None{}, ar.peers.nack(ctx, leader, ses, *part)
	}))
}
