package data

import "github.com/skeinmq/skein/internal/core/topology"

// Retain lets a log exceed its limits for a while, so that it can remove whole segments. A disk that is
// low on space cannot wait for that.

// RetainNow moves the starts of some logs to the first batch within their limits, as far as
// Config.BeforeRetain allows. It frees only whole segments.
func (s *Store) RetainNow(ids []topology.LogID) {
	led := sortedWhere(s.lookupAll(ids), s.retention.mayMove)
	s.retention.advanceStarts(s.retention.judge(led, expiry.exactStart))
}

// ReclaimNow frees the space below the starts of some logs, however small a share of them it is.
func (s *Store) ReclaimNow(ids []topology.LogID) error {
	return s.retention.reclaim(s.lookupAll(ids), anyHole)
}

// lookupAll omits the logs that do not exist.
func (s *Store) lookupAll(ids []topology.LogID) (logs []*log) {
	for _, id := range ids {
		if l := s.logs.lookup(id); l != nil {
			logs = append(logs, l)
		}
	}
	return logs
}
