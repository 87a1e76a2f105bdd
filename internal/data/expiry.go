package data

import (
	"errors"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/index"
)

// ExpiryQuery asks a broker what its copy of a log shows about retention (P21).
type ExpiryQuery struct {
	Log            topology.LogID      `json:"log"`
	Part           topology.OffsetSpan `json:"part"`       // committed offsets
	LaterBytes     int64               `json:"laterBytes"` // the log has at least these after Part
	RetentionMS    int64               `json:"retentionMs"`
	RetentionBytes int64               `json:"retentionBytes"`
}

// Expiry is the result of an ExpiryQuery. Start and Bytes are lower bounds unless Complete is set.
type Expiry struct {
	Start    topology.Offset `json:"start"` // all lower offsets have expired; at most the end of Part
	Bytes    int64           `json:"bytes"` // of Part
	Complete bool            `json:"complete"`
}

// Expiry judges the local copy of a log up to the end of q.Part. It changes nothing.
func (s *Store) Expiry(q ExpiryQuery) (Expiry, error) {
	l := s.logs.lookup(q.Log)
	if l == nil {
		return Expiry{}, nil
	}
	// Repair may fill a gap meanwhile, and a scan may find damage, so the gaps are listed twice.
	overlaps := func(gap OffsetRange) bool { return gap.From < q.Part.To && gap.To > q.Part.From }
	hasGap := slices.ContainsFunc(l.missing(q.Part.To), overlaps)

	policy := Policy{RetentionAge: time.Duration(q.RetentionMS) * time.Millisecond, RetentionBytes: q.RetentionBytes}
	e, err := newExpiry(l, policy, q.Part.To, q.LaterBytes)
	if err != nil {
		return Expiry{}, err
	}
	start, err := e.exactStart()
	if err != nil {
		return Expiry{}, err
	}
	bytes, err := s.SizeOf(q.Log, OffsetRange{From: q.Part.From, To: e.end})
	if err != nil || e.isOutdated() {
		return Expiry{}, err
	}
	hasGap = hasGap || slices.ContainsFunc(l.missing(q.Part.To), overlaps)
	coversPart := e.start <= q.Part.From && e.end == q.Part.To
	return Expiry{Start: min(start, e.end), Bytes: bytes, Complete: coversPart && !hasGap}, nil
}

// expiry computes which records of a log a policy removes. It changes no records.
//
// The local copy may lack any part of the log, so a start needs evidence (P21). An offset has expired if:
//
//   - a batch at or after it is stored here, and is older than the age limit; or
//   - the committed batches that are known to follow it fill the size limit.
//
// A gap thus adds no bytes and has no age. A copy with gaps finds too little expired, never too much.
// The methods return 0 if they find nothing.
type expiry struct {
	log    *log
	policy Policy

	start, end topology.Offset // the committed offsets to judge
	rewrites   uint32          // of the log when it was measured
	// bytes counts from the beginning of the first segment to end, plus what is known to follow.
	// It is 0 without a size limit.
	bytes int64
}

// newExpiry measures the committed offsets of l below end, which laterBytes follow.
func newExpiry(l *log, p Policy, end topology.Offset, laterBytes int64) (expiry, error) {
	var err error
	l.mu.Lock()
	hasSizeLimit := p.RetentionBytes > 0
	if hasSizeLimit && l.bytes+laterBytes > p.RetentionBytes {
		err = l.load() // after a crash, the checkpoint may count segments that have been removed
	}
	e := expiry{log: l, policy: p, start: l.start, end: min(end, l.readLimit()), rewrites: l.rewrites}
	bytes := l.bytes
	isPrefix := e.end < l.end
	l.mu.Unlock()
	if err != nil || !hasSizeLimit {
		return e, err
	}
	if isPrefix { // an uncommitted tail may yet be truncated, so it displaces nothing
		bytes, err = l.bytesBelow(e.end)
	}
	e.bytes = bytes + laterBytes
	return e, err
}

