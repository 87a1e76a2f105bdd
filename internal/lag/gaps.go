package lag

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// In Kafka, end offset minus committed offset overstates lag: transaction markers, aborted records
// and compacted records occupy offsets but are never delivered. A consumer that has read everything
// would stay behind for ever. The source therefore scans the ranges that [State.Unscanned] lists
// and reports a [Gap] for each, which is subtracted from the lag. Offsets that were not scanned
// count as records, so the lag is never understated.

const (
	// markerLag is the largest lag that is scanned even while the partition is busy and healthy.
	markerLag = 4
	// rescanInterval is how soon a backlog is scanned again, since compaction may have shrunk it.
	rescanInterval = 10 * time.Minute
)

// Span is the offset range [Offset, End) of a partition.
type Span struct {
	Place
	End int64
}

// Gap is the result of scanning a prefix of a Span.
type Gap struct {
	Span
	Empty   int64 // scanned offsets without a deliverable record
	Records int64 // scanned offsets with one
}

func (Gap) observation() {}

// scan is a Gap with the time of its arrival. Groups at the same offset share it.
type scan struct {
	Gap
	at time.Time
}

// nextOffset returns the first offset that the group can still read. p must have a commit.
func (p *partition) nextOffset(e *ends) int64 {
	return max(p.last().Offset, e.start)
}

// currentScan returns the last scan, or nil if the group has moved or the log was truncated since.
func (p *partition) currentScan(e *ends) *scan {
	if end, _ := e.newest(); p.scan == nil || p.scan.Offset != p.nextOffset(e) || p.scan.End > end {
		return nil
	}
	return p.scan
}

// emptyOffsets returns how many offsets of the group's backlog are known to hold no record.
func (p *partition) emptyOffsets(e *ends) int64 {
	if last := p.currentScan(e); last != nil {
		return last.Empty
	}
	return 0
}

// Unscanned implements [Sink].
func (s *State) Unscanned() []Span {
	if s.cfg.Limits.Strict {
		return nil
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	now := s.cfg.Now()
	lastScan := map[Span]time.Time{}
	for name, t := range s.topics {
		for i := range t.parts {
			e := &t.parts[i]
			end, known := e.newest()
			for _, p := range e.readers {
				if known && len(p.commits) > 0 && s.needsScan(p, e, now) {
					lastScan[Span{Place{name, int32(i), p.nextOffset(e)}, end}] = cmp.Or(p.scan, &scan{}).at
				}
			}
		}
	}
	// Tiny spans are cheap and the likeliest to be empty. The others take turns.
	rank := func(s Span) int64 { return min(s.End-s.Offset, markerLag+1) }
	return slices.SortedFunc(maps.Keys(lastScan), func(a, b Span) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), lastScan[a].Compare(lastScan[b]))
	})
}

func (s *State) needsScan(p *partition, e *ends, now time.Time) bool {
	end, _ := e.newest()
	lag := end - p.nextOffset(e) - p.emptyOffsets(e)
	if lag <= s.cfg.Limits.AllowedLag {
		return false
	}
	if last := p.currentScan(e); last != nil {
		return last.Records <= s.cfg.Limits.AllowedLag && last.End < end || now.Sub(last.at) >= rescanInterval
	}
	idle := len(e.list) > 1 && e.list[len(e.list)-2].end == end
	mayBeStuck := now.Sub(time.UnixMilli(p.waitingSince())) > s.cfg.Limits.StopAfterLeast
	status, _ := s.judgeWindow(p, lag, false)
	return idle || lag <= markerLag || mayBeStuck || status != OK
}

func (s *State) takeGap(gap Gap, now time.Time) {
	t := s.topics[gap.Topic]
	if t == nil || int(gap.Partition) >= len(t.parts) {
		return
	}
	e, result := &t.parts[gap.Partition], &scan{gap, now}
	for _, p := range e.readers {
		if len(e.list) > 0 && len(p.commits) > 0 && p.nextOffset(e) == gap.Offset {
			p.scan = result
			s.compare(p, e, now.UnixMilli())
		}
	}
}
