// Package spill provides compaction's temporary files, and a sort whose memory is bounded. The files
// are not part of a log, may use the disk reserve, and have checksums if they are read back.
package spill

import (
	"cmp"
	"container/heap"
	"encoding/binary"
	"errors"
	"math"
	"path/filepath"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/crc32c"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/diskspace"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// IOBytes is the size of the reads and writes of a compaction pass.
const IOBytes = 256 << 10

// TempFile is a buffered file in a log's directory, created at the first flush. Names are fixed, so
// the repetition of interrupted work reuses and removes what a crash left.
type TempFile struct {
	scratch Scratch
	Name    string
	file    vfs.File
	buf     []byte
	Size    int64 // including buf
}

// Scratch creates the temporary files of one log.
type Scratch struct {
	Dir     segment.Dir
	Log     topology.LogID
	Reserve *diskspace.Reserve // provides their disk space
	Written prometheus.Counter // counts their bytes
}

// NewTempFile returns an empty file.
func (s Scratch) NewTempFile(name string) *TempFile {
	return &TempFile{scratch: s, Name: s.Dir.TempPath(s.Log, name)}
}

// Write implements io.Writer.
func (t *TempFile) Write(b []byte) (int, error) {
	t.buf, t.Size = append(t.buf, b...), t.Size+int64(len(b))
	if len(t.buf) < IOBytes {
		return len(b), nil
	}
	return len(b), t.flush()
}

func (t *TempFile) flush() error {
	b := t.buf
	if t.buf = b[:0]; len(b) == 0 {
		return nil
	}
	err := t.scratch.Reserve.EnsureScratch(int64(len(b)))
	if err == nil && t.file == nil {
		t.file, err = t.scratch.Dir.OpenFile(t.Name, segment.Overwrite)
	}
	if err != nil {
		return err
	}
	t.scratch.Written.Add(float64(len(b)))
	return t.file.WriteV([][]byte{b}, t.Size-int64(len(b)))
}

// Finish makes a non-empty file durable and closes it.
func (t *TempFile) Finish() error {
	if err := t.flush(); err != nil {
		return err
	}
	f := t.file
	t.file = nil
	return errors.Join(f.Sync(), f.Close(), t.scratch.Dir.FS.SyncDir(filepath.Dir(t.Name)))
}

// Remove closes and deletes the file, if there is one. A failure only wastes space.
func (t *TempFile) Remove() {
	if t.file != nil {
		_ = t.file.Close()
	}
	_ = t.scratch.Dir.FS.Remove(t.Name)
}

// Entry is a record's key hash and offset.
type Entry struct {
	Key    [2]uint64
	Offset topology.Offset
}

// End marks the end of sorted output.
var End = Entry{[2]uint64{math.MaxUint64, math.MaxUint64}, math.MaxInt64}

func (a Entry) compare(b Entry) int {
	if a.Key == b.Key {
		return cmp.Compare(a.Offset, b.Offset)
	}
	return slices.Compare(a.Key[:], b.Key[:])
}

const (
	defaultSortEntries = 128 << 10 // 3 MiB
	spilledEntrySize   = 28        // key:16 | offset:8 | CRC-32C:4; a flipped bit could delete a live record
)

var errSpill = errors.New("checksum mismatch in a compaction sort file")

// Sorter is an external merge sort. Call Add for each entry, then Sort, then Peek and Next.
type Sorter struct {
	File    *TempFile
	limit   int
	pending []Entry
	runs    runHeap
	share   int // entries that each run may buffer during the merge
	buf     []byte
}

// sortedRun is the unread part of a run: some entries in memory, and the rest in the file.
type sortedRun struct {
	entries  []Entry
	next     int
	pos, end int64
}

// NewSorter returns a sorter that holds limit entries in memory, or a default number if it is 0.
func (s Scratch) NewSorter(name string, limit int) *Sorter {
	return &Sorter{File: s.NewTempFile(name), limit: cmp.Or(limit, defaultSortEntries)}
}

// Add adds an entry.
func (s *Sorter) Add(e Entry) error {
	if s.pending = append(s.pending, e); len(s.pending) < s.limit {
		return nil
	}
	slices.SortFunc(s.pending, Entry.compare)
	start := s.File.Size
	for _, e := range s.pending {
		s.buf = binary.BigEndian.AppendUint64(s.buf[:0], e.Key[0])
		s.buf = binary.BigEndian.AppendUint64(s.buf, e.Key[1])
		s.buf = binary.BigEndian.AppendUint64(s.buf, uint64(e.Offset))
		s.buf = binary.BigEndian.AppendUint32(s.buf, crc32c.Checksum(s.buf))
		if _, err := s.File.Write(s.buf); err != nil {
			return err
		}
	}
	s.pending, s.runs = s.pending[:0], append(s.runs, &sortedRun{pos: start, end: s.File.Size})
	return s.File.flush()
}

// Sort starts the merge. The last run never leaves memory.
func (s *Sorter) Sort() error {
	s.share = max(1, s.limit/max(len(s.runs), 16))
	for _, r := range s.runs {
		if err := s.refill(r); err != nil {
			return err
		}
	}
	slices.SortFunc(s.pending, Entry.compare)
	s.runs = append(s.runs, &sortedRun{entries: append(s.pending, End)})
	heap.Init(&s.runs)
	return nil
}

// Peek returns the lowest remaining entry, or End.
func (s *Sorter) Peek() Entry { return s.runs.head(0) }

// Next drops the lowest entry, which must not be End.
func (s *Sorter) Next() error {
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

func (s *Sorter) refill(r *sortedRun) error {
	n := min(s.share*spilledEntrySize, int(r.end-r.pos))
	s.buf = slices.Grow(s.buf[:0], n)[:n]
	if got, err := s.File.file.ReadAt(s.buf, r.pos); got < n {
		return err
	}
	r.entries, r.next, r.pos = r.entries[:0], 0, r.pos+int64(n)
	for b := range slices.Chunk(s.buf, spilledEntrySize) {
		if crc32c.Checksum(b[:24]) != binary.BigEndian.Uint32(b[24:]) {
			return errSpill
		}
		key := [2]uint64{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}
		r.entries = append(r.entries, Entry{key, topology.Offset(binary.BigEndian.Uint64(b[16:]))})
	}
	return nil
}

// runHeap implements heap.Interface, ordering runs by their next entry.
type runHeap []*sortedRun

func (h runHeap) head(i int) Entry   { return h[i].entries[h[i].next] }
func (h runHeap) Len() int           { return len(h) }
func (h runHeap) Less(i, j int) bool { return h.head(i).compare(h.head(j)) < 0 }
func (h runHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *runHeap) Push(r any)        { *h = append(*h, r.(*sortedRun)) }

func (h *runHeap) Pop() any {
	r := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return r
}