// isOutdated reports whether the log has shrunk since it was measured, which voids a result.
func (e expiry) isOutdated() bool {
	e.log.mu.Lock()
	defer e.log.mu.Unlock()
	return e.log.start != e.start || e.log.rewrites != e.rewrites
}

// removes reports whether data expires whose highest append time is highest, with rest bytes after it.
func (e expiry) removes(highest, rest int64) bool {
	fillsSizeLimit := e.policy.RetentionBytes > 0 && rest >= e.policy.RetentionBytes
	return fillsSizeLimit || e.isTooOld(highest)
}

func (e expiry) isTooOld(ms int64) bool {
	return e.policy.RetentionAge > 0 && ms != noTime && e.log.cfg.age(ms) > e.policy.RetentionAge
}

// isUnknown reports whether a time is missing, or so far ahead that the clock must have been wrong.
func (e expiry) isUnknown(ms int64) bool {
	return ms == noTime || e.log.cfg.age(ms) < -e.policy.RetentionAge
}

// exactStart returns the first batch that the policy keeps.
func (e expiry) exactStart() (topology.Offset, error) {
	start, err := e.startAfterSegments()
	if err != nil || start >= e.end {
		return start, err
	}
	trimmed, err := e.startInSegment(start)
	return max(start, trimmed), err
}

// startAfterSegments returns the start after removing entire segments.
func (e expiry) startAfterSegments() (topology.Offset, error) {
	e.log.mu.Lock()
	oldest, newest := e.log.oldest, e.log.newest
	_, bytesBefore := e.log.segmentFrom(e.start) // recovery can bring back a segment below the start
	e.log.mu.Unlock()
	hasAgeLimit := e.policy.RetentionAge > 0
	mayBeOld := hasAgeLimit && (e.isUnknown(oldest) || e.isTooOld(min(oldest, newest)))
	if !mayBeOld && e.bytes <= e.policy.RetentionBytes {
		return 0, nil
	}
	var keep topology.Offset
	rest := e.bytes - bytesBefore
	for at := e.start; at < e.end; {
		part, err := e.partAt(at)
		_, outOfRange := errors.AsType[*OutOfRange](err)
		if err != nil && !outOfRange {
			return 0, err
		}
		if outOfRange || part.until <= at { // trimmed or truncated meanwhile
			break
		}
		rest -= part.size
		at = part.until
		if e.removes(part.highest, rest) {
			keep = at
			continue
		}
		// A part of unknown age goes only together with a later one.
		if !hasAgeLimit || !e.isUnknown(part.highest) {
			break
		}
	}
	return keep, nil
}

// logPart is a segment, a gap, or the offsets of a missing file.
type logPart struct {
	size    int64
	until   topology.Offset
	highest int64 // append time; noTime if it is unknown
}

