package offsets

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/topology"
)

// GroupOffset is one result of List.
type GroupOffset struct {
	Group     string
	Topic     topology.Topic
	Partition topology.Partition
	Entry
	Retries int // records that await redelivery
	Letters topology.DeadLetterStatus
}

// List returns the offsets of a group, or of all groups if name is empty, on the partitions
// that this broker leads. Unless strict is set, it skips partitions that are still being
// replicated.
func (s *Store) List(ctx context.Context, name string, strict bool) ([]GroupOffset, error) {
	if err := s.refreshCache(ctx, strict); err != nil {
		return nil, err
	}
	if err := s.SaveCache(); err != nil {
		return nil, err
	}
	var list []GroupOffset
	topics := map[uuid.UUID]topology.Topic{}
	err := s.cfg.KV.Scan([]byte(CachePrefix), func(key, value []byte) error {
		log, group, ok := parseCacheKey(key)
		if !ok || group == "" || name != "" && group != name {
			return nil
		}
		t, known := topics[log.Topic]
		if !known {
			t, _ = s.cfg.Topics.ByID(log.Topic)
			topics[log.Topic] = t
		}
		if int(log.Partition) >= t.Partitions {
			return nil // the topic was deleted
		}
		if !s.leads(t, log.Partition) {
			return nil // cached under an earlier leadership
		}
		p, err := DecodeEntry(value)
		if err != nil {
			return fmt.Errorf("%w: key %x: %w", errCorruptCache, key, err)
		}
		list = append(list, GroupOffset{Group: group, Topic: t, Partition: log.Partition, Entry: p})
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list committed offsets: %w", err)
	}
	s.overlay(&list, name)
	return list, s.countRetries(list)
}

// countRetries fills in the pending retries and stuck dead letters of each entry.
func (s *Store) countRetries(list []GroupOffset) error {
	stored := map[string]int{} // by cache key of the group's offset
	err := s.cfg.KV.Scan([]byte(AuxPrefix), func(key, value []byte) error {
		log, k, ok := parseCacheKey(key)
		if !ok {
			return nil
		}
		if group, _, ok := parseRetryKey(k); ok {
			if r, err := decodeRetry(value); err == nil && !r.Done {
				stored[string(CacheKey(log, group))]++
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("list committed offsets: %w", err)
	}
	for i := range list {
		p := &list[i]
		if l := s.loaded(p.Topic.Log(p.Partition)); l != nil {
			p.Retries, p.Letters = l.PendingRetries(p.Group), l.stuckLetters(p.Group)
		} else {
			p.Retries = stored[string(CacheKey(p.Topic.Log(p.Partition), p.Group))]
		}
	}
	return nil
}

// overlay replaces the cached offsets of loaded logs with those in memory, and sorts the list. The
// cache lacks changes that are pending, being written, or written since it was saved.
func (s *Store) overlay(list *[]GroupOffset, name string) {
	var current []GroupOffset
	loaded := map[topology.LogID]bool{}
	for _, tp := range s.LoadedTopics() {
		t, ok := s.cfg.Topics.ByID(tp.Topic.ID)
		if !ok {
			continue
		}
		for _, l := range tp.Loaded() {
			if !s.IsLed(l) {
				continue
			}
			loaded[l.Source] = true
			for g, e := range l.Entries(name) {
				current = append(current, GroupOffset{Group: g, Topic: t, Partition: l.Source.Partition, Entry: e})
			}
		}
	}
	*list = slices.DeleteFunc(*list, func(p GroupOffset) bool { return loaded[p.Topic.Log(p.Partition)] })
	*list = append(*list, current...)
	Sort(*list)
}

// Sort orders list by group, topic and partition.
func Sort(list []GroupOffset) {
	slices.SortFunc(list, func(a, b GroupOffset) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic.Name, b.Topic.Name), cmp.Compare(a.Partition, b.Partition))
	})
}
