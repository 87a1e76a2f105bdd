package logview

import (
	"maps"
	"sync"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/topology"
)

// A replica that is catching up can learn of an eviction before the logical start that preceded it.
// The topic's settings do not tell it which of the two has happened: tiering may have been turned off
// since, or turned on without its knowledge. Where there is an archive, it therefore reports no start
// above the one that a majority has shown to be a deletion (A3). reads.Starts asks that majority,
// through the methods in this file.

// mayBeTiered reports whether records of t may have been evicted. The topic's own setting counts
// even if this broker lacks archive-url.
func (e Evicted) mayBeTiered(t *topology.Topic) bool {
	return (e.src.HasArchive || t.Config.Tiered()) && t.ID != topology.TopicsTopic.ID
}

// AssumedStart returns the start of a log if this broker has missed no logical start. It is too high
// otherwise.
func (e Evicted) AssumedStart(log topology.LogID) topology.Offset {
	local := e.src.Consumed().Info(log).Start
	t, _ := e.src.Topics.ByID(log.Topic)
	if _, _, tiered := e.src.Topics.LocalRetention(&t); tiered || t.Config.Tiered() || e.StartsEnd(log) > 0 {
		return e.Start(log, local)
	}
	return local
}

// MayBeEvicted reports whether some offsets below start may be archived rather than deleted.
func (e Evicted) MayBeEvicted(log topology.LogID, start topology.Offset) bool {
	t, ok := e.src.Topics.ByID(log.Topic)
	return ok && e.mayBeTiered(&t) && start > max(e.src.deleted.below(log), e.StartsEnd(log)-1)
}

// StoredStartsEnd is like StartsEnd, but at least 1 once this broker has stored a logical start, even
// if it does not know that to be committed.
func (e Evicted) StoredStartsEnd(log topology.LogID) topology.Offset {
	return max(e.StartsEnd(log), min(1, e.src.Store.Info(log.Starts()).End))
}

// MarkDeleted records that a log had no logical start yet when its local start had reached start.
func (e Evicted) MarkDeleted(log topology.LogID, start topology.Offset) {
	d := &e.src.deleted
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.starts == nil {
		d.starts = map[topology.LogID]topology.Offset{}
	}
	d.starts[log] = max(d.starts[log], start)
}

// ForgetTopic drops what MarkDeleted has recorded for a deleted topic.
func (e Evicted) ForgetTopic(topic uuid.UUID) {
	d := &e.src.deleted
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.starts, func(log topology.LogID, _ topology.Offset) bool { return log.Topic == topic })
}

// deletedOffsets holds the results of MarkDeleted.
type deletedOffsets struct {
	mu     sync.RWMutex
	starts map[topology.LogID]topology.Offset
}

func (d *deletedOffsets) below(log topology.LogID) topology.Offset {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.starts[log]
}
