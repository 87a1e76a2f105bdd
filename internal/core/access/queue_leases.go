package access

import (
	"cmp"
	"context"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// queueLeases wraps core.QueueLeases. Both operations need read on the group and on each topic.
type queueLeases struct {
	g    *Guard
	next core.QueueLeases
}

func (w queueLeases) Lease(ctx context.Context, c core.Caller, r *core.LeaseRequest) (func(), error) {
	if err := w.g.authorizeConsume(c, r.Queue); err != nil {
		return nil, err
	}
	charge, err := meterFetch(w.g, c, &r.FetchLimits, leasedBytes)
	if err != nil {
		return nil, err
	}
	w.rejectUnreadable(c, r)
	w.rejectSettlements(c, r.Queue, r.Settlements)
	release, err := w.next.Lease(ctx, c, r)
	if err != nil {
		return nil, err
	}
	w.rejectUnreadable(c, r) // a permission may have been revoked during the wait
	_, _ = charge(r)         // leasedBytes never fails
	return release, nil
}

func leasedBytes(r *core.LeaseRequest) (n int, _ error) {
	for _, p := range r.Partitions {
		for _, batch := range p.Batches {
			n += len(batch)
		}
	}
	return n, nil
}

func (w queueLeases) rejectUnreadable(c core.Caller, r *core.LeaseRequest) {
	check := w.checker(c, r.Queue)
	for i := range r.Partitions {
		if p := &r.Partitions[i]; check(p.TopicID) != nil {
			p.Err, p.Batches, p.Runs = check(p.TopicID), nil, nil
		}
	}
}

func (w queueLeases) SettleOffsets(ctx context.Context, c core.Caller, queue string, holder core.LeaseHolder, partitions []core.PartitionSettlement) {
	w.rejectSettlements(c, queue, partitions)
	w.next.SettleOffsets(ctx, c, queue, holder, partitions)
}

func (w queueLeases) rejectSettlements(c core.Caller, queue string, partitions []core.PartitionSettlement) {
	check := w.checker(c, queue)
	for i := range partitions {
		p := &partitions[i]
		p.Err = cmp.Or(check(p.TopicID), p.Err)
	}
}

// checker returns a function that authorizes c to consume a topic in a queue, once for each topic.
func (w queueLeases) checker(c core.Caller, queue string) func(topic uuid.UUID) error {
	checked := map[uuid.UUID]error{}
	return func(id uuid.UUID) error {
		err, ok := checked[id]
		if !ok {
			err = topology.ErrUnknownTopic
			if name := w.g.cfg.TopicName(id); name != "" {
				err = w.g.authorizeConsume(c, queue, name)
			}
			checked[id] = err
		}
		return err
	}
}
