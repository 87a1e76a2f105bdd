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

// Losses tracks the records that no broker has. It is safe for concurrent use.
type Losses struct {
	mu     sync.Mutex
	misses map[lostKey]int                       // attempts in which all sources lacked a piece
	lost   map[topology.LogID][]data.OffsetRange // sorted, disjoint and never changed in place
}

type lostKey struct {
	log   topology.LogID
	piece data.OffsetRange
}

// NewLosses returns a Losses in which nothing is lost.
func NewLosses() *Losses {
	return &Losses{misses: map[lostKey]int{}, lost: map[topology.LogID][]data.OffsetRange{}}
}

// Repairable lists the gaps in a part of a stored log, except lost records.
func (s *Losses) Repairable(store Storage, log topology.LogID, part data.OffsetRange) []data.OffsetRange {
	gaps := within(store.Gaps(log, part.To), part)
	if len(gaps) == 0 {
		return nil
	}
	for _, lost := range s.of(log) {
		gaps = without(gaps, lost)
	}
	return gaps
}

func (s *Losses) of(log topology.LogID) []data.OffsetRange {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lost[log]
}

// retained counts the lost offsets that are still gaps in stored logs. Retention ends a loss.
func (s *Losses) retained(store Storage) (offsets int64) {
	s.mu.Lock()
	byLog := maps.Clone(s.lost)
	s.mu.Unlock()
	for log, pieces := range byLog {
		if store.Info(log).End == 0 {
			continue // this broker has given up its copy
		}
		for _, piece := range pieces {
			for _, gap := range within(store.Gaps(log, piece.To), piece) {
				offsets += int64(gap.To - gap.From)
			}
		}
	}
	return offsets
}

// ForgetMisses resets the count of a piece that has been repaired.
func (s *Losses) ForgetMisses(log topology.LogID, piece data.OffsetRange) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.misses, func(k lostKey, _ int) bool { return k.log == log && k.piece.From < piece.To && piece.From < k.piece.To })
}

// RecordMiss counts an attempt in which all sources lacked a piece. It calls report if the piece is
// now lost.
func (s *Losses) RecordMiss(log topology.LogID, piece data.OffsetRange, report func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := lostKey{log, piece}
	if s.misses[k]++; s.misses[k] < lostAfter {
		return
	}
	delete(s.misses, k)
	list := append(slices.Clone(s.lost[log]), piece)
	slices.SortFunc(list, func(a, b data.OffsetRange) int { return cmp.Compare(a.From, b.From) })
	s.lost[log] = list
	report()
}

func (s *Losses) forgetTopics(topics []uuid.UUID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.misses, func(k lostKey, _ int) bool { return slices.Contains(topics, k.log.Topic) })
	maps.DeleteFunc(s.lost, func(log topology.LogID, _ []data.OffsetRange) bool { return slices.Contains(topics, log.Topic) })
}

// Lost reports whether the record at an offset is lost, and where that run of lost records ends (P4).
func (r *Runner) Lost(log topology.LogID, at topology.Offset) (to topology.Offset, lost bool) {
	return r.repair.losses.Lost(log, at)
}

// Lost is Runner.Lost.
func (s *Losses) Lost(log topology.LogID, at topology.Offset) (to topology.Offset, lost bool) {
	for _, l := range s.of(log) {
		if l.From <= at && at < l.To {
			at, to, lost = l.To, l.To, true // the next one may follow it
		}
	}
	return to, lost
}
