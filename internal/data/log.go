package data

import (
	"errors"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/checkpoint"
	"github.com/skeinmq/skein/internal/data/index"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/span"
)

const noTime, maxOffset = index.NoTime, span.MaxOffset

// log is one partition's log. An idle log is only this struct: its segments are listed at first use.
//
// mu guards what readers see. Writers hold commitMu as well, which alone guards the fields from slot
// to fillVersion.
type log struct {
	*env
	id      topology.LogID
	hw      watermark // may be above end
	hwMoved bool      // in logEvents.moved; guarded by queueMu

	mu         sync.Mutex
	start      topology.Offset // start <= end
	end        topology.Offset
	flushed    topology.Offset // the log is synced up to here; at most end
	gaps       span.Gaps       // offsets never stored here; a segment begins where a gap ends
	spans      span.Table
	oldest     int64           // append time of the first batch kept, ms; noTime when not known
	newest     int64           // append time of the last batch, ms
	bytes      int64           // of all segments; see grow
	hole       int64           // deallocated part of bytes; see trimmedStart
	written    int64           // bytes appended in this run
	reclaimed  topology.Offset // start for which retention.reclaim has nothing left to do
	segCount   int32
	last       checkpoint.Tail
	loaded     bool
	segs       []*segment.Segment // by base offset; complete once loaded
	cursors    cursorCache
	damaged    []segment.Damage // ascending and disjoint
	loadFailed bool             // a Pin could not be loaded, so Locate is disabled
	ioErrors   uint8            // reads that failed with EIO
	native     nativeRange      // spares Locate the headers of recent batches
	verified   []verifiedRange  // by large reads; oldest first
	rewrites   uint32           // counts changes to stored bytes, each of which invalidates older views
	shortTail  bool             // the last file is shorter than its checkpoint, and checkTail has not run
	suspect    bool             // unflushed bytes may be bad, and need repair before they count as damaged

	slot           int    // 1 + index of its part in the current group commit, or 0
	lsn            uint64 // last journal record that names the log
	dirty          bool   // in writeState.dirty
	roll           bool   // the next append starts a new segment
	newDir         bool   // the directory entry of the log is not durable yet
	truncating     bool   // a truncation is unfinished, so the files may be too long
	failed         error  // why appends are rejected until repair
	repairAttempts int
	strayFiles     bool // the directory may have segment files that are not in segs
	dropped        bool // the topic was dropped

	fillVersion topology.Version // highest version of a fill in progress; older appends are rejected

	compaction  atomic.Pointer[checkpoint.Compaction] // nil if never compacted; written under flushMu
	partialPass int64                                 // target plus fills of the last partial pass; only Compact uses it
	swap        *pendingSwap                          // guarded by flushMu
}

// grow adds n to the size of the log and the store. The caller holds mu.
func (l *log) grow(n int64) {
	l.bytes += n
	l.events.totalBytes.Add(n)
}

// segmentFor returns the index of the last segment at or before offset, or -1. The caller holds mu.
func (l *log) segmentFor(offset topology.Offset) int {
	return sort.Search(len(l.segs), func(i int) bool { return l.segs[i].Base > offset }) - 1
}

// segmentEnd returns the offset at which segment i must end. The caller holds mu.
func (l *log) segmentEnd(i int) topology.Offset {
	if i < 0 {
		return l.nextBoundary(-1)
	}
	return l.nextBoundary(l.segs[i].Base)
}

// nextBoundary returns the first segment base, gap or log end after offset. The caller holds mu.
func (l *log) nextBoundary(offset topology.Offset) topology.Offset {
	edge := l.end
	if i := l.segmentFor(offset) + 1; i < len(l.segs) {
		edge = l.segs[i].Base
	}
	if g, ok := l.gaps.After(offset); ok && g.From < edge {
		edge = g.From
	}
	return edge
}

// publish adds the batch at pos of seg to the log, but not to the index. The caller holds mu.
func (l *log) publish(seg *segment.Segment, h recordbatch.Header, pos int64) {
	if l.spans.Last() < h.Version {
		l.spans.Add(h.Version, h.BaseOffset)
	}
	if l.end <= l.start && h.Next() > l.start {
		l.oldest = h.AppendTime()
	}
	if pos == 0 || seg.FirstTime == noTime {
		seg.FirstTime = h.AppendTime()
	}
	if pos == 0 || seg.MaxTime != noTime { // otherwise earlier batches have unknown times
		seg.MaxTime = max(seg.MaxTime, h.AppendTime())
	}
	l.newest = h.AppendTime()
	l.native.add(h, l.rewrites)
	end := pos + int64(h.Size())
	l.written += int64(h.Size())
	l.grow(max(0, end-seg.Size))
	seg.Size = max(seg.Size, end)
	l.end = max(l.end, h.Next())
	l.refreshTail()
}

// insertSegment adds a segment in offset order. The caller holds mu.
func (l *log) insertSegment(seg *segment.Segment) {
	l.segs = slices.Insert(slices.Clone(l.segs), l.segmentFor(seg.Base)+1, seg)
	l.refreshTail()
}

// refreshTail updates the fields derived from segs. The caller holds mu.
func (l *log) refreshTail() {
	l.countHole()
	l.last, l.segCount = checkpoint.Tail{}, int32(len(l.segs))
	if n := len(l.segs); n > 0 {
		seg := l.segs[n-1]
		l.last = checkpoint.Tail{Base: seg.Base, Size: seg.Size, FirstTime: seg.FirstTime, MaxTime: seg.MaxTime, Exists: true}
	}
}

