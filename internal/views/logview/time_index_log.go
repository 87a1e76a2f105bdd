package logview

import (
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/timeindex"
)

// maxReported bounds the entries that wait for the index to reach them. Later batches are read instead.
const maxReported = 1 << 15

// indexedLog is the time index of one log. It is safe for concurrent use.
type indexedLog struct {
	src *Sources
	id  topology.LogID

	indexedAt *data.LogInfo // when a pass last indexed all of the log; only that pass uses it

	fetching   chan struct{} // held while peers are asked
	fetchAfter time.Time     // under fetching

	mu    sync.Mutex       // held during file I/O, but never while waiting for a peer
	index *timeindex.Index // under mu; nil until the first use

	reportedMu sync.Mutex        // taken after mu, and by the write pipeline
	reported   []timeindex.Entry // committed by this broker and not in index yet
}

// report remembers a committed batch, and reports whether that has completed an earlier entry.
func (l *indexedLog) report(e timeindex.Entry) (completed bool) {
	l.reportedMu.Lock()
	defer l.reportedMu.Unlock()
	before := len(l.reported)
	if before == maxReported {
		return false
	}
	l.reported = timeindex.Append(l.reported, e)
	return before > 0 && len(l.reported) > before
}

// add extends the index by those of the entries that continue it, and by the reported ones. It returns
// the first offset that is not indexed.
func (l *indexedLog) add(entries []timeindex.Entry) topology.Offset {
	start := l.src.Consumed().Info(l.id).Start
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.index == nil {
		l.index = l.src.Store.OpenTimeIndex(l.id)
	}
	spans := l.src.Store.Spans(l.id)
	if at, ok := reassigned(spans, l.index.Last()); ok {
		l.index.Truncate(at)
	}
	l.index.Trim(start)

	end := max(l.index.End(), start)
	extend := func(e timeindex.Entry) {
		_, stale := reassigned(spans, e)
		if !stale && e.From <= end && end < e.To {
			l.index.Add(e.Clip(end, e.To))
			end = e.To
		}
	}
	for _, e := range entries {
		extend(e)
	}
	for {
		e, ok := l.takeReported(end, spans)
		if !ok {
			break
		}
		extend(e)
	}
	_ = l.index.Save() // a new leader has no directory for the log yet, and a disk may be full
	return end
}

// takeReported removes the first reported entry if the index has reached it. It also waits for the
// local write of the entry's generation, which is how reassigned offsets are detected.
func (l *indexedLog) takeReported(end topology.Offset, spans []data.Span) (_ timeindex.Entry, ok bool) {
	l.reportedMu.Lock()
	defer l.reportedMu.Unlock()
	if len(l.reported) == 0 || len(spans) == 0 {
		return timeindex.Entry{}, false
	}
	e := l.reported[0]
	if e.From > end || e.Version > spans[len(spans)-1].Version {
		return timeindex.Entry{}, false
	}
	l.reported = l.reported[1:]
	return e, true
}

// reassigned returns the offset from which a later generation has written the offsets of e again. That
// happens if a majority loses committed records, as in a power failure with flush=interval.
func reassigned(spans []data.Span, e timeindex.Entry) (_ topology.Offset, ok bool) {
	for _, s := range spans {
		if s.Version > e.Version && s.First < e.To {
			return s.First, true
		}
	}
	return 0, false
}

// end brings the index up to date, and returns the first offset that is not indexed.
func (l *indexedLog) end() topology.Offset { return l.add(nil) }

// unreported returns the offsets below to between the index and the next reported entry.
func (l *indexedLog) unreported(to topology.Offset) data.OffsetRange {
	from := l.end()
	l.reportedMu.Lock()
	defer l.reportedMu.Unlock()
	if len(l.reported) > 0 && l.reported[0].From > from {
		to = min(to, l.reported[0].From)
	}
	return data.OffsetRange{From: from, To: to}
}

// lock brings the index up to date, and takes mu.
func (l *indexedLog) lock() {
	l.add(nil)
	l.mu.Lock()
}

// seek is TimeIndexes.seek without the help of peers.
func (l *indexedLog) seek(within data.OffsetRange, match func(timeindex.Entry) bool) (_ data.OffsetRange, indexed bool) {
	l.lock()
	defer l.mu.Unlock()
	if within.From < l.index.Start() {
		return within, false
	}
	clamp := func(offset topology.Offset) topology.Offset { return min(max(offset, within.From), within.To) }
	for e := range l.index.Entries(within.From, match) {
		return data.OffsetRange{From: clamp(e.From), To: clamp(e.To)}, true
	}
	end := clamp(l.index.End())
	return data.OffsetRange{From: end, To: within.To}, end == within.To
}

// sum is timeindex.Index.Sum.
func (l *indexedLog) sum(r data.OffsetRange) timeindex.Entry {
	l.lock()
	defer l.mu.Unlock()
	return l.index.Sum(r.From, r.To)
}

// list returns up to limit entries from an offset on.
func (l *indexedLog) list(from topology.Offset, limit int) (entries []timeindex.Entry) {
	l.lock()
	defer l.mu.Unlock()
	for e := range l.index.Entries(from, timeindex.All) {
		entries = append(entries, e)
		if len(entries) == limit {
			break
		}
	}
	return entries
}
