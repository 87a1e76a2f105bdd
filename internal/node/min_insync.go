package node

import (
	"context"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// ledReplicas implements producing.Replicas.
type ledReplicas struct{ n *node }

// Required never exceeds the replicas that the range has, as in Kafka.
func (l ledReplicas) Required(topic uuid.UUID, gen topology.GenerationID) int {
	t, _ := l.n.catalogue.ByID(topic)
	need := l.n.catalogue.Rules(t).MinInSyncReplicas()
	if need <= 2 { // a majority of two or more replicas
		return 0
	}
	if route, ok := l.n.owner.Route(gen.Start); ok {
		replicas := len(route.Generation.Replicas)
		if need = min(need, replicas); need <= topology.Majority(replicas) {
			return 0
		}
	}
	return need
}

func (l ledReplicas) Responsive(gen topology.GenerationID) (int, bool) {
	return l.n.replica.Responsive(gen)
}

// AwaitCopies asks the replicas about records of an earlier generation, which a leader does not
// track. An in-sync replica has all of them (P13).
func (l ledReplicas) AwaitCopies(ctx context.Context, gen topology.GenerationID, log topology.LogID, end topology.Offset, version topology.Version, need int, since time.Time) bool {
	if version != gen.Version {
		return len(cluster(l).InSync()[gen]) >= need
	}
	return l.n.replica.AwaitCopies(ctx, gen, log, end, need, since)
}
