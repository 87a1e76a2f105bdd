package topics

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/topology"
)

// Snapshots bound the log and the tombstones (T6). When a partition of the log has twice as many
// records as it needs, its leader:
//
//  1. Asks every broker which tombstones it still needs (tombstones.go). If one does not respond,
//     or has a different view, all tombstones are kept.
//  2. Appends the kept tombstones and then the live topics again, as ordinary records. In that order
//     they also update a view that has an earlier topic under the same name.
//  3. Moves the log start to the first of those records. That offset is the partition's floor.
//  4. Forgets the tombstones at or below the floor, which are the ones that it did not repeat.
//
// Other brokers forget them once they have fetched all entries of a broker with that floor. A crash
// between two steps leaves extra records or tombstones, which the next snapshot removes.
//
// No broker ever infers a deletion from a topic's absence. That would expire every tombstone, but a
// damaged snapshot would then delete data.

// snapshotAll snapshots the partitions that this broker leads, where that is due.
func (c *Catalogue) snapshotAll(ctx context.Context) {
	if !c.loaded.Load() || c.cfg.FeatureLevel() < topology.Level4 {
		return
	}
	for _, p := range c.partitions {
		if err := c.snapshot(ctx, p); err != nil {
			c.log.Debug().Err(err).Int32("partition", int32(p.id)).Msg("topic metadata partition was not snapshotted")
		}
	}
}

func (c *Catalogue) snapshot(ctx context.Context, p *partition) error {
	if !c.alone() {
		if _, err := c.cfg.Leadership.Lead(topology.TopicsTopic.PartitionToken(p.id)); err != nil {
			return nil
		}
	}
	var request releaseRequest
	var entries, records int
	err := c.asLeader(ctx, p, func() error {
		start := c.cfg.Log.Info(p.log()).Start
		if err := c.forget(p, start); err != nil { // an earlier leader may have moved the start
			return err
		}
		// The average number of topics stands in for this partition's, which is costly to count.
		if records = int(p.applied - start); records < max(c.cfg.SnapshotAfter, 2*int(c.count.Load())/len(c.partitions)) {
			return nil
		}
		request = releaseRequest{Partition: p.id, Hash: p.hash}
		for _, e := range c.entriesOf(p) {
			if entries++; e.State == topology.TopicDeleted && e.Next > 0 {
				request.IDs = append(request.IDs, e.ID)
			}
		}
		return nil
	})
	if err != nil || entries == 0 || records < 2*(entries-len(request.IDs)) {
		return err
	}
	expired, err := c.releasedByAll(ctx, request)
	if err != nil {
		c.log.Debug().Err(err).Int32("partition", int32(p.id)).Msg("keeping all tombstones of deleted topics")
	}
	if records < 2*(entries-len(expired)) {
		return nil
	}
	return c.asLeader(ctx, p, func() error { return c.writeSnapshot(ctx, p, expired) })
}

// asLeader calls fn while holding p, with a view that covers the whole log.
func (c *Catalogue) asLeader(ctx context.Context, p *partition, fn func() error) error {
	if err := p.lock(ctx); err != nil {
		return err
	}
	defer p.unlock()
	if err := c.prepare(ctx, p); err != nil {
		return err
	}
	return fn()
}

// writeSnapshot performs steps 2 to 4. The caller holds p.
func (c *Catalogue) writeSnapshot(ctx context.Context, p *partition, expired map[uuid.UUID]bool) error {
	if p.unsettled {
		return fmt.Errorf("%w: the snapshot could undo a change whose outcome is unknown", topology.ErrUnavailable)
	}
	var dead, live []topology.Topic
	for _, e := range c.entriesOf(p) {
		if e.State == topology.TopicActive {
			live = append(live, e.Topic)
		} else if !expired[e.ID] {
			dead = append(dead, e.Topic)
		}
	}
	floor, next := p.applied, p.applied
	for batch := range slices.Chunk(append(dead, live...), maxBatch) {
		if err := c.write(ctx, p, batch); err != nil {
			return err
		}
		if err := c.prepare(ctx, p); err != nil {
			return err
		}
		if next += topology.Offset(len(batch)); p.applied != next {
			return fmt.Errorf("%w: another leader wrote during the snapshot", topology.ErrUnavailable)
		}
	}
	if err := c.cfg.Log.SetStart(p.log(), floor); err != nil {
		return err
	}
	return c.forget(p, floor)
}

// forget raises the floor of p and drops the tombstones at or below it. The view must hold every
// entry that was repeated above floor. The caller holds p.
func (c *Catalogue) forget(p *partition, floor topology.Offset) error {
	if floor = max(floor, p.floor); floor == 0 {
		return nil
	}
	var expired []*entry
	var ids []uuid.UUID
	c.dead.Range(func(id, v any) bool {
		if e := v.(*entry); e.ID == id && 0 < e.Next && e.Next <= floor && c.of(e.Name) == p && !c.isDropping(e.ID) {
			expired, ids = append(expired, e), append(ids, topology.WithCompanions(e.ID)...)
		}
		return true
	})
	if len(expired) == 0 && floor == p.floor {
		return nil
	}
	if err := c.cfg.Data.Forget(ids); err != nil {
		return err
	}
	// A stale local copy of the log must not create those topics again.
	applied := max(p.applied, floor)
	err := c.cfg.KV.Update(false, func(put func(key, value []byte), del func(key []byte)) {
		for _, e := range expired {
			del(deadKey(e.ID))
		}
		put(floorKey(p.id), binary.BigEndian.AppendUint64(nil, uint64(floor)))
		put(appliedKey(p.id), binary.BigEndian.AppendUint64(nil, uint64(applied)))
	})
	if err != nil {
		return fmt.Errorf("forget deleted topics: %w", err)
	}
	p.floor, p.applied = floor, applied
	for _, e := range expired {
		p.hash ^= e.hash()
	}
	for _, id := range ids {
		c.dead.Delete(id)
	}
	c.tombstones.Add(-int64(len(expired)))
	return nil
}

// adoptFloor is forget for a broker that has fetched all entries of a peer with that floor.
func (c *Catalogue) adoptFloor(ctx context.Context, p *partition, floor topology.Offset) error {
	if err := p.lock(ctx); err != nil {
		return err
	}
	defer p.unlock()
	return c.forget(p, floor)
}
