package topics

import (
	"context"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// snapshotter bounds the log and the tombstones (T6). When a partition of the log has twice as many
// records as it needs, its leader:
//
//  1. Asks every broker which tombstones it still needs. If one does not respond, or has a
//     different view, all tombstones are kept.
//  2. Appends the kept tombstones, the retired topics and then the others again, as ordinary records.
//     In that order they also update a view that has an earlier topic under the same name.
//  3. Moves the log start to the first of those records. That offset is the partition's floor.
//  4. Forgets the tombstones at or below the floor, which are the ones that it did not repeat.
//
// Other brokers forget them once they have fetched all entries of a broker with that floor. A crash
// between two steps leaves extra records or tombstones, which the next snapshot removes.
//
// No broker ever infers a deletion from a topic's absence. That would expire every tombstone, but a
// damaged snapshot would then delete data.
type snapshotter struct {
	cfg        *Config
	index      *index
	departures *departures
	dropper    *dropper
	view       *view
	writer     *writer

	releaseCall call.Call[releaseRequest, []uuid.UUID]
}

// snapshotAll snapshots the partitions that this broker leads, where that is due.
func (s *snapshotter) snapshotAll(ctx context.Context) {
	if !s.view.loaded.Load() {
		return
	}
	for _, p := range s.view.partitions {
		if err := s.snapshot(ctx, p); err != nil {
			s.cfg.Logger.Debug().Err(err).Int32("partition", int32(p.id)).Msg("topic metadata partition was not snapshotted")
		}
	}
}

func (s *snapshotter) snapshot(ctx context.Context, p *partition) error {
	if _, err := s.cfg.Leadership.Lead(p.token()); err != nil {
		return nil
	}
	var request releaseRequest
	var entries, records int
	err := s.asLeader(ctx, p, func() error {
		start := s.cfg.Log.Info(p.log()).Start
		if err := s.view.forget(p, start); err != nil { // an earlier leader may have moved the start
			return err
		}
		// The average number of topics stands in for this partition's, which is costly to count.
		if records = int(p.applied - start); records < max(s.cfg.SnapshotAfter, 2*int(s.index.count.Load())/len(s.view.partitions)) {
			return nil
		}
		request = releaseRequest{Partition: p.id, Hash: p.hash}
		for _, e := range s.index.entriesOf(p.id) {
			if entries++; e.State == topology.TopicDeleted && e.Next > 0 {
				request.IDs = append(request.IDs, e.ID)
			}
		}
		return nil
	})
	if err != nil || entries == 0 || records < 2*(entries-len(request.IDs)) {
		return err
	}
	expired, err := s.releasedByAll(ctx, request)
	if err != nil {
		s.cfg.Logger.Debug().Err(err).Int32("partition", int32(p.id)).Msg("keeping all tombstones of deleted topics")
	}
	if records < 2*(entries-len(expired)) {
		return nil
	}
	return s.asLeader(ctx, p, func() error { return s.writeSnapshot(ctx, p, expired) })
}

// asLeader calls fn while holding p, with a view that covers the whole log.
func (s *snapshotter) asLeader(ctx context.Context, p *partition, fn func() error) error {
	if err := p.lock(ctx); err != nil {
		return err
	}
	defer p.unlock()
	if err := s.view.prepare(ctx, p); err != nil {
		return err
	}
	return fn()
}

// writeSnapshot performs steps 2 to 4. The caller holds p.
func (s *snapshotter) writeSnapshot(ctx context.Context, p *partition, expired map[uuid.UUID]bool) error {
	if p.unsettled {
		return fmt.Errorf("%w: the snapshot could undo a change whose outcome is unknown", topology.ErrUnavailable)
	}
	var tombstones, retired, live []topology.Topic
	for _, e := range s.index.entriesOf(p.id) {
		switch {
		case e.State == topology.TopicActive && e.Import.IsRetired():
			retired = append(retired, e.Topic)
		case e.State == topology.TopicActive:
			live = append(live, e.Topic)
		case !expired[e.ID]:
			tombstones = append(tombstones, e.Topic)
		}
	}
	floor, next := p.applied, p.applied
	for batch := range slices.Chunk(slices.Concat(tombstones, retired, live), maxBatch) {
		if err := s.writer.write(ctx, p, batch); err != nil {
			return err
		}
		if err := s.view.prepare(ctx, p); err != nil {
			return err
		}
		if next += topology.Offset(len(batch)); p.applied != next {
			return fmt.Errorf("%w: another leader wrote during the snapshot", topology.ErrUnavailable)
		}
	}
	if err := s.cfg.Log.SetStart(p.log(), floor); err != nil {
		return err
	}
	return s.view.forget(p, floor)
}

// releaseRequest asks which of these tombstones a broker no longer needs. The response lists them.
type releaseRequest struct {
	Partition topology.Partition `json:"partition"`
	Hash      uint64             `json:"hash,string"` // of the leader's view, which the broker must share
	IDs       []uuid.UUID        `json:"ids"`
}

// maxReleaseIDs limits the size of one call.
const maxReleaseIDs = 4096

// releasedByAll returns the tombstones of r that no broker needs. All members must respond.
func (s *snapshotter) releasedByAll(ctx context.Context, r releaseRequest) (map[uuid.UUID]bool, error) {
	peers := s.cfg.Peers.Live()
	members := slices.DeleteFunc(slices.Clone(peers), func(o topology.Ordinal) bool { return int(o) >= s.cfg.Brokers() })
	if len(members) < s.cfg.Brokers()-1 {
		return nil, fmt.Errorf("%w: a broker is down", topology.ErrUnavailable)
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.DigestInterval)
	defer cancel()
	released := map[uuid.UUID]bool{}
	for ids := range slices.Chunk(r.IDs, maxReleaseIDs) {
		ids, err := s.release(ctx, releaseRequest{r.Partition, r.Hash, ids})
		for i := 0; i < len(peers) && err == nil && len(ids) > 0; i++ {
			if ids, err = s.releaseCall.At(ctx, peers[i], releaseRequest{r.Partition, r.Hash, ids}); err != nil {
				err = fmt.Errorf("broker %d: %w", peers[i], err)
			}
		}
		if err != nil {
			return nil, err
		}
		for _, id := range ids {
			released[id] = true
		}
	}
	return released, nil
}

func (s *snapshotter) handleRelease(ctx context.Context, r releaseRequest) ([]uuid.UUID, error) {
	if r.Partition < 0 || int(r.Partition) >= len(s.view.partitions) {
		return nil, fmt.Errorf("%w tombstone release for partition %d", topology.ErrInvalid, r.Partition)
	}
	if !s.view.loaded.Load() {
		return nil, errNotLoaded
	}
	return s.release(ctx, r)
}

// release returns the tombstones of r that this broker can do without, now and after a crash. It
// keeps one while late writes or data of the topic may exist, while other state names the topic,
// and if a former member may return with it.
func (s *snapshotter) release(ctx context.Context, r releaseRequest) ([]uuid.UUID, error) {
	if d, err := s.view.partitions[r.Partition].digest(ctx); err != nil {
		return nil, err
	} else if d.Hash != r.Hash {
		return nil, fmt.Errorf("%w: the views of the topics differ", topology.ErrUnavailable)
	}
	keepBefore, err := s.departures.observe()
	if err != nil {
		return nil, err
	}
	released := slices.DeleteFunc(slices.Clone(r.IDs), func(id uuid.UUID) bool {
		e := s.index.tombstone(id)
		return e == nil || e.Created.Before(keepBefore) || s.dropper.isDropping(id)
	})
	if len(released) == 0 {
		return nil, nil
	}
	inUse, err := s.cfg.Data.InUse(ctx)
	if err != nil {
		return nil, err
	}
	stored := s.dropper.storedIDs()
	released = slices.DeleteFunc(released, func(id uuid.UUID) bool {
		return slices.ContainsFunc(topology.WithCompanions(id), func(id uuid.UUID) bool { return inUse[id] || stored[id] })
	})
	return released, s.cfg.KV.Update(true, func(func(key, value []byte), func(key []byte)) {}) // syncs the view
}
