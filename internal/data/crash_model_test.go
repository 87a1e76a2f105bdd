package data_test

import (
	"fmt"
	"runtime/debug"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// modelBatch is a batch that the model knows of.
type modelBatch struct {
	base, next topology.Offset
	version    topology.Version
	tag        string
	flushed    bool // survives a power cut for sure
	filled     bool // came by Fill
}

// modelLog is what a log must hold. batches were acknowledged. maybe are those of the last group commit whose outcome is unknown.
type modelLog struct {
	start    topology.Offset
	starts   []topology.Offset // asked for, outcome unknown
	batches  []modelBatch
	maybe    []modelBatch
	cut      topology.Offset // asked for, outcome unknown; -1 none
	anyStart bool            // retention was interrupted
	end      topology.Offset
	flushEnd topology.Offset // everything below was flushed
	dropping bool

	hw, hwNoted topology.Offset // known in this run; after a crash at least
	unsure      bool            // a fill has failed: what it left is found out after the next restart
}

func (m *modelLog) truncate(to topology.Offset) {
	n := sort.Search(len(m.batches), func(i int) bool { return m.batches[i].base >= to })
	m.batches = m.batches[:n:n]
	m.end, m.cut, m.maybe = to, -1, nil
	m.flushEnd = min(m.flushEnd, to)
}

// uncertain cuts the log as it is in this run; after a crash the rest may be there again.
func (m *modelLog) uncertain(to topology.Offset) {
	n := sort.Search(len(m.batches), func(i int) bool { return m.batches[i].base >= to })
	rest := append([]modelBatch(nil), m.batches[n:]...)
	m.truncate(to)
	m.maybe = rest
}

// verify compares all logs with the model, and takes over what was open.
func (s *sim) verify() {
	for _, topic := range s.dead {
		if n := len(s.store.TopicInfo(topic)); n > 0 && !s.dropping(topic) {
			s.fatalf("dropped topic %s has %d logs", topic, n)
		}
	}
	ids := make([]topology.LogID, 0, len(s.logs))
	for id := range s.logs {
		ids = append(ids, id)
	}
	sort.Slice(ids, func(i, j int) bool { return ids[i].String() < ids[j].String() })
	for _, id := range ids {
		s.verifyLog(id, s.logs[id])
	}
}

func (s *sim) dropping(topic uuid.UUID) bool {
	for id, m := range s.logs {
		if id.Topic == topic && m.dropping {
			return true
		}
	}
	return false
}

func (s *sim) verifyLog(id topology.LogID, m *modelLog) {
	info := s.store.Info(id)
	if m.dropping && info == (data.LogInfo{}) {
		delete(s.logs, id)
		return
	}
	if info.Start != m.start {
		ok := m.anyStart && info.Start > m.start && info.Start <= m.end
		for _, start := range m.starts {
			ok = ok || start == info.Start && start > m.start
		}
		if !ok {
			s.fatalf("%s starts at %d, want %d or one of %v", id, info.Start, m.start, m.starts)
		}
	}
	values, damaged, missing := s.readLog(id)
	if len(damaged) > 0 {
		s.fatalf("%s: damaged %v", id, damaged)
	}
	if d := s.store.Damaged(id); len(d) > 0 {
		s.fatalf("%s: damaged %v", id, d)
	}
	if !s.follows && s.cfg.Flush == data.FlushAlways && len(missing) > 0 {
		s.fatalf("%s: missing %v", id, missing)
	}
	s.verifyWatermark(id, m, info)
	if !s.follows {
		s.commitAll(id, info.End)
		info.HighWatermark = info.End
	}
	s.verifyTimes(id, info)
	var kept []modelBatch
	var end topology.Offset
	all := append(append([]modelBatch(nil), m.batches...), m.maybe...)
	sort.SliceStable(all, func(i, j int) bool { return all[i].base < all[j].base })
	for _, c := range all {
		below := c.next <= info.Start && !slices.ContainsFunc(m.maybe, func(k modelBatch) bool { return k.tag == c.tag })
		if c.next <= info.End && c.base >= end && skipped(max(end, info.Start), c.base, missing) && (below || c.last(values)) {
			for o := max(c.base, info.Start); o < c.next; o++ {
				if want := fmt.Sprintf("%s.%d|", c.tag, o-c.base); !strings.HasPrefix(values[o], want) {
					s.fatalf("%s: offset %d is %.20q, want %s", id, o, values[o], want)
				}
				delete(values, o)
			}
			for o := c.base; o < info.Start; o++ {
				delete(values, o) // the first batch may begin before the start
			}
			kept = append(kept, c)
			end = c.next
		}
	}
	if len(values) > 0 {
		s.fatalf("%s of %+v: %d offsets nobody wrote: %.2000q", id, info, len(values), fmt.Sprint(values))
	}
	// What is not kept must not have been promised.
	for _, c := range m.batches {
		cut := m.cut >= 0 && c.base >= m.cut && (m.cut == end || m.cut == info.End)
		if c.next > info.Start && c.flushed && !cut && !slices.ContainsFunc(kept, func(k modelBatch) bool { return k.tag == c.tag }) {
			s.fatalf("%s of %+v: acknowledged chunk %s [%d,%d) is lost", id, info, c.tag, c.base, c.next)
		}
	}
	if end != info.End && info.End != info.Start && !skipped(max(end, info.Start), info.End, missing) {
		s.fatalf("%s of %+v: chunks end at %d", id, info, end)
	}
	s.verifyGaps(id, info, kept, missing)
	m.start, m.starts, m.batches, m.maybe, m.cut, m.dropping, m.end = info.Start, nil, kept, nil, -1, false, info.End
	m.anyStart, m.unsure = false, false
	if s.cfg.Flush == data.FlushInterval {
		m.flushEnd = info.End // recovery flushes
	}
	if s.isDead(id.Topic) {
		delete(s.logs, id) // a drop that failed: the topic is not used again
		s.dead = remove(s.dead, id.Topic)
	}
}

// verifyTimes checks that a log goes by append times, however often it was recovered: no batch was appended by a clock that
// is a day off (docs/internals/storage.md). A log whose start was interrupted may not know its times yet.
func (s *sim) verifyTimes(id topology.LogID, info data.LogInfo) {
	for _, at := range []time.Time{info.Oldest, info.Newest} {
		if !at.IsZero() && (at.Before(simBegan) || at.After(s.now)) {
			s.fatalf("%s was appended from %v to %v, and it is %v", id, info.Oldest, info.Newest, s.now)
		}
	}
	if info.End == info.Start {
		return
	}
	for _, c := range []struct {
		at   time.Time
		want topology.Offset
	}{{simBegan, info.Start}, {s.now.Add(time.Millisecond), info.End}} {
		got, err := s.store.OffsetForTime(id, c.at)
		if err == nil && c.want == info.Start && got > info.Start {
			continue // the first batches are missing, or not on a majority
		}
		if err == nil && got != min(c.want, info.HighWatermark) {
			s.fatalf("%s of %+v: the offset of %v is %d, want %d", id, info, c.at, got, c.want)
		}
	}
}

// last reports whether the last record of c is there. Of batches that may be there several may have the same place.
func (c modelBatch) last(values map[topology.Offset]string) bool {
	return strings.HasPrefix(values[c.next-1], fmt.Sprintf("%s.%d|", c.tag, c.next-1-c.base))
}

func (s *sim) isDead(topic uuid.UUID) bool {
	for _, t := range s.dead {
		if t == topic {
			return true
		}
	}
	return false
}

func remove(list []uuid.UUID, id uuid.UUID) []uuid.UUID {
	var out []uuid.UUID
	for _, t := range list {
		if t != id {
			out = append(out, t)
		}
	}
	return out
}

func (s *sim) readLog(id topology.LogID) (values map[topology.Offset]string, damaged, missing []data.OffsetRange) {
	defer func() {
		if r := recover(); r != nil {
			s.fatalf("panic: %v\n%s", r, debug.Stack())
		}
	}()
	return readHeld(s.t, s.store, id)
}
