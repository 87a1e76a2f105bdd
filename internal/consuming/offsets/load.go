package offsets

import (
	"context"
	"fmt"
	"slices"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Load loads the offsets of p for the current generation, if necessary, and returns its version.
//
// Errors: those of Leadership, or a read error wrapped in topology.ErrUnavailable. After an error
// the offsets are unknown, not absent.
func (s *Store) Load(tp *Topic, p topology.Partition) (topology.Version, error) {
	v, err := s.cfg.Leadership.Lead(tp.layout.Token(p))
	if err != nil {
		return 0, fmt.Errorf("committed offsets for %s/%d: %w", tp.name, p, err)
	}
	if tp.IsLoaded(p, v) {
		return v, nil
	}
	tp.loading.Lock()
	defer tp.loading.Unlock()
	if tp.IsLoaded(p, v) {
		return v, nil
	}
	old := tp.Lookup(p)
	if old != nil {
		s.drop(old, ErrStale) // from an earlier generation; unflushed commits are redelivered
	}
	l, err := s.loadLog(tp, p)
	if err != nil {
		return 0, fmt.Errorf("load committed offsets for %s/%d: %w: %w", tp.name, p, topology.ErrUnavailable, err)
	}
	tp.mu.Lock()
	if l != nil {
		tp.logs[p] = l
	} else {
		delete(tp.logs, p)
	}
	tp.loadedIn[p] = v
	tp.mu.Unlock()
	if old != nil {
		old.unlistAll() // only now, so that its groups can be found throughout
	}
	return v, nil
}

// loadLog builds the state of p from the cache and the tail of its offsets log, or returns nil if
// the log is empty. A cache whose applied offset is outside the log is discarded: the log starts at
// 0 or with a snapshot, so it suffices. Loading fails unless the log is complete up to the start of
// the current generation (F14.1).
func (s *Store) loadLog(tp *Topic, p topology.Partition) (*Log, error) {
	of := topology.LogID{Topic: tp.ID, Partition: p}
	begin, whole := s.cfg.Generations.Begin(of.Positions(), tp.layout.Token(p))
	if !whole {
		return nil, ErrCatchingUp
	}
	info := s.cfg.Logs.Info(of.Positions())
	if info.HighWatermark < begin {
		return nil, fmt.Errorf("the log ends at %d and the generation begins at %d: %w", info.HighWatermark, begin, ErrCatchingUp)
	}
	if info.HighWatermark == 0 {
		return nil, nil
	}
	v, err := s.cfg.Leadership.Lead(tp.layout.Token(p))
	if err != nil {
		return nil, err
	}
	l := newLog(tp, p, v)
	if err := s.readCache(l); err != nil {
		return nil, err
	}
	if l.saved < info.Start || l.saved > info.HighWatermark {
		for g := range l.entries { // so that the next save removes those that the log does not name
			l.apply(g, Change{Deleted: true})
		}
		for k := range l.aux {
			l.apply(k, Change{Deleted: true})
		}
		l.applied = info.Start
	}
	if err := s.replay(l, info.HighWatermark); err != nil {
		return nil, err
	}
	for group := range l.entries {
		l.list(group)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if l.applied != l.saved {
		s.unsaved[l] = struct{}{}
	}
	if len(l.retries) > 0 {
		s.watch(l)
	}
	s.watchHolds(l)
	return l, nil
}

// replay reads and applies the records in [l.applied, upto).
func (s *Store) replay(l *Log, upto topology.Offset) error {
	var (
		buf     []byte
		decoder recordbatch.Decoder
	)
	ctx, cancel := context.WithTimeout(context.Background(), s.cfg.AppendTimeout)
	defer cancel()
	for l.applied < upto {
		r, b, err := s.cfg.ReadLog(ctx, l.id, l.layout, l.applied, replayBytes, buf)
		buf = b
		if err != nil {
			return fmt.Errorf("read offsets log %s/%d at %d: %w", l.id.Topic, l.id.Partition, l.applied, err)
		}
		for _, d := range slices.Concat(r.Damaged, r.Missing) {
			s.log.Error().Stringer("topic", l.Source.Topic).Int32("partition", int32(l.Source.Partition)).
				Int64("from", int64(d.From)).Int64("to", int64(d.To)).
				Msg("committed offsets were lost; affected groups resume from an earlier offset")
		}
		for _, c := range r.Batches {
			records, err := decoder.Decode(c.Bytes)
			if err != nil {
				return fmt.Errorf("offsets log %s/%d at %d: %w", l.id.Topic, l.id.Partition, c.Header.BaseOffset, err)
			}
			l.mu.Lock()
			s.applyRecords(l, records, upto)
			l.mu.Unlock()
		}
		if r.Next <= l.applied && len(r.Batches) == 0 {
			return fmt.Errorf("offsets log %s/%d ends at %d, before %d", l.id.Topic, l.id.Partition, l.applied, upto)
		}
		l.mu.Lock()
		l.applied = min(max(l.applied, r.Next), upto)
		l.mu.Unlock()
	}
	return nil
}

// replayBytes is the read size during replay.
const replayBytes = 256 << 10

// applyRecords applies those records that lie in [l.applied, upto). The caller holds l.mu.
func (s *Store) applyRecords(l *Log, records []recordbatch.Record, upto topology.Offset) {
	for i := range records {
		r := &records[i]
		if r.Offset < l.applied || r.Offset >= upto {
			continue
		}
		l.applied = r.Offset + 1
		c, err := parseChange(string(r.Key), r.Value)
		if err != nil {
			// Written by a newer broker, or corrupt. Keep the group's previous state.
			s.log.Error().Err(err).Stringer("topic", l.Source.Topic).Int32("partition", int32(l.Source.Partition)).
				Str("group", string(r.Key)).Int64("offset", int64(r.Offset)).Msg("skipping unreadable offsets log entry")
			continue
		}
		l.apply(string(r.Key), c)
	}
}

// LoadTopic loads the partitions of a topic that this broker leads, and returns them in ascending order.
// It skips those that fail to load, unless this broker is the sole replica; a later poll initializes them.
func (s *Store) LoadTopic(tp *Topic) ([]topology.Partition, error) {
	var led []topology.Partition
	current, _ := s.cfg.Topics.ByID(tp.ID)
	for p := range topology.Partition(current.Partitions) {
		_, err := s.Load(tp, p)
		switch {
		case err == nil:
			led = append(led, p)
		case s.cfg.IsSoleReplica():
			return nil, err
		}
	}
	return led, nil
}

// LoadAll loads the partitions that this broker leads and that have committed offsets. It continues
// past a partition that fails to load, and returns that error.
func (s *Store) LoadAll(ctx context.Context) error { return s.LoadWithin(ctx, everywhere) }

func everywhere(token.Token) bool { return true }

// LoadWithin is LoadAll for the partitions within some ranges.
func (s *Store) LoadWithin(ctx context.Context, within func(token.Token) bool) error {
	return s.loadUnless(ctx, s.topicsInUse(), func(t topology.Topic, p topology.Partition) bool { return !within(t.PartitionToken(p)) })
}

// loadUnless is LoadAll for some topics, without the partitions for which skip holds.
func (s *Store) loadUnless(ctx context.Context, topics map[uuid.UUID]topology.Topic, skip func(topology.Topic, topology.Partition) bool) (failed error) {
	sole := s.cfg.IsSoleReplica()
	for _, t := range topics {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		for _, p := range s.partitionsInUse(t) {
			leftToPeer := !sole && !s.leads(t.Layout(), p)
			if leftToPeer || skip(t, p) {
				continue
			}
			if _, err := s.Load(s.Topic(t), p); err != nil {
				failed = err
			}
		}
	}
	return failed
}

// isFullyCached reports whether p is led here but not loaded, and Load would add nothing to its cache.
func (s *Store) isFullyCached(t topology.Topic, p topology.Partition) bool {
	log := t.Log(p)
	if s.loaded(log) != nil || !s.leads(t.Layout(), p) {
		return false
	}
	begin, whole := s.cfg.Generations.Begin(log.Positions(), t.PartitionToken(p))
	end := s.cfg.Logs.Info(log.Positions()).HighWatermark
	if !whole || end < begin { // after a crash, the high watermark is that of the last checkpoint
		return false
	}
	value, err := s.cfg.KV.Get(CacheKey(log, ""))
	if err != nil {
		return false // Load reports it
	}
	applied, current, ok := parseApplied(value)
	return ok && current && applied == end
}
