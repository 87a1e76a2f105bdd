package offsets

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/google/uuid"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Store holds the committed offsets of all groups and topics. Partitions are loaded on demand. It
// is safe for concurrent use.
type Store struct {
	cfg Config
	log zerolog.Logger

	mu      sync.Mutex
	byTopic map[uuid.UUID]*Topic // under mu
	dirty   map[*Log]struct{}    // under mu: has changes that are not written
	unsaved map[*Log]struct{}    // under mu: its cache is out of date
	grown   map[*Log]struct{}    // under mu: is due for a snapshot
	kick    chan struct{}        // one element when dirty is not empty

	appending map[*Log]context.CancelFunc // under mu: ends the wait for the append in flight

	retrying  map[*Log]struct{} // under mu: may have retries
	retryKick chan struct{}     // see RetriesChanged

	holding map[GroupLog]struct{} // under mu: may have a hold

	saveMu sync.Mutex // held while the cache is saved or deleted

	index        groupIndex
	lastFullLoad atomic.Pointer[fullLoad] // nil before the first
	growths      atomic.Uint64            // counts the calls of PartitionsAdded
}

// Topic holds the offsets logs of one topic. It has no partition count, which can grow: ask the catalog.
type Topic struct {
	ID     uuid.UUID
	name   string // for messages
	layout topology.Layout
	index  *groupIndex // the Store's

	loading sync.Mutex // held while a partition is loaded
	mu      sync.RWMutex
	logs    map[topology.Partition]*Log // under mu
	// loadedIn holds the generation in which each partition was loaded, under mu. A partition whose
	// offsets log is empty has no entry in logs.
	loadedIn map[topology.Partition]topology.Version
}

// ErrStale means that the partition's leadership changed after its offsets were loaded.
var ErrStale = fmt.Errorf("partition leadership changed: %w", topology.ErrUnavailable)

// ErrCatchingUp means that this broker leads a partition but lacks part of its offsets log.
var ErrCatchingUp = fmt.Errorf("the partition's committed offsets are still being replicated to this broker: %w", topology.ErrUnavailable)

// New returns a Store with nothing loaded.
func New(cfg Config) *Store {
	return &Store{
		cfg:       cfg,
		log:       cfg.Logger,
		byTopic:   map[uuid.UUID]*Topic{},
		dirty:     map[*Log]struct{}{},
		unsaved:   map[*Log]struct{}{},
		appending: map[*Log]context.CancelFunc{},
		grown:     map[*Log]struct{}{},
		kick:      make(chan struct{}, 1),
		retrying:  map[*Log]struct{}{},
		holding:   map[GroupLog]struct{}{},
		retryKick: make(chan struct{}, 1),
		index:     groupIndex{logs: map[string]map[*Log]struct{}{}},
	}
}

// Topic returns the state for t without loading anything. It is not retained if t was deleted.
func (s *Store) Topic(t topology.Topic) *Topic {
	s.mu.Lock()
	defer s.mu.Unlock()
	tp := s.byTopic[t.ID]
	if tp == nil {
		tp = &Topic{
			ID: t.ID, name: t.Name, layout: t.Layout(), index: &s.index,
			loadedIn: map[topology.Partition]topology.Version{}, logs: map[topology.Partition]*Log{},
		}
		// Do not re-add a topic after ForgetTopic. A deletion after this check removes the entry.
		if _, ok := s.cfg.Topics.ByID(t.ID); ok {
			s.byTopic[t.ID] = tp
		}
	}
	return tp
}

// Get returns the offset of group on p, including pending changes. The partition must be loaded.
func (s *Store) Get(tp *Topic, p topology.Partition, group string) (Entry, bool) {
	l := tp.Lookup(p)
	if l == nil {
		return Entry{}, false
	}
	return l.Get(group)
}

// loaded returns the offsets log of a partition, or nil if it is empty or not loaded.
func (s *Store) loaded(of topology.LogID) *Log {
	s.mu.Lock()
	tp := s.byTopic[of.Topic]
	s.mu.Unlock()
	if tp == nil {
		return nil
	}
	return tp.Lookup(of.Partition)
}

// Lookup returns the log of p, or nil if it is empty or not loaded.
func (tp *Topic) Lookup(p topology.Partition) *Log {
	tp.mu.RLock()
	defer tp.mu.RUnlock()
	return tp.logs[p]
}

// Partition returns the log of p, creating it if necessary.
func (tp *Topic) Partition(p topology.Partition) *Log {
	tp.mu.Lock()
	defer tp.mu.Unlock()
	l := tp.logs[p]
	if l == nil {
		l = newLog(tp, p, tp.loadedIn[p])
		tp.logs[p] = l
	}
	return l
}

// Loaded returns the logs that are in memory.
func (tp *Topic) Loaded() []*Log {
	tp.mu.RLock()
	defer tp.mu.RUnlock()
	return slices.Collect(maps.Values(tp.logs))
}

// invalidate makes the next Load read the partition of l again.
func (s *Store) invalidate(l *Log) {
	s.mu.Lock()
	tp := s.byTopic[l.Source.Topic]
	s.mu.Unlock()
	if tp == nil {
		return
	}
	tp.mu.Lock()
	defer tp.mu.Unlock()
	if tp.loadedIn[l.Source.Partition] == l.version {
		delete(tp.loadedIn, l.Source.Partition)
	}
}

// drop discards l and its pending changes. Later writes fail with why.
func (s *Store) drop(l *Log, why error) {
	l.retire(why)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.dirty, l)
	delete(s.unsaved, l)
	delete(s.grown, l)
	delete(s.retrying, l)
}

// ForgetTopic drops a deleted topic's offsets from memory and the cache. It waits for writes in
// flight.
func (s *Store) ForgetTopic(topic uuid.UUID) error {
	s.mu.Lock()
	tp := s.byTopic[topic]
	delete(s.byTopic, topic)
	s.mu.Unlock()
	if tp != nil {
		for _, l := range tp.Loaded() {
			s.drop(l, topology.ErrUnknownTopic)
			l.unlistAll()
		}
	}
	s.saveMu.Lock()
	defer s.saveMu.Unlock()
	return errors.Join(s.DeletePrefix(topicPrefix(CachePrefix, topic)), s.DeletePrefix(topicPrefix(AuxPrefix, topic)))
}

// IsPermanent reports whether err means that the topic or the generation ended, so retries fail.
func IsPermanent(err error) bool {
	return errors.Is(err, ErrStale) || errors.Is(err, topology.ErrUnknownTopic) || errors.Is(err, topology.ErrNotLeader)
}

// IsLed reports whether this broker still leads the generation in which l was loaded.
func (s *Store) IsLed(l *Log) bool {
	v, err := s.cfg.Leadership.Lead(l.start)
	return err == nil && v == l.version
}

func (s *Store) leads(layout topology.Layout, p topology.Partition) bool {
	_, err := s.cfg.Leadership.Lead(layout.Token(p))
	return err == nil
}

// Backlog returns the number of partitions waiting for FlushDirty plus those waiting for SaveCache.
func (s *Store) Backlog() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.dirty) + len(s.unsaved)
}

// LoadedTopics returns the topics that are in memory.
func (s *Store) LoadedTopics() []*Topic {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.byTopic))
}

// IsLoaded reports whether p was loaded in the given generation.
func (tp *Topic) IsLoaded(p topology.Partition, v topology.Version) bool {
	tp.mu.RLock()
	defer tp.mu.RUnlock()
	return tp.loadedIn[p] == v
}
