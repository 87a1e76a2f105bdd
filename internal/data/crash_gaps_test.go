package data_test

import (
	"fmt"
	"reflect"
	"slices"
	"sort"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// place gives a batch its offset as a leader would: most often the end of the log, sometimes one above it (P2). next are
// the ends within the group commit.
func (s *sim) place(a *data.Append, next map[topology.LogID]topology.Offset) {
	at, begun := next[a.Log]
	if !begun {
		at = s.store.Info(a.Log).End
		if s.rng.IntN(4) == 0 {
			at += topology.Offset(1 + s.rng.IntN(30))
		}
	}
	h, err := recordbatch.Check(a.Batch)
	if err != nil {
		s.fatalf("batch is broken: %v", err)
	}
	a.Placed, a.Base = begun || at != s.store.Info(a.Log).End || s.rng.IntN(2) == 0, at
	next[a.Log] = at + topology.Offset(h.Records)
}

// holes are the offsets from the start on, up to more behind the end, that no batch of the model has.
func (m *modelLog) holes(more topology.Offset) []data.OffsetRange {
	var list []data.OffsetRange
	at := m.start
	for _, c := range m.batches {
		if c.base > at {
			list = append(list, data.OffsetRange{From: at, To: c.base})
		}
		at = max(at, c.next)
	}
	if end := m.end + more; end > at {
		list = append(list, data.OffsetRange{From: at, To: end})
	}
	return list
}

// fill fills a part of a hole, or of what lies behind the end (P6).
func (s *sim) fill() {
	id := s.someLog()
	m := s.model(id)
	holes := m.holes(topology.Offset(s.rng.IntN(20)))
	if len(holes) == 0 || m.unsure || m.cut >= 0 || len(m.maybe) > 0 {
		return
	}
	hole := holes[s.rng.IntN(len(holes))]
	if hole.To > m.end && hole.From < m.end {
		hole.To = m.end
	}
	lo, hi := topology.Version(1), s.version
	for _, c := range m.batches {
		if c.next <= hole.From {
			lo = max(lo, c.version)
		} else {
			hi = min(hi, c.version)
		}
	}
	if last := s.store.Info(id).Version; hole.From >= m.end {
		lo, hi = max(lo, last), max(hi, last)
	}
	at := hole.From + topology.Offset(s.rng.Int64N(int64(hole.To-hole.From)))
	if s.rng.IntN(2) == 0 {
		at = hole.From
	}
	var encoded [][]byte
	var batches []modelBatch
	for v := lo; at < hole.To && len(encoded) < 5; {
		if hi > v {
			v += topology.Version(s.rng.IntN(int(hi-v) + 1))
		}
		s.serial++
		tag := fmt.Sprint("f", s.serial)
		b := s.newBatch(tag)
		h, err := recordbatch.Check(b)
		if err != nil {
			s.fatalf("batch is broken: %v", err)
		}
		if at+topology.Offset(h.Records) > hole.To {
			break
		}
		recordbatch.SetPosition(b, at, v)
		batches = append(batches, modelBatch{base: at, next: at + topology.Offset(h.Records), version: v, tag: tag, flushed: true, filled: true})
		encoded = append(encoded, b)
		at = batches[len(batches)-1].next
		if s.rng.IntN(6) == 0 {
			at += topology.Offset(s.rng.IntN(4))
		}
	}
	err := s.store.Fill(id, encoded)
	s.note("fill %s in [%d,%d) %+v: %v", id, hole.From, hole.To, batches, err)
	switch {
	case err == nil:
		m.add(batches)
	case s.fs.Crashed() || s.faults > 0 || s.bad != nil:
		// Those below the end may be there now or after a restart, those behind it as with an append.
		m.unsure = true
		m.maybe = append(m.maybe, batches...)
		if s.fs.Crashed() {
			return
		}
		for _, c := range batches {
			if res, _, err := s.store.ReadTo(id, c.base, c.next, 1, nil); err == nil && len(res.Batches) > 0 {
				m.add([]modelBatch{c})
				m.maybe = slices.DeleteFunc(m.maybe, func(k modelBatch) bool { return k.tag == c.tag })
			}
		}
	default:
		s.fatalf("%s: fill: %v", id, err)
	}
}

// add checkpoints batches that are there for sure.
func (m *modelLog) add(batches []modelBatch) {
	m.batches = append(slices.Clone(m.batches), batches...)
	sort.SliceStable(m.batches, func(i, j int) bool { return m.batches[i].base < m.batches[j].base })
	for _, c := range batches {
		m.end = max(m.end, c.next)
	}
}

func (s *sim) setWatermark() {
	id := s.someLog()
	m := s.model(id)
	hw := m.hw + topology.Offset(s.rng.IntN(15))
	if s.rng.IntN(4) > 0 {
		hw = min(hw, m.end)
	}
	s.store.SetHighWatermark(id, hw)
	s.note("high watermark %s %d", id, hw)
	m.hw = max(m.hw, hw)
	if got := s.store.HighWatermark(id); got != m.hw {
		s.fatalf("%s: high watermark %d, want %d", id, got, m.hw)
	}
}

// commitAll raises the high watermark of a log to end, as its only replica does.
func (s *sim) commitAll(id topology.LogID, end topology.Offset) {
	s.store.SetHighWatermark(id, end)
	s.logs[id].hw = max(s.logs[id].hw, end)
}

// verifyWatermark: it is never above what was known, nor below what was checkpointed.
func (s *sim) verifyWatermark(id topology.LogID, m *modelLog, info data.LogInfo) {
	known := s.store.HighWatermark(id)
	if low, high := max(m.hwNoted, info.Start), max(m.hw, info.Start); known < low || known > high {
		s.fatalf("%s of %+v: high watermark %d, want %d to %d", id, info, known, low, high)
	}
	if info.HighWatermark != min(known, info.End) {
		s.fatalf("%s of %+v: high watermark %d", id, info, known)
	}
	m.hw = known
}

// skipped reports whether all of [from, to) is missing.
func skipped(from, to topology.Offset, missing []data.OffsetRange) bool {
	for _, r := range missing {
		if r.From <= from && from < r.To {
			from = r.To
		}
	}
	return from >= to
}

// verifyGaps: what is not held is a gap, nothing else is, and the log is at the version of its last batch.
func (s *sim) verifyGaps(id topology.LogID, info data.LogInfo, kept []modelBatch, missing []data.OffsetRange) {
	var want []data.OffsetRange
	at := info.Start
	for _, c := range append(kept, modelBatch{base: info.End, next: info.End}) {
		if c.base > at {
			want = append(want, data.OffsetRange{From: at, To: c.base})
		}
		at = max(at, c.next)
	}
	var got []data.OffsetRange
	for _, r := range missing {
		if n := len(got); n > 0 && got[n-1].To == r.From {
			got[n-1].To = r.To
			continue
		}
		got = append(got, r)
	}
	if gaps := s.store.Gaps(id, 0); !reflect.DeepEqual(got, want) || fmt.Sprint(gaps) != fmt.Sprint(want) {
		s.fatalf("%s of %+v: missing %v, gaps %v, want %v", id, info, got, gaps, want)
	}
	if n := len(kept); n > 0 && kept[n-1].next > info.Start && info.Version != kept[n-1].version {
		s.fatalf("%s of %+v: the last chunk is of version %d", id, info, kept[n-1].version)
	}
}

// checkRead holds a read against the model.
func (s *sim) checkRead(id topology.LogID, from topology.Offset, res data.ReadResult) {
	at := from
	for _, r := range res.Missing {
		if r.From != at || len(res.Damaged) > 0 {
			s.fatalf("read %s at %d: %+v", id, from, res)
		}
		at = r.To
	}
	for i, c := range res.Batches {
		if i == 0 && c.Header.BaseOffset > at || c.Header.Next() <= at || i > 0 && c.Header.BaseOffset != at {
			s.fatalf("read %s at %d: %+v", id, from, res)
		}
		at = c.Header.Next()
	}
	if at != res.Next || at == from {
		s.fatalf("read %s at %d goes on at %d: %+v", id, from, at, res)
	}
}