// LogInfo describes a log. Times are append times by the leader's clock, zero when the log is empty.
type LogInfo struct {
	Start         topology.Offset // first offset kept (P9)
	End           topology.Offset // the next offset; lower ones are durable by the flush policy, or in a gap
	HighWatermark topology.Offset // readers see only lower offsets
	Bytes         int64
	Segments      int
	Oldest        time.Time
	Newest        time.Time
	Version       topology.Version // of the last record, or 0
}

func (l *log) infoLocked() LogInfo {
	info := LogInfo{Start: l.start, End: l.end, HighWatermark: l.readLimit(), Bytes: l.bytes - l.hole, Segments: int(l.segCount), Version: l.spans.Last()}
	if l.end > l.start {
		if l.oldest != noTime {
			info.Oldest = time.UnixMilli(l.oldest)
		}
		info.Newest = time.UnixMilli(l.newest)
	}
	return info
}

// withLog adds the fields that identify a log to a log message.
func withLog(e *zerolog.Event, id topology.LogID) *zerolog.Event {
	return e.Stringer("topic", id.Topic).Int32("partition", int32(id.Partition))
}

func (l *log) everWritten() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.end > 0
}

func (l *log) info() LogInfo {
	l.mu.Lock()
	info, lookup := l.infoLocked(), l.oldest == noTime && l.end > l.start
	l.mu.Unlock()
	if lookup {
		if t, err := l.appendTime(info.Start); err == nil {
			l.mu.Lock()
			if l.start == info.Start {
				l.oldest = t
			}
			l.mu.Unlock()
			info.Oldest = time.UnixMilli(t)
		}
	}
	return info
}

func (l *log) copySpans() span.Table {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.spans
}

// setStart raises the start offset in memory.
func (l *log) setStart(start topology.Offset) {
	if start > l.start {
		l.start = start
		l.hw.raise(start)
		l.gaps.Remove(0, start)
		l.oldest = noTime
	}
}

// countHole keeps l.hole and the store's total consistent with the first segment. The caller holds mu.
func (l *log) countHole() {
	var size int64
	if len(l.segs) > 0 {
		first := l.segs[0]
		first.Hole = min(first.Hole, first.Size)
		size = first.Hole
	}
	if size != l.hole {
		l.events.totalBytes.Add(l.hole - size)
		l.hole = size
	}
}

// state returns the checkpoint of the log. The caller holds mu.
func (l *log) state() checkpoint.Log {
	return checkpoint.Log{
		LSN: l.lsn, Start: l.start, End: l.end, HighWatermark: l.hw.get(), Oldest: l.oldest, Newest: l.newest,
		Bytes: l.bytes, Segments: l.segCount, Last: l.last, Roll: l.roll, Gaps: l.gaps, Spans: l.spans,
	}
}

func (l *log) hasSegment(seg *segment.Segment) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Contains(l.segs, seg)
}

// removeEmptySegment removes a segment in which recovery found no batch.
func (l *log) removeEmptySegment(seg *segment.Segment) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.segs = slices.DeleteFunc(slices.Clone(l.segs), func(s *segment.Segment) bool { return s == seg })
	l.roll = len(l.segs) > 0
	l.refreshTail()
}

// replaceSegments replaces l.segs[i:j] in memory. Reads in progress start over instead of reporting
// damage. The caller is within editSegments.
func (l *log) replaceSegments(i, j int, with ...*segment.Segment) {
	for _, seg := range l.segs[i:j] {
		l.files.Drop(seg)
		l.grow(-seg.Size)
	}
	for _, seg := range with {
		l.grow(seg.Size)
	}
	l.segs = slices.Concat(l.segs[:i], with, l.segs[j:])
	l.oldest = noTime
	l.rewrites++
	l.refreshTail()
	l.cursors.list = nil
}

// logEvents receives what logs report to the store without commitMu.
type logEvents struct {
	totalBytes atomic.Int64                            // bytes of all segments
	listeners  []func(topology.LogID, topology.Offset) // set before the first commit
	recovering *RecoveryReport                         // nil once Open has returned
	repairDue  chan struct{}                           // asks Run for a repair
	unreadable failedReads

	queueMu  sync.Mutex
	suspects []*log // logs whose unflushed bytes a read or a sync found bad
	moved    []*log // logs whose high watermark is not checkpointed yet
}

func (e *logEvents) notify(id topology.LogID, hw topology.Offset) {
	for _, fn := range e.listeners {
		fn(id, hw)
	}
}

// watermarkMoved queues l for the next checkpoint.
func (e *logEvents) watermarkMoved(l *log) {
	e.queueMu.Lock()
	defer e.queueMu.Unlock()
	if !l.hwMoved {
		l.hwMoved = true
		e.moved = append(e.moved, l)
	}
}

// markSuspect asks for a repair of the log's unflushed bytes. The caller holds mu.
func (l *log) markSuspect() {
	if l.suspect {
		return
	}
	l.suspect = true
	l.events.queueMu.Lock()
	l.events.suspects = append(l.events.suspects, l)
	l.events.queueMu.Unlock()
	wait.Signal(l.events.repairDue)
}

var errSuspect = errors.New("checksum mismatch in unflushed data")
