package producing

import (
	"context"
	"fmt"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Every write needs a majority. If a topic's min.insync.replicas is higher, the leader also (P15):
//
//  1. Rejects a batch, before it has an offset, while too few replicas keep up.
//  2. Delays the acknowledgement of a committed batch until enough replicas store it. If they do not
//     in time, the outcome is unknown: the batch stays in the log.
//  3. Does the same for a duplicate, because its original may have ended in step 2.
//
// The wait holds up the range's pipeline. Step 1 keeps a failed replica from doing so repeatedly.

// Replicas reports on the replicas of the generations that this broker leads.
type Replicas interface {
	// Required returns how many replicas of gen must store a topic's records, or 0 if a majority is
	// enough. It is on the hot path and must not block.
	Required(topic uuid.UUID, gen topology.GenerationID) int
	// Responsive returns how many replicas keep up, or false if this broker no longer leads gen.
	Responsive(gen topology.GenerationID) (int, bool)
	// AwaitCopies reports whether need replicas of gen store the records of log below end, the last
	// of which was appended in version. It waits for a bounded time after since.
	AwaitCopies(ctx context.Context, gen topology.GenerationID, log topology.LogID, end topology.Offset, version topology.Version, need int, since time.Time) bool
}

// copyRule is the requirement of one write in a generation that this broker leads.
type copyRule struct {
	replicas Replicas
	gen      topology.GenerationID
	log      topology.LogID
	need     int // 0 if a majority is enough
}

func (c *Coalescer) copyRule(at *destination, gen topology.GenerationID) copyRule {
	if c.cfg.Replicas == nil || at.internal {
		return copyRule{}
	}
	return copyRule{c.cfg.Replicas, gen, at.log, c.cfg.Replicas.Required(at.log.Topic, gen)}
}

func (pl *pipeline) copyRule(rb *batch, gen topology.GenerationID) copyRule {
	if rb.quorumOnly {
		return copyRule{}
	}
	return pl.c.copyRule(rb.dest, gen)
}

// admitCopies checks rb, which follows the refused batches of its group commit. A replica that
// returns meanwhile must not let rb overtake them.
func (pl *pipeline) admitCopies(rb *batch, gen topology.GenerationID, refused []*batch) error {
	rule := pl.copyRule(rb, gen)
	if rule.need > 0 && len(refused) > 0 {
		return refused[0].err
	}
	return rule.admit()
}

// admit is step 1. A generation that has ended is left to the Replicator.
func (r copyRule) admit() error {
	if r.need == 0 {
		return nil
	}
	if have, leads := r.replicas.Responsive(r.gen); leads && have < r.need {
		return fmt.Errorf("%w: the topic requires %d, and the partition has %d", topology.ErrNotEnoughReplicas, r.need, have)
	}
	return nil
}

// await is step 2, for the records below end.
func (r copyRule) await(ctx context.Context, end topology.Offset, version topology.Version, since time.Time) error {
	if r.need == 0 || r.replicas.AwaitCopies(ctx, r.gen, r.log, end, version, r.need, since) {
		return nil
	}
	return topology.ErrNotEnoughCopies
}

// confirm is step 3.
func (r copyRule) confirm(ctx context.Context, end topology.Offset, version topology.Version, since time.Time) error {
	if err := r.admit(); err != nil {
		return err
	}
	return r.await(ctx, end, version, since)
}
