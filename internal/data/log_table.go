package data

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/data/checkpoint"
	"github.com/skeinmq/skein/internal/topology"
)

// logTable finds logs by id and topic.
type logTable struct {
	env    *env       // for new logs
	events *logEvents // likewise

	logsMu  sync.RWMutex
	byID    map[topology.LogID]*log
	byTopic map[uuid.UUID][]*log   // the same logs
	dropped map[uuid.UUID]struct{} // topics that accept no more appends in this run (T3)
}

func newLogTable(env *env, events *logEvents) *logTable {
	return &logTable{env: env, events: events, byID: map[topology.LogID]*log{}, byTopic: map[uuid.UUID][]*log{}, dropped: map[uuid.UUID]struct{}{}}
}

func (t *logTable) count() int {
	t.logsMu.RLock()
	defer t.logsMu.RUnlock()
	return len(t.byID)
}

// restore adds a log from its checkpoint. Only recovery calls it, so it takes no lock.
func (t *logTable) restore(id topology.LogID, n checkpoint.Log) {
	t.events.totalBytes.Add(n.Bytes)
	l := &log{
		env: t.env, events: t.events,
		id: id, start: n.Start, end: n.End, gaps: n.Gaps, spans: n.Spans, oldest: n.Oldest, newest: n.Newest,
		bytes: n.Bytes, segCount: n.Segments, last: n.Last, roll: n.Roll, lsn: n.LSN, truncating: n.Truncating,
	}
	l.hw.raise(n.HighWatermark)
	t.add(l)
}

// lookup finds a log, nil if it was never written.
func (t *logTable) lookup(id topology.LogID) *log {
	t.logsMu.RLock()
	defer t.logsMu.RUnlock()
	return t.byID[id]
}

// getOrCreate finds or makes a log. nil if its topic was dropped.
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
	l := &log{env: t.env, events: t.events, id: id, oldest: noTime, newest: noTime, loaded: true}
	t.add(l)
	return l
}

// add makes a log known. The caller holds logsMu, or is Open.
func (t *logTable) add(l *log) {
	t.byID[l.id] = l
	t.byTopic[l.id.Topic] = append(t.byTopic[l.id.Topic], l)
}

// removeTopic makes the logs of a dropped topic unknown, for the rest of this run.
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

// all is a snapshot of all logs, by topic and partition: so that a test replays from its seed.
func (t *logTable) all() []*log {
	t.logsMu.RLock()
	defer t.logsMu.RUnlock()
	list := make([]*log, 0, len(t.byID))
	for _, l := range t.byID {
		list = append(list, l)
	}
	slices.SortFunc(list, func(a, b *log) int { return compareLogs(a.id, b.id) })
	return list
}

// topics returns a snapshot of the logs by topic, so that callers can wait for a log without
// holding logsMu.
func (t *logTable) topics() map[uuid.UUID][]*log {
	t.logsMu.RLock()
	defer t.logsMu.RUnlock()
	return maps.Clone(t.byTopic)
}

// compareLogs orders logs by topic and partition.
func compareLogs(a, b topology.LogID) int {
	return cmp.Or(bytes.Compare(a.Topic[:], b.Topic[:]), cmp.Compare(a.Partition, b.Partition))
}
