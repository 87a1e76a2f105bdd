package offsets

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// GroupOffset is one result of List.
type GroupOffset struct {
	Group     string
	Topic     *topology.Topic // shared by the results
	Partition topology.Partition
	Entry
	Retries int // records that await redelivery
	Letters topology.DeadLetterStatus
}

// List returns the offsets of a group, or of all groups if name is empty, on the partitions
// that this broker leads. It fails if one of them cannot be loaded.
func (s *Store) List(ctx context.Context, name string) (list []GroupOffset, _ error) {
	if err := s.Scan(ctx, name, everywhere, func(part []GroupOffset) { list = append(list, part...) }); err != nil {
		return nil, err
	}
	Sort(list)
	return list, nil
}

// Scan is a List of the partitions within some ranges, one at a time and unsorted. yield must
// not keep its argument, which is never empty.
func (s *Store) Scan(ctx context.Context, name string, within func(token.Token) bool, yield func([]GroupOffset)) error {
	topics, isIndexed := s.TopicsOf(ctx, name)
	if !isIndexed {
		topics = s.topicsInUse()
	}
	return s.ScanTopics(ctx, topics, name, within, yield)
}

// ScanTopics is Scan for some topics.
func (s *Store) ScanTopics(ctx context.Context, topics map[uuid.UUID]topology.Topic, name string, within func(token.Token) bool, yield func([]GroupOffset)) error {
	needsNoLoad := func(t topology.Topic, p topology.Partition) bool {
		return !within(t.PartitionToken(p)) || s.isFullyCached(t, p)
	}
	if err := s.loadUnless(ctx, topics, needsNoLoad); err != nil {
		return err
	}
	if err := s.SaveCache(); err != nil {
		return err
	}
	var list []GroupOffset
	for _, t := range topics {
		for _, p := range s.partitionsInUse(t) {
			if !within(t.PartitionToken(p)) || !s.leads(t.Layout(), p) {
				continue
			}
			var err error
			list = list[:0]
			if l := s.loaded(t.Log(p)); l != nil && s.IsLed(l) {
				// The cache lacks changes that are pending, being written, or written since it was saved.
				for g, e := range l.Entries(name) {
					list = append(list, GroupOffset{Group: g, Topic: &t, Partition: p, Entry: e, Retries: l.PendingRetries(g), Letters: l.stuckLetters(g)})
				}
			} else if list, err = s.appendCached(list, &t, p, name); err != nil {
				return fmt.Errorf("list committed offsets: %w", err)
			}
			if len(list) > 0 {
				yield(list)
			}
		}
	}
	return nil
}

// topicsInUse returns the topics that may have committed offsets, stored or pending, by id.
func (s *Store) topicsInUse() map[uuid.UUID]topology.Topic {
	used := map[uuid.UUID]topology.Topic{}
	ids := s.cfg.Logs.InternalTopics()
	for _, tp := range s.LoadedTopics() {
		ids = append(ids, tp.ID)
	}
	for _, id := range ids {
		if t, ok := s.cfg.Topics.Owner(id); ok {
			used[t.ID] = t
		}
	}
	return used
}

// partitionsInUse returns the partitions of t that may have committed offsets on this broker.
func (s *Store) partitionsInUse(t topology.Topic) (used []topology.Partition) {
	positions := topology.PositionsTopic(t.ID)
	for p := range topology.Partition(t.Partitions) {
		log := topology.LogID{Topic: positions, Partition: p}
		inherited, _ := s.cfg.Generations.Begin(log, t.PartitionToken(p)) // a new leader may lack the whole log
		written := inherited > 0 || s.cfg.Logs.Info(log).End > 0          // after a crash, the high watermark may be 0
		if written || s.loaded(t.Log(p)) != nil {
			used = append(used, p)
		}
	}
	return used
}

// appendCached appends the results of List for a partition that is not loaded.
func (s *Store) appendCached(list []GroupOffset, t *topology.Topic, p topology.Partition, name string) ([]GroupOffset, error) {
	retries := map[string]int{}
	err := s.cfg.KV.Scan(append(logPrefix(AuxPrefix, t.Log(p)), name...), func(key, value []byte) error {
		_, k, _ := parseCacheKey(key)
		if group, _, ok := parseRetryKey(k); ok {
			if r, err := decodeRetry(value); err == nil && !r.Done {
				retries[group]++
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	err = s.cfg.KV.Scan(append(logPrefix(CachePrefix, t.Log(p)), name...), func(key, value []byte) error {
		_, group, _ := parseCacheKey(key)
		if group == "" || name != "" && group != name {
			return nil
		}
		e, err := DecodeEntry(value)
		if err != nil {
			return fmt.Errorf("%w: key %x: %w", errCorruptCache, key, err)
		}
		list = append(list, GroupOffset{Group: group, Topic: t, Partition: p, Entry: e, Retries: retries[group]})
		return nil
	})
	return list, err
}

// Sort orders list by group, topic and partition.
func Sort(list []GroupOffset) {
	slices.SortFunc(list, func(a, b GroupOffset) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic.Name, b.Topic.Name), cmp.Compare(a.Partition, b.Partition))
	})
}
