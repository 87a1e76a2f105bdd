package data

import (
	"maps"
	"slices"
	"sync"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/checkpoint"
)

// logTable finds logs by id and topic.
type logTable struct {
	env *env // for new logs

	logsMu  sync.RWMutex
	byID    map[topology.LogID]*log
	byTopic map[uuid.UUID][]*log   // the same logs
	dropped map[uuid.UUID]struct{} // topics that accept no more appends in this run (T3)
}

func (t *logTable) count() int {
	t.logsMu.RLock()
	defer t.logsMu.RUnlock()
	return len(t.byID)
}

// restore adds a log from its checkpoint. Only recovery calls it, so it takes no lock.
func (t *logTable) restore(id topology.LogID, n checkpoint.Log) {
	t.env.events.totalBytes.Add(n.Bytes)
	l := &log{
		env: t.env,
		id:  id, start: n.Start, end: n.End, flushed: n.End, gaps: n.Gaps, spans: n.Spans, oldest: n.Oldest, newest: n.Newest,
		bytes: n.Bytes, segCount: n.Segments, last: n.Last, roll: n.Roll, lsn: n.LSN, truncating: n.Truncating,
	}
	l.hw.raise(n.HighWatermark)
	t.add(l)
}

func (t *logTable) lookup(id topology.LogID) *log {
	t.logsMu.RLock()
	defer t.logsMu.RUnlock()
	return t.byID[id]
}

// getOrCreate returns nil only if the topic was dropped.
func (t *logTable) getOrCreate(id topology.LogID) *log {
	if l := t.lookup(id); l != nil {
		return l
	}
	t.logsMu.Lock()
	defer t.logsMu.Unlock()
	if _, gone := t.dropped[id.Topic]; gone {
		return nil
	}
	if l := t.byID[id]; l != nil {
		return l
	}
	l := &log{env: t.env, id: id, oldest: noTime, newest: noTime, loaded: true}
	t.add(l)
	return l
}

// add registers a log. The caller holds logsMu, or is recovery.
func (t *logTable) add(l *log) {
	t.byID[l.id] = l
	t.byTopic[l.id.Topic] = append(t.byTopic[l.id.Topic], l)
}

// removeTopic marks a topic as dropped, and removes and returns its logs.
func (t *logTable) removeTopic(topic uuid.UUID) []*log {
	t.logsMu.Lock()
	defer t.logsMu.Unlock()
	t.dropped[topic] = struct{}{}
	logs := t.byTopic[topic]
	delete(t.byTopic, topic)
	for _, l := range logs {
		delete(t.byID, l.id)
	}
	return logs
}

func (t *logTable) ofTopic(topic uuid.UUID) []*log {
	t.logsMu.RLock()
	defer t.logsMu.RUnlock()
	return slices.Clone(t.byTopic[topic])
}

// all returns a snapshot of all logs, sorted so that simulations are deterministic.
func (t *logTable) all() []*log {
	t.logsMu.RLock()
	defer t.logsMu.RUnlock()
	return slices.SortedFunc(maps.Values(t.byID), (*log).compare)
}

func (l *log) compare(other *log) int { return topology.CompareLogs(l.id, other.id) }

// topics returns a snapshot by topic, so that callers need not hold logsMu while they wait for a log.
func (t *logTable) topics() map[uuid.UUID][]*log {
	t.logsMu.RLock()
	defer t.logsMu.RUnlock()
	return maps.Clone(t.byTopic)
}

func idsOf(logs []*log) (ids []topology.LogID) {
	for _, l := range logs {
		ids = append(ids, l.id)
	}
	return ids
}
