package data

import (
	"cmp"
	"container/heap"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"slices"

	"github.com/skeinmq/skein/internal/topology"
)

// sortEntry is a record's key hash and offset.
type sortEntry struct {
	key    [2]uint64
	offset topology.Offset
}

// lastEntry marks the end of sorted output.
var lastEntry = sortEntry{[2]uint64{math.MaxUint64, math.MaxUint64}, math.MaxInt64}

func (a sortEntry) compare(b sortEntry) int {
	if a.key == b.key {
		return cmp.Compare(a.offset, b.offset)
	}
	return slices.Compare(a.key[:], b.key[:])
}

const (
	defaultSortEntries = 128 << 10 // 3 MiB
	spilledEntrySize   = 28        // key:16 | offset:8 | CRC-32C:4; a flipped bit could delete a live record
)

var errSpill = errors.New("checksum mismatch in a compaction sort file")

// spillSorter is an external merge sort that holds about limit entries in memory. Call add for each
// entry, then sort, then peek and next.
type spillSorter struct {
	file    *tempFile
	limit   int
	pending []sortEntry
	runs    runHeap
	share   int // entries that each run may buffer during the merge
	buf     []byte
}

// sortedRun is the unread part of a run: some entries in memory, and the rest in the file.
type sortedRun struct {
	entries  []sortEntry
	next     int
	pos, end int64
}

func (s *Store) newSorter(l *log, name string) *spillSorter {
	return &spillSorter{file: s.newTempFile(l, name), limit: cmp.Or(s.cfg.sortEntries, defaultSortEntries)}
}

func (s *spillSorter) add(e sortEntry) error {
	if s.pending = append(s.pending, e); len(s.pending) < s.limit {
		return nil
	}
	slices.SortFunc(s.pending, sortEntry.compare)
	start := s.file.size
	for _, e := range s.pending {
		s.buf = binary.BigEndian.AppendUint64(s.buf[:0], e.key[0])
		s.buf = binary.BigEndian.AppendUint64(s.buf, e.key[1])
		s.buf = binary.BigEndian.AppendUint64(s.buf, uint64(e.offset))
		s.buf = binary.BigEndian.AppendUint32(s.buf, crc32.Checksum(s.buf, castagnoli))
		if _, err := s.file.Write(s.buf); err != nil {
			return err
		}
	}
	s.pending, s.runs = s.pending[:0], append(s.runs, &sortedRun{pos: start, end: s.file.size})
	return s.file.flush()
}

// sort starts the merge. The last run never leaves memory.
func (s *spillSorter) sort() error {
	s.share = max(1, s.limit/max(len(s.runs), 16))
	for _, r := range s.runs {
		if err := s.refill(r); err != nil {
			return err
		}
	}
	slices.SortFunc(s.pending, sortEntry.compare)
	s.runs = append(s.runs, &sortedRun{entries: append(s.pending, lastEntry)})
	heap.Init(&s.runs)
	return nil
}

// peek returns the lowest remaining entry, or lastEntry.
func (s *spillSorter) peek() sortEntry { return s.runs.head(0) }

// next drops the lowest entry, which must not be lastEntry.
func (s *spillSorter) next() error {
	r := s.runs[0]
	if r.next+1 < len(r.entries) {
		r.next++
	} else if r.pos == r.end {
		heap.Pop(&s.runs)
	} else if err := s.refill(r); err != nil {
		return err
	}
	heap.Fix(&s.runs, 0)
	return nil
}

func (s *spillSorter) refill(r *sortedRun) error {
	n := min(s.share*spilledEntrySize, int(r.end-r.pos))
	s.buf = slices.Grow(s.buf[:0], n)[:n]
	if got, err := s.file.file.ReadAt(s.buf, r.pos); got < n {
		return err
	}
	r.entries, r.next, r.pos = r.entries[:0], 0, r.pos+int64(n)
	for b := range slices.Chunk(s.buf, spilledEntrySize) {
		if crc32.Checksum(b[:24], castagnoli) != binary.BigEndian.Uint32(b[24:]) {
			return errSpill
		}
		key := [2]uint64{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}
		r.entries = append(r.entries, sortEntry{key, topology.Offset(binary.BigEndian.Uint64(b[16:]))})
	}
	return nil
}

// runHeap implements heap.Interface, ordering runs by their next entry.
type runHeap []*sortedRun

func (h runHeap) head(i int) sortEntry { return h[i].entries[h[i].next] }
func (h runHeap) Len() int             { return len(h) }
func (h runHeap) Less(i, j int) bool   { return h.head(i).compare(h.head(j)) < 0 }
func (h runHeap) Swap(i, j int)        { h[i], h[j] = h[j], h[i] }
func (h *runHeap) Push(r any)          { *h = append(*h, r.(*sortedRun)) }

func (h *runHeap) Pop() any {
	r := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return r
}
