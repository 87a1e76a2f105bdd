package reads

import (
	"context"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// MinInSync counts the copies that an acknowledgement needs beyond a majority (P15). It implements
// producing.Replicas.
type MinInSync struct {
	CopyCounter
	ISR     *ISR
	Setting func(topic uuid.UUID) int // min.insync.replicas
}

// CopyCounter is implemented by *replication.Runner.
type CopyCounter interface {
	Responsive(gen topology.GenerationID) (int, bool)
	AwaitCopies(ctx context.Context, gen topology.GenerationID, log topology.LogID, end topology.Offset, need int, since time.Time) bool
}

// Required never exceeds the replicas that the range has, as in Kafka.
func (m MinInSync) Required(topic uuid.UUID, gen topology.GenerationID) int {
	need := m.Setting(topic)
	if need <= 2 { // a majority of two or more replicas
		return 0
	}
	if route, ok := m.ISR.cfg.Ownership.Route(gen.Start); ok {
		replicas := len(route.Generation.Replicas)
		if need = min(need, replicas); need <= topology.Majority(replicas) {
			return 0
		}
	}
	return need
}

// AwaitCopies asks the replicas about records of an earlier generation, which a leader does not
// track. An in-sync replica has all of them (P13).
func (m MinInSync) AwaitCopies(ctx context.Context, gen topology.GenerationID, log topology.LogID, end topology.Offset, version topology.Version, need int, since time.Time) bool {
	if version != gen.Version {
		return len(m.ISR.InSync()[gen]) >= need
	}
	return m.CopyCounter.AwaitCopies(ctx, gen, log, end, need, since)
}
