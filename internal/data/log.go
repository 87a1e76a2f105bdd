package data

import (
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/data/checkpoint"
	"github.com/skeinmq/skein/internal/data/index"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/span"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

const noTime, maxOffset = index.NoTime, span.MaxOffset

// log is one log. An idle one is this struct and nothing else: its segments are listed at the first touch.
//
// What is under mu is what readers see: it changes only when a round is committed. Unless the store is replicated, end is
// the high watermark too.
// Writers (commit, checkpoint, cut, repair) hold Store.commitMu as well; the fields below the blank line are theirs alone.
type log struct {
	*env
	events  *logEvents
	id      topology.LogID
	hw      watermark // highest high watermark known, may be above end; Config.Replicated only
	hwMoved bool      // in Store.moved, and under the same lock: hw is not noted yet

	mu         sync.Mutex
	start      topology.Offset // start <= end
	end        topology.Offset
	gaps       span.Gaps // what was never here, within [start, end); a segment begins where a gap ends
	spans      span.Table
	oldest     int64           // append time of the first chunk kept, ms; noTime when not known
	newest     int64           // append time of the last chunk, ms
	bytes      int64           // of all segments; see grow
	hole       int64           // deallocated part of bytes, which total excludes; see trim.go
	reclaimed  topology.Offset // start for which Store.reclaim has nothing left to do
	segCount   int32
	last       checkpoint.Tail // of the last segment
	loaded     bool
	segs       []*segment.Segment // by base; complete once loaded
	cursors    cursorCache
	damaged    []segment.Damage // by from, disjoint
	loadFailed bool             // a Pin could not be loaded, so Locate is disabled
	ioErrors   uint8            // reads that the disk has failed
	native     nativeRange      // spares Locate the headers of recent batches
	rewrites   uint32           // how often the log was cut: what a read saw before a cut says nothing of what is there now
	shortTail  bool             // the last file is shorter than noted, and what is lost was not looked at yet
	suspect    bool             // unflushed bytes cannot be trusted: they are written again before anything is called damaged

	slot           int    // 1 + index of the part of the round that is being committed; 0 none
	lsn            uint64 // last journal record that names the log
	dirty          bool   // in Store.dirty
	roll           bool   // the next append begins a segment: the last one is shorter than it should be
	newDir         bool   // the directory entry of the log is not durable yet
	truncating     bool   // the files may be longer than noted: a Truncate was under way when the last run ended
	failed         error  // why appends are refused until repair has succeeded
	repairAttempts int    // to repair it
	strayFiles     bool   // there may be files that are no segment of it
	dropped        bool   // dropped: nobody may write to it any more

	fillVersion topology.Version // highest of the chunks that a Fill is about to add: nothing older is appended meanwhile

	compaction  atomic.Pointer[checkpoint.Compaction] // nil if never compacted; written under Store.flushMu
	partialPass int64                                 // target plus fills of the last partial pass; only Compact uses it
	swap        *pendingSwap                          // under Store.flushMu
}

// grow counts n more bytes of segments. The caller holds mu.
func (l *log) grow(n int64) {
	l.bytes += n
	l.events.totalBytes.Add(n)
}

// segmentFor is the index of the segment that offset falls into: the last one that begins at or before it, -1 if none.
// The caller holds mu.
func (l *log) segmentFor(offset topology.Offset) int {
	return sort.Search(len(l.segs), func(i int) bool { return l.segs[i].Base > offset }) - 1
}

// segmentEnd is the offset at which segment i must end: where the next one or a gap begins. The caller holds mu.
func (l *log) segmentEnd(i int) topology.Offset {
	if i < 0 {
		return l.nextBoundary(-1)
	}
	return l.nextBoundary(l.segs[i].Base)
}

// nextBoundary is where the next segment or gap behind offset begins, or the end of the log. The caller holds mu.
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

// publish makes a chunk part of the log: it is at pos of seg. Index entries are the caller's. The caller holds mu.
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
	if pos == 0 || seg.MaxTime != noTime { // else it has chunks that are not known
		seg.MaxTime = max(seg.MaxTime, h.AppendTime())
	}
	l.newest = h.AppendTime()
	l.native.add(h, l.rewrites)
	end := pos + int64(h.Size())
	l.grow(max(0, end-seg.Size))
	seg.Size = max(seg.Size, end)
	l.end = max(l.end, h.Next())
	l.refreshTail()
}

// insertSegment adds a segment in its place. The caller holds mu.
func (l *log) insertSegment(seg *segment.Segment) {
	i := l.segmentFor(seg.Base) + 1
	l.segs = slices.Insert(slices.Clone(l.segs), i, seg)
	l.segCount = int32(len(l.segs))
	l.refreshTail()
}

// refreshTail updates the fields derived from segs. The caller holds mu.
func (l *log) refreshTail() {
	l.countHole()
	l.last = checkpoint.Tail{}
	if n := len(l.segs); n > 0 {
		seg := l.segs[n-1]
		l.last = checkpoint.Tail{Base: seg.Base, Size: seg.Size, FirstTime: seg.FirstTime, MaxTime: seg.MaxTime, Exists: true}
	}
}

// LogInfo describes a log. Times are append times by the leader's clock, zero when the log is empty.
type LogInfo struct {
	Start         topology.Offset // first offset kept (P9)
	End           topology.Offset // offset of the next record; what lies below is durable by the flush policy, or a gap
	HighWatermark topology.Offset // readers see what lies below it
	Bytes         int64
	Segments      int
	Oldest        time.Time
	Newest        time.Time
	Version       topology.Version // of the last record; 0 when there never was one
}

// infoLocked describes l. The caller holds mu.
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

// everWritten says whether the log ever held a record.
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

// setStart moves the start up. What the note says of the oldest chunk is no longer true then.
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

// state is the state of a log to be written down. The caller holds mu.
func (l *log) state() checkpoint.Log {
	hw := l.end
	if l.cfg.Replicated {
		hw = l.hw.get()
	}
	return checkpoint.Log{
		LSN: l.lsn, Start: l.start, End: l.end, HighWatermark: hw, Oldest: l.oldest, Newest: l.newest,
		Bytes: l.bytes, Segments: l.segCount, Last: l.last, Roll: l.roll, Gaps: l.gaps, Spans: l.spans,
	}
}

func (l *log) hasSegment(seg *segment.Segment) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Contains(l.segs, seg)
}

// removeEmptySegment takes back a segment in which no chunk was found.
func (l *log) removeEmptySegment(seg *segment.Segment) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.segs = slices.DeleteFunc(slices.Clone(l.segs), func(s *segment.Segment) bool { return s == seg })
	l.segCount = int32(len(l.segs))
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
	l.segCount, l.oldest = int32(len(l.segs)), noTime
	l.rewrites++
	l.refreshTail()
	l.cursors.list = nil
}
