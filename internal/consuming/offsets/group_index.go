package offsets

import (
	"context"
	"slices"
	"sync"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Offsets are stored by partition, so finding those of one group would take a visit to every topic.
// The group index names the logs to visit instead. It holds no offsets.
//
//  1. A log in memory lists a group from its first offset until its deletion is committed.
//  2. A log gains a group only through this Store, or before a generation of this broker begins. The
//     index is therefore complete once all logs have been loaded in the current generations.
//  3. Logs of topics and partitions that the catalog lacks cannot be loaded. The index is incomplete
//     again when it learns them.
//
// While completeness cannot be established, as during an election, every topic is visited.

// groupIndex maps each group to the logs in memory that have an offset of it. Its lock is taken last.
type groupIndex struct {
	mu   sync.Mutex
	logs map[string]map[*Log]struct{}
}

func (x *groupIndex) add(group string, l *Log) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.logs[group] == nil {
		x.logs[group] = map[*Log]struct{}{}
	}
	x.logs[group][l] = struct{}{}
}

func (x *groupIndex) remove(group string, l *Log) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.logs[group], l)
	if len(x.logs[group]) == 0 {
		delete(x.logs, group)
	}
}

func (x *groupIndex) topicsOf(group string) map[uuid.UUID]struct{} {
	x.mu.Lock()
	defer x.mu.Unlock()
	topics := map[uuid.UUID]struct{}{}
	for l := range x.logs[group] {
		topics[l.Source.Topic] = struct{}{}
	}
	return topics
}

// list adds a group to the index. The caller holds mu, or l is not yet shared.
func (l *Log) list(group string) {
	if !l.listed[group] {
		l.listed[group] = true
		l.index.add(group, l)
	}
}

// unlistIfDeleted removes a group from the index, unless it has a newer offset. The caller holds mu,
// or l is not yet shared.
func (l *Log) unlistIfDeleted(group string) {
	_, hasOffset := l.getLocked(group)
	if !hasOffset {
		delete(l.listed, group)
		l.index.remove(group, l)
	}
}

// unlistAll removes a log that is no longer used from the index.
func (l *Log) unlistAll() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for group := range l.listed {
		l.index.remove(group, l)
	}
	clear(l.listed)
}

// generation is a range that this broker serves, with its version.
type generation struct {
	token.Range
	version topology.Version
}

// fullLoad records that every offsets log of some generations was loaded. It is immutable.
type fullLoad struct {
	generations []generation
	growths     uint64      // Store.growths before the load
	unowned     []uuid.UUID // internal topics that belonged to no topic of the catalog
}

// PartitionsAdded reports that some topic has grown. It does not block.
func (s *Store) PartitionsAdded() { s.growths.Add(1) }

// TopicsOf returns the topics on whose partitions at this broker a group may have offsets. It returns
// false if that can be any topic, or if group is empty.
func (s *Store) TopicsOf(ctx context.Context, group string) (map[uuid.UUID]topology.Topic, bool) {
	if group == "" || !s.completeIndex(ctx) {
		return nil, false
	}
	topics := map[uuid.UUID]topology.Topic{}
	for id := range s.index.topicsOf(group) {
		if t, ok := s.cfg.Topics.Owner(id); ok {
			topics[id] = t
		}
	}
	return topics, true
}

// completeIndex loads the logs that the index may lack, and reports whether it is complete.
func (s *Store) completeIndex(ctx context.Context) bool {
	generations, allServed := s.ledGenerations(ctx)
	if !allServed {
		return false
	}
	growths := s.growths.Load()
	last := s.lastFullLoad.Load()
	isSameLayout := last != nil && last.growths == growths && slices.Equal(last.generations, generations)
	if isSameLayout && !slices.ContainsFunc(last.unowned, s.hasOwner) {
		return true
	}

	unowned := slices.DeleteFunc(s.cfg.Logs.InternalTopics(), s.hasOwner)
	for _, t := range s.topicsInUse() {
		for _, p := range s.partitionsInUse(t) {
			at := t.PartitionToken(p)
			if !slices.ContainsFunc(generations, func(g generation) bool { return g.Contains(at) }) {
				continue
			}
			_, err := s.Load(s.Topic(t), p)
			if err != nil || ctx.Err() != nil {
				return false
			}
		}
	}
	s.lastFullLoad.Store(&fullLoad{generations, growths, unowned})
	return true
}

func (s *Store) hasOwner(internalTopic uuid.UUID) bool {
	_, ok := s.cfg.Topics.Owner(internalTopic)
	return ok
}

// ledGenerations returns the generations that this broker leads. It returns false if it cannot serve
// one of them, or if a range has no leader and so may be its own.
func (s *Store) ledGenerations(ctx context.Context) (led []generation, allServed bool) {
	for _, leader := range s.cfg.Ring.Leaders() {
		switch leader.Broker {
		case call.NoLeader:
			return nil, false
		case s.cfg.Self:
			version, err := s.cfg.Ring.Serving(ctx, leader.Range, call.InternalLogs)
			if err != nil {
				return nil, false
			}
			led = append(led, generation{leader.Range, version})
		}
	}
	return led, true
}
