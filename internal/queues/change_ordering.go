package queues

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues/catalog"
)

// The entries of a ledger depend on the queue's ordering, so that can change only while the queue has no
// unfinished job. No job may start between the check and the change. With the next revision R (Q8):
//
//  1. The coordinator stores the old definition again, as revision R+1, but does not copy it to the ledgers.
//  2. It copies a paused version to them, as revision R.
//  3. It checks that every partition is empty, and notes where it ends.
//  4. It stores the change as revision R+2, which resets the partitions to those ends. Jobs that have arrived
//     since step 3 are behind them, and get the new ordering.
//
// If step 4 does not follow, this coordinator or its successor finds R+1 unsynced, and copying it ends the
// pause. Storing the pause itself would leave the queue paused after a crash.

// changesOrdering reports whether d needs those steps to replace old, which may be nil.
func changesOrdering(old, d *catalog.Definition) bool {
	hasLedgers := old != nil && len(old.Topics) > 0
	return hasLedgers && d.Ordering != old.Ordering
}

// chooseOrdering checks and records the ordering that r has just given to d, whose former one is before.
//
// A declaration is repeated at every start of its program, so it may be older than an operator's decision.
// Without Force, a request can therefore give an ordering only to a queue for which nobody has chosen one,
// such as a queue that a worker has created.
func chooseOrdering(d *catalog.Definition, before string, given json.RawMessage, r *changeRequest) error {
	wasChosen := before != topology.OrderingNone || d.NoOrderingIsChosen
	isChanged := d.Ordering != before
	mayReplace := r.Force || r.Mode == core.QueueCreate // a creation has a conflict of its own
	if wasChosen && isChanged && !mayReplace {
		return fmt.Errorf("%w: the ordering %q was chosen for queue %q; declare that one, "+
			"or change it with 'broker queues config --ordering' or with force", topology.ErrConflict, before, d.Name)
	}
	isChoice := wasChosen || string(given) != "null"
	d.NoOrderingIsChosen = isChoice && d.Ordering == topology.OrderingNone
	return nil
}

// isReordering reports whether a queue may be between steps 1 and 4. A caller that has read its definition
// must then not copy that to the ledgers.
func (co *Coordinator) isReordering(queue string) bool {
	_, found := co.reordering.Load(queue)
	return found
}

// checkReordering rejects a change of the ordering before it pauses the queue. Unfinished jobs
// yield a value for changeResult.InUse.
func (co *Coordinator) checkReordering(ctx context.Context, old *catalog.Definition) (inUse string, _ error) {
	if old.SQS != nil && !old.SQS.Created.IsZero() {
		return "", fmt.Errorf("%w: the ordering of a queue that SQS has created is fixed", topology.ErrConflict)
	}
	_, err := co.partitionsIfEmpty(ctx, old)
	if errors.Is(err, errUnfinishedJobs) {
		return unfinishedJobs, nil
	}
	return "", err
}

const unfinishedJobs = "its ordering can change only while it has no unfinished job; let its workers finish them, or cancel them"

var errUnfinishedJobs = fmt.Errorf("%w: %s", core.ErrQueueInUse, unfinishedJobs)

// putReordered is put for a change of the ordering. It modifies d.
func (co *Coordinator) putReordered(ctx context.Context, old, d *catalog.Definition) (bool, error) {
	_, isTaken := co.reordering.LoadOrStore(d.Name, true)
	if isTaken {
		return false, errOutdated
	}
	defer co.reordering.Delete(d.Name)

	fallback := *old
	fallback.Revision = d.Revision + 1
	fallback.Synced = false
	stored, err := co.put(ctx, old, &fallback)
	if err != nil || !stored {
		return false, err
	}

	paused := *old
	paused.Revision = d.Revision
	paused.Paused = true
	if err := co.sync(ctx, &paused); err != nil {
		return false, fmt.Errorf("%w: the ordering is unchanged, because a partition is not reachable: %v", topology.ErrUnavailable, err)
	}
	partitions, err := co.partitionsIfEmpty(ctx, &paused)
	if err != nil {
		return false, err
	}

	d.Revision += 2
	for i := range d.Subscriptions {
		if sub := &d.Subscriptions[i]; slices.Contains(old.Topics, sub.Topic) {
			resetToEnds(sub, partitions, d.Revision)
		}
	}
	return co.put(ctx, &fallback, d)
}

// partitionsIfEmpty returns the status of all partitions of d, or errUnfinishedJobs.
func (co *Coordinator) partitionsIfEmpty(ctx context.Context, d *catalog.Definition) ([]topology.QueuePartition, error) {
	found, err := co.inspectQueue(ctx, d, inspectRequest{Limit: 1})
	if err != nil {
		return nil, err
	}
	isEmpty := len(found.Entries) == 0 // the counts omit a job whose dead letter is not written yet
	for _, p := range found.Partitions {
		isEmpty = isEmpty && p.Backlog+p.Delayed == 0
	}
	if !isEmpty {
		return nil, errUnfinishedJobs
	}
	return found.Partitions, nil
}

// resetToEnds starts sub at the ends of its partitions. One that was added since starts at its beginning.
func resetToEnds(sub *catalog.Subscription, partitions []topology.QueuePartition, revision int64) {
	sub.Reset = revision
	sub.Starts = map[topology.Partition]catalog.Start{}
	for _, p := range partitions {
		if p.Topic == sub.Topic && p.End > 0 {
			sub.Starts[p.Partition] = catalog.Start{Offset: p.End, Reset: revision}
		}
	}
}
