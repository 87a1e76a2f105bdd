package queues

import (
	"context"
	"errors"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues/catalog"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// The topic of an SQS queue can outlive it, but the next queue of that name must start empty (Q8). The deleted
// definition therefore stays as a tombstone with the topic's ends, until the queue is created again or the topic
// is deleted. Starting at the latest offset would need no state, but would skip the jobs that were produced in between.

// leaveTombstone prepares d for its deletion.
func (co *Coordinator) leaveTombstone(ctx context.Context, d *catalog.Definition) error {
	d.Moves = nil
	madeBySQS := d.SQS.CreatedQueue()
	id := ownTopicID(d)
	if !madeBySQS || id == uuid.Nil || co.cfg.TopicDeleted(id) {
		return nil
	}
	ends, err := co.cfg.PlanSeek(ctx, d.Name, topology.SeekRequest{Topic: d.Name, To: topology.SeekLatest}, nil)
	if errors.Is(err, topology.ErrUnknownTopic) {
		return nil
	}
	if err != nil {
		return err
	}
	d.Tombstone = &catalog.Tombstone{Topic: id, OwnsTopic: ownedTopicOf(d) == id, Ends: map[topology.Partition]topology.Offset{}}
	for _, end := range ends {
		d.Tombstone.Ends[end.Partition] = end.To
	}
	d.SQS = nil
	return nil
}

// succeedTombstone makes a new SQS queue skip the records of its predecessor old, which may be nil.
func succeedTombstone(d, old *catalog.Definition, revision int64, r *changeRequest) {
	if r.SQS == nil || old == nil || old.Tombstone == nil || old.Tombstone.Topic != ownTopicID(d) {
		return
	}
	starts := map[topology.Partition]catalog.Start{}
	for p, end := range old.Tombstone.Ends {
		starts[p] = catalog.Start{Offset: end, Reset: revision, Skip: revision}
	}
	d.Subscriptions[slices.Index(d.Topics, d.Name)].Starts = starts
	if old.Tombstone.OwnsTopic {
		d.SQS = withOwnedTopic(d.SQS, old.Tombstone.Topic)
	}
}

// expireTombstone drops a synced tombstone once its topic is gone.
func (co *Coordinator) expireTombstone(ctx context.Context, d *catalog.Definition) error {
	_, err := co.topic(ctx, topicRef{d.Name, d.Tombstone.Topic})
	if !errors.Is(err, topology.ErrUnknownTopic) {
		return err
	}
	expired := *d
	expired.Tombstone = nil
	_, err = co.put(ctx, d, &expired) // if it was replaced meanwhile, nothing is left to do
	return err
}

// PurgedEnd returns the offset below which the SQS queue of a partition that this broker leads has dropped all
// messages, by a purge or by being created again.
func (ld *Leader) PurgedEnd(ctx context.Context, log topology.LogID) (end topology.Offset, _ error) {
	t, err := ld.topic(ctx, topicRef{TopicID: log.Topic})
	if err != nil {
		return 0, err
	}
	pt, err := ld.open(t, log.Partition)
	if err != nil {
		return 0, err
	}
	err = pt.with(ctx, t.Name, func(q *ledger.Queue) {
		if q.Skip != 0 {
			end = q.Start
		}
	})
	if errors.Is(err, errNoQueue) {
		return 0, nil
	}
	return end, err
}
