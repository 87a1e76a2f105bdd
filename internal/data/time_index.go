package data

import (
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/timeindex"
)

// OpenTimeIndex loads the time index of a log, which must have only one user. The store does not
// maintain it, but deletes its file with the topic.
func (s *Store) OpenTimeIndex(id topology.LogID) *timeindex.Index {
	return timeindex.Open(s.fs, s.dir.TimeIndexPath(id))
}

// LargeLogs lists the logs that have at least the given bytes or segments, and those whose size is
// unknown because they have a gap. It does no I/O.
func (s *Store) LargeLogs(bytes int64, segments int) (ids []topology.LogID) {
	for _, logs := range s.logs.topics() {
		for _, l := range logs {
			l.mu.Lock()
			if l.bytes >= bytes || int(l.segCount) >= segments || len(l.gaps.List) > 0 {
				ids = append(ids, l.id)
			}
			l.mu.Unlock()
		}
	}
	return ids
}
