package node

import (
	"context"
	"net"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// kafkaRelay implements kafka.Relay. It checks no permissions, because the target does.
type kafkaRelay struct{ *services }

func (r kafkaRelay) PartitionLeader(name string, p topology.Partition) (topology.Ordinal, bool) {
	t, ok := r.catalogue.Lookup(name)
	if name == topology.GroupsTopic.Name {
		t, ok = topology.GroupsTopic, true
	}
	if !ok || p < 0 || int(p) >= t.Partitions {
		return 0, false
	}
	route, ok := r.Route(t.PartitionToken(p))
	return route.Generation.Leader, ok
}

func (r kafkaRelay) GroupCoordinator(group string) (topology.Ordinal, bool) {
	leader, err := r.kafkaGroups.FindCoordinator(context.Background(), core.Caller{}, group)
	return leader, err == nil
}

func (r kafkaRelay) TxnCoordinator(id string) (topology.Ordinal, bool) {
	leader, err := r.transactions.FindCoordinator(context.Background(), core.Caller{}, id)
	return leader, err == nil
}

func (r kafkaRelay) Dial(ctx context.Context, to topology.Ordinal) (net.Conn, error) {
	return r.gossip.DialTunnel(ctx, to)
}
