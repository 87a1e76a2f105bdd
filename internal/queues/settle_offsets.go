package queues

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

var errReloaded = fmt.Errorf("%w: the partition's leader or the queue changed during the request", topology.ErrOutcomeUnknown)

// SettleOffsets implements core.QueueLeases.
func (ld *Leader) SettleOffsets(ctx context.Context, _ core.Caller, queue string, holder core.LeaseHolder, partitions []core.PartitionSettlement) {
	if len(partitions) > 0 && partitions[0].Close {
		ld.seen.forget(queue, holder.Worker)
	}
	ld.stage(ctx, queue, holder, partitions).store(ctx)
}

// stagedSettlement is applied in memory, which frees its keys and its places under maxLeased. The queue's
// next record includes it. Writing it at once would start a commit that the request's leases just miss.
type stagedSettlement struct {
	*core.PartitionSettlement
	pt      *partition
	name    string
	queue   *ledger.Queue // only to compare: a reloaded ledger may lack the change
	applied bool

	stored    pending
	isCurrent bool // store has found the same queue
}

type stagedSettlements []*stagedSettlement

// stage applies settlements, or sets their errors. The caller must store the result.
func (ld *Leader) stage(ctx context.Context, queue string, holder core.LeaseHolder, partitions []core.PartitionSettlement) (staged stagedSettlements) {
	if len(partitions) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, call.Timeout)
	defer cancel()
	var lookup core.PartitionLookup
	for i := range partitions {
		s := &stagedSettlement{PartitionSettlement: &partitions[i], name: queue}
		s.Err = cmp.Or(s.Err, ld.check(queue))
		if s.Err == nil {
			s.pt, s.Err = ld.openByID(ctx, &lookup, s.TopicID, s.Partition)
		}
		if s.Err == nil {
			s.Err = s.apply(ctx, holder)
		}
		if s.Err == nil {
			staged = append(staged, s)
		}
	}
	return staged
}

func (ld *Leader) openByID(ctx context.Context, lookup *core.PartitionLookup, topic uuid.UUID, p topology.Partition) (*partition, error) {
	t, err := ld.topic(ctx, topicRef{TopicID: topic})
	if err != nil {
		return nil, err
	}
	err = lookup.Resolve(ctx, ld.cfg.Topics, t, p)
	if err != nil {
		return nil, err
	}
	return ld.open(t, p)
}

func (s *stagedSettlement) apply(ctx context.Context, holder core.LeaseHolder) error {
	return s.pt.shard.With(ctx, func(m *ledger.Machine) {
		s.queue = m.Queue(time.Now(), s.name)
		if s.queue == nil {
			s.applied = len(s.Runs) == 0
		} else {
			s.applied = s.queue.StageRuns(holder, s.Runs, s.Close)
		}
	})
}

// store waits until the settlements are on a quorum (Q1), and sets their errors. It outlasts ctx, because
// they are applied already.
func (staged stagedSettlements) store(ctx context.Context) {
	if len(staged) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), call.Timeout)
	defer cancel()
	for _, s := range staged {
		s.stored = s.pt.submit(ctx, s.name, func(_ *ledger.Machine, q *ledger.Queue) {
			s.isCurrent = q == s.queue
			if q != nil {
				q.StoreStaged()
			}
		})
	}
	for _, s := range staged {
		s.Err = s.stored.wait(ctx)
		switch {
		case !s.isCurrent:
			s.Err = errReloaded
		case s.Err == nil && !s.applied:
			s.Err = core.ErrLeaseLost
		}
	}
}
