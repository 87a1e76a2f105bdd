package retention

import (
	"context"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// snapshotPoll is how often AwaitSavedKeys looks for the snapshot, which takes one commit.
const snapshotPoll = 20 * time.Millisecond

// AwaitSavedKeys returns once a client may delete the records of a partition below want, because a
// new leader would still find their idempotency keys. No other keeper delays such a deletion. Neither
// does this one if the range is full: the snapshot would need the space that the deletion frees.
func (g *Guard) AwaitSavedKeys(ctx context.Context, t *topology.Topic, p topology.Partition, want topology.Offset) error {
	log := t.Log(p)
	for want > g.LocalStart(log) {
		saved, _ := g.SaveKeys(t, p, want)
		if saved >= want || g.IsFull(t.PartitionToken(p)) {
			break
		}
		if !g.Leads(log) {
			return topology.ErrNotLeader
		}
		if !wait.Sleep(ctx, snapshotPoll) {
			return fmt.Errorf("%w: the idempotency keys of %s/%d are not saved yet", topology.ErrUnavailable, t.Name, p)
		}
	}
	return nil
}
