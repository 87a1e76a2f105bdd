package replication

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// lostAfter is how often all sources must lack a piece before it counts as lost (P4).
const lostAfter = 3

// losses tracks the records that no broker has.
type losses struct {
	mu     sync.Mutex
	misses map[lostKey]int                       // attempts in which all sources lacked a piece
	lost   map[topology.LogID][]data.OffsetRange // sorted, disjoint and never changed in place
}

type lostKey struct {
	log   topology.LogID
	piece data.OffsetRange
}

func (s *losses) of(log topology.LogID) []data.OffsetRange {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lost[log]
}

func (s *losses) forgetMisses(log topology.LogID, piece data.OffsetRange) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.misses, func(k lostKey, _ int) bool { return k.log == log && k.piece.From < piece.To && piece.From < k.piece.To })
}

// recordMiss counts an attempt in which all sources lacked a piece. It reports whether the piece is
// now lost, and calls report if so.
func (s *losses) recordMiss(log topology.LogID, piece data.OffsetRange, report func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := lostKey{log, piece}
	if s.misses[k]++; s.misses[k] < lostAfter {
		return false
	}
	delete(s.misses, k)
	list := append(slices.Clone(s.lost[log]), piece)
	slices.SortFunc(list, func(a, b data.OffsetRange) int { return cmp.Compare(a.From, b.From) })
	s.lost[log] = list
	report()
	return true
}

func (s *losses) forgetTopics(topics []uuid.UUID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.misses, func(k lostKey, _ int) bool { return slices.Contains(topics, k.log.Topic) })
	maps.DeleteFunc(s.lost, func(log topology.LogID, _ []data.OffsetRange) bool { return slices.Contains(topics, log.Topic) })
}

// Lost reports whether the record at an offset is lost, and where that run of lost records ends (P4).
func (r *Runner) Lost(log topology.LogID, at topology.Offset) (to topology.Offset, lost bool) {
	for _, l := range r.repair.losses.of(log) {
		if l.From <= at && at < l.To {
			at, to, lost = l.To, l.To, true // the next one may follow it
		}
	}
	return to, lost
}