// partAt describes the part of the log that holds an offset. Its time covers the batch that ends it.
func (e expiry) partAt(offset topology.Offset) (logPart, error) {
	l := e.log
	part, cached := l.cachedPart(offset)
	if !cached {
		var err error
		part, err = l.readPart(offset)
		if err != nil {
			return logPart{}, err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	last := part.until - 1
	_, inGap := l.gaps.At(last)
	if inGap {
		return part, nil
	}
	for _, d := range l.damaged {
		if d.From <= last && last < d.To { // another replica may have those batches, which are newer
			part.highest = noTime
		}
	}
	// The time of the log's last batch is known even if the batch is unreadable. It also ends the
	// wait for a time in the future.
	isLast := part.until == l.end
	if isLast && (e.isUnknown(part.highest) || l.newest > part.highest) {
		part.highest = l.newest
	}
	return part, nil
}

// cachedPart describes the segment that holds offset, if that needs no I/O.
func (l *log) cachedPart(offset topology.Offset) (_ logPart, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.loaded {
		isOnlySegment := l.segCount == 1 && l.last.Exists && l.last.Base <= offset && len(l.gaps.List) == 0
		return logPart{size: l.last.Size, until: l.end, highest: l.last.MaxTime}, isOnlySegment && l.last.MaxTime != noTime
	}
	i := l.segmentFor(offset)
	if i < 0 || l.segmentEnd(i) <= offset {
		return logPart{}, false
	}
	seg := l.segs[i]
	return logPart{size: seg.Size, until: l.segmentEnd(i), highest: seg.MaxTime}, seg.MaxTime != noTime
}

// readPart is like cachedPart for any part of the log.
func (l *log) readPart(offset topology.Offset) (logPart, error) {
	v, err := l.view(offset)
	if err != nil || v.handle == nil {
		return logPart{until: v.until, highest: noTime}, err
	}
	defer l.files.Release(v.handle)
	_, highest, err := v.segmentTimes()
	return logPart{size: v.size, until: v.until, highest: highest}, err
}

// trimmedStart returns a new start inside the first segment if the log exceeds a limit by more than
// a quarter.
func (e expiry) trimmedStart() (topology.Offset, error) {
	e.log.mu.Lock()
	info := e.log.infoLocked()
	e.log.mu.Unlock()
	if e.policy.RetentionAge > 0 {
		info = e.log.info() // may read the first batch
	}
	tooLarge := e.policy.RetentionBytes > 0 && info.Bytes-e.policy.RetentionBytes > max(e.policy.RetentionBytes/4, int64(e.log.cfg.IndexInterval))
	age := e.log.cfg.Age(info.Oldest)
	tooOld := e.policy.RetentionAge > 0 && !info.Oldest.IsZero() && age > e.policy.RetentionAge &&
		age-e.policy.RetentionAge > max(e.policy.RetentionAge/4, time.Second)
	if !tooLarge && !tooOld {
		return 0, nil
	}
	return e.startInSegment(e.start)
}

// startInSegment returns the first offset that the policy keeps in the first segment from oldStart on.
func (e expiry) startInSegment(oldStart topology.Offset) (topology.Offset, error) {
	oldStart = max(oldStart, e.start)
	v, bytesBefore, err := e.log.firstSegment(oldStart)
	if err != nil || v.handle == nil {
		return 0, err
	}
	defer e.log.files.Release(v.handle)
	total := e.bytes - bytesBefore
	from, err := v.seekEntry(func(entries []index.Entry) int {
		i := index.SearchOffset(entries, oldStart)
		for i+1 < len(entries) && e.removes(entries[i+1].Time, total-entries[i+1].Pos) {
			i++
		}
		return i
	})
	if err != nil {
		return 0, err
	}
	var start topology.Offset
	if from.pos > 0 {
		start = from.offset
	}
	err = v.scan(from, func(h recordbatch.Header, pos int64) bool {
		if h.Next() > oldStart && !e.removes(h.AppendTime(), total-pos-int64(h.Size())) {
			return false
		}
		start = h.Next()
		return true
	})
	if start <= oldStart { // the local start may be that of an eviction, which is no evidence of expiry
		return 0, err
	}
	return start, err
}

// firstSegment returns a view of the first retained segment that reaches above start, if any, and the
// size of the segments before it. The caller releases the handle.
func (l *log) firstSegment(start topology.Offset) (v view, bytesBefore int64, err error) {
	l.mu.Lock()
	err = l.load()
	from, bytesBefore := l.segmentFrom(max(start, l.start))
	l.mu.Unlock()
	if err == nil {
		v, err = l.view(from)
	}
	return v, bytesBefore, err
}

// segmentFrom returns the first offset from start on that lies in a segment, or the end of the log,
// and the size of the segments before that. The caller holds mu.
func (l *log) segmentFrom(start topology.Offset) (from topology.Offset, bytesBefore int64) {
	for i, seg := range l.segs {
		if l.segmentEnd(i) > start {
			return max(start, seg.Base), bytesBefore
		}
		bytesBefore += seg.Size
	}
	return l.end, bytesBefore
}
