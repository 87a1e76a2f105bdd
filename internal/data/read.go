package data

import (
	"errors"
	"fmt"
	"io"
	"syscall"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/span"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// Batch is a verified record batch of a log, or a result of Locate or ReadHeaders, which has no
// Bytes. Bytes is the whole batch, header included.
type Batch struct {
	Header recordbatch.Header
	Bytes  []byte

	origin *view // nil unless the batch may be pinned
	pos    int64 // in its segment
}

// ReadResult is the result of a read.
type ReadResult struct {
	Batches []Batch         // verified and ascending; the first may begin below the requested offset
	Bytes   []byte          // all of Batches, back to back; nil if they are not contiguous in memory
	Next    topology.Offset // where the next read starts
	Damaged []OffsetRange   // damaged ranges that were skipped
	Missing []OffsetRange   // gaps that were skipped (P2)
}

// OutOfRange means that an offset is below the start or above the end of its log (P9).
type OutOfRange = topology.OutOfRange

// Read returns batches from offset from up to the high watermark: as many as fit into maxBytes, but at
// least one if there is any. It stops at a gap, and a read that starts in a gap only skips it, because
// another replica may have those records. from may be at most the log end or a higher known high
// watermark. The batches alias the returned buffer, which is buf or a larger one.
//
// Errors are *OutOfRange, topology.ErrUnavailable while unflushed bytes are repaired, or I/O errors.
func (s *Store) Read(id topology.LogID, from topology.Offset, maxBytes int, buf []byte) (ReadResult, []byte, error) {
	return s.read(id, from, throughWatermark, maxBytes, buf)
}

// ReadTo is Read for replication. It ignores the high watermark, and returns no batch beyond to.
func (s *Store) ReadTo(id topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (ReadResult, []byte, error) {
	return s.read(id, from, max(to, 0), maxBytes, buf)
}

// throughWatermark, as the limit of a read, stands for the high watermark.
const throughWatermark topology.Offset = -1

func (s *Store) read(id topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (ReadResult, []byte, error) {
	if l := s.logs.lookup(id); l != nil {
		return l.read(from, to, maxBytes, buf)
	}
	if from != 0 {
		return ReadResult{Next: from}, buf, &OutOfRange{}
	}
	return ReadResult{}, buf, nil
}

func (l *log) read(from, to topology.Offset, maxBytes int, buf []byte) (ReadResult, []byte, error) {
	res := ReadResult{Next: from}
	for first := true; ; first = false {
		v, err := l.viewTo(res.Next, to)
		if err != nil {
			if out, ok := errors.AsType[*OutOfRange](err); ok && !first && res.Next <= out.End {
				err = nil // the log was truncated meanwhile; return the skipped ranges
			}
			return res, buf, err
		}
		if res.Next >= v.limit {
			return res, buf, nil
		}
		if v.handle == nil && v.inGap {
			res.skipGap(min(v.until, v.limit))
			if to == throughWatermark {
				return res, buf, nil
			}
			continue
		}
		if v.handle == nil {
			res.skipDamaged(res.Next, min(v.until, v.limit))
			continue
		}
		at := res.Next
		if to == throughWatermark {
			if cached, ok := l.tails.read(&v, &res, maxBytes, buf); ok {
				l.files.Release(v.handle)
				l.metrics.tailHits.Inc()
				return res, cached, nil
			}
		}
		buf, err = v.readSegment(&res, maxBytes, buf)
		l.files.Release(v.handle)
		if errors.Is(err, errRewritten) {
			continue
		}
		if err != nil {
			if l.countReadError(err) {
				continue
			}
			err = fmt.Errorf("read %s at %d: %w", l.id, res.Next, err)
			l.events.unreadable.observe(l.id, res.Next, err)
			return res, buf, err
		}
		if to == throughWatermark && v.allowPins(res.Batches) {
			v.markVerified(res.Batches)
		} else if to == throughWatermark && len(res.Batches) > 0 {
			l.tails.add(&v, &res)
		}
		if len(res.Batches) > 0 || res.Next == at { // the next batch exceeds the limit
			return res, buf, nil
		}
	}
}

func (r *ReadResult) skipGap(to topology.Offset) {
	if to > r.Next {
		r.Missing = append(r.Missing, OffsetRange{From: r.Next, To: to})
		r.Next = to
	}
}

func (r *ReadResult) skipDamaged(from, to topology.Offset) {
	from = max(from, r.Next)
	if to > from {
		r.Damaged = append(r.Damaged, OffsetRange{From: from, To: to})
		r.Next = to
	}
}

// view is a snapshot of a log and one of its segments, which a read uses without holding log.mu.
type view struct {
	log           *log
	seg           *segment.Segment
	base          topology.Offset
	handle        *segment.Handle // acquired; nil if the offsets up to until are in a gap or a missing file
	inGap         bool            // the offset is in a gap
	size          int64
	synced        int64           // durable part of size
	until         topology.Offset // where the segment must end
	end           topology.Offset // of the log
	limit         topology.Offset // the high watermark, or the limit that the caller set
	spans         span.Table
	zeroBadBlocks bool   // unreadable blocks read as zeros
	rewrites      uint32 // of the log
	near          cursor // the batch at the offset, if known; otherwise the segment's first
}

// view returns a view of the segment that holds from. The caller releases its handle.
func (l *log) view(from topology.Offset) (view, error) { return l.viewTo(from, maxOffset) }

// viewTo is view for a read up to offset to. It opens the file without mu, so that a catch-up read
// from a slow disk does not block appends.
func (l *log) viewTo(from, to topology.Offset) (view, error) {
	for {
		v, drops, err := l.snapshot(from, to)
		if err != nil || v.seg == nil || v.handle != nil {
			l.events.unreadable.observe(l.id, from, err)
			return v, err
		}
		if v.handle, err = l.files.Reopen(l.id, v.seg, drops); v.handle != nil || err != nil {
			l.events.unreadable.observe(l.id, from, err)
			return v, err
		} // otherwise the segment was removed or replaced meanwhile
	}
}

// snapshot is viewTo with a handle only if the file is open. drops is for segment.Cache.Reopen.
func (l *log) snapshot(from, to topology.Offset) (_ view, drops int, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	limit := min(l.end, to)
	if to == throughWatermark {
		limit = l.readLimit()
	}
	if from < l.start || from > l.end && (to != throughWatermark || from > l.hw.get()) {
		return view{}, 0, &OutOfRange{Start: l.start, End: max(l.start, limit)}
	}
	v := view{log: l, end: l.end, limit: limit, spans: l.spans, rewrites: l.rewrites, zeroBadBlocks: l.ioErrors >= maxReadErrors}
	if from >= limit { // the high watermark may be beyond the end
		return v, 0, nil
	}
	if err := l.load(); err != nil {
		return view{}, 0, err
	}
	if g, ok := l.gaps.At(from); ok {
		v.inGap, v.until = true, g.To
		return v, 0, nil
	}
	i := l.segmentFor(from)
	if i >= 0 {
		v.until = l.segmentEnd(i)
	}
	if i < 0 || v.until <= from {
		v.until = l.nextBoundary(from)
		return v, 0, nil
	}
	v.seg = l.segs[i]
	v.base, v.size, v.synced = v.seg.Base, v.seg.Size, v.seg.Synced
	v.near = l.cursors.seek(v.base, from)
	v.handle, drops = l.files.Lookup(v.seg)
	return v, drops, nil
}

func (v view) scanner(c cursor, buf []byte, step int) segment.Scanner {
	w := segment.Scanner{File: v.handle, Size: v.size, Until: v.until, Spans: v.spans, Pos: c.pos, Next: c.offset, Buf: buf[:0], Step: step}
	if v.zeroBadBlocks {
		w.File = vfs.ZeroBadBlocks(v.handle)
	}
	return w
}

// maxReadErrors is how many reads of a log may fail before unreadable blocks count as damaged.
const maxReadErrors = 3

// countReadError counts a failed read, and reports whether to retry with bad blocks read as zeros.
func (l *log) countReadError(err error) bool {
	if !errors.Is(err, syscall.EIO) {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ioErrors >= maxReadErrors {
		return false
	}
	if l.ioErrors++; l.ioErrors == maxReadErrors {
		withLog(l.logger.Error().Err(err), l.id).Msg("repeated read errors; treating unreadable blocks as damaged")
	}
	return l.ioErrors == maxReadErrors
}

// readSegment reads from res.Next on, and advances it past the batches and damage that it finds.
func (v view) readSegment(res *ReadResult, maxBytes int, buf []byte) ([]byte, error) {
	place, hint, err := v.seekUnverified(res.Next)
	if err != nil {
		return buf, err
	}
	w := v.scanner(place, buf, maxBytes)
	if err := w.Prefetch(); err != nil {
		return w.Buf, err
	}
	total := 0
	for total == 0 || total < maxBytes {
		h, b, err := w.Peek(total == 0)
		if errors.Is(err, recordbatch.ErrShort) {
			break
		}
		if errors.Is(err, segment.ErrDamaged) || errors.Is(err, io.EOF) {
			if total > 0 {
				break
			}
			if hint && w.Pos == place.pos { // the index itself may be wrong
				hint = false
				if place, err = v.seek(res.Next); err != nil {
					return w.Buf, err
				}
				w = v.scanner(place, w.Buf, maxBytes)
				continue
			}
			d, err := v.skipDamage(&w, err)
			if err != nil {
				return w.Buf, err
			}
			res.skipDamaged(d.From, min(d.To, v.limit))
			if w.Pos >= w.Size || res.Next >= v.limit {
				res.Next = max(res.Next, min(v.until, v.limit))
				return w.Buf, nil
			}
			continue
		}
		if err != nil {
			return w.Buf, err
		}
		c := Batch{Header: h, Bytes: b, pos: w.Pos}
		if h.Records == 0 {
			c = clipEmpty(c, res.Next, v.limit)
		}
		if c.Header.Next() > v.limit {
			break
		}
		if h.Next() > res.Next {
			if total > 0 && total+len(b) > maxBytes {
				break
			}
			if total == 0 {
				res.Bytes = w.Bytes(w.Pos)
				res.Batches = make([]Batch, 0, min((len(res.Bytes)-1)/len(b)+1, 64)) // if all are this size
			}
			res.Bytes = res.Bytes[:total+len(b)]
			res.Batches = append(res.Batches, c)
			res.Next = c.Header.Next()
			total += len(b)
		}
		w.Skip(h)
	}
	v.log.mu.Lock()
	if v.log.rewrites == v.rewrites {
		v.log.cursors.remember(place, cursor{offset: w.Next, base: v.base, pos: w.Pos})
	}
	v.log.mu.Unlock()
	return w.Buf, nil
}

// errRewritten means that the view is stale, so bytes that fail verification need not be damaged.
var errRewritten = fmt.Errorf("%w: the log is being truncated", topology.ErrUnavailable)

// skipDamage reports and skips the damage at w, or the missing end of the segment if cause is io.EOF.
// Unflushed bytes never count as damaged: a failed sync may have dropped them from the page cache, and
// repair restores them (F21). Until then the error wraps topology.ErrUnavailable.
func (v view) skipDamage(w *segment.Scanner, cause error) (segment.Damage, error) {
	v.log.mu.Lock()
	if v.log.rewrites != v.rewrites {
		v.log.mu.Unlock()
		return segment.Damage{}, errRewritten
	}
	unflushed := v.seg.Synced < v.size && w.Pos >= v.seg.Synced
	if unflushed || v.log.suspect {
		v.log.markSuspect()
		v.log.mu.Unlock()
		return segment.Damage{}, fmt.Errorf("%w: %w", topology.ErrUnavailable, errSuspect)
	}
	v.log.mu.Unlock()
	v.log.mu.Lock()
	if errors.Is(cause, io.EOF) {
		defer v.log.mu.Unlock()
		d := segment.Damage{From: w.Next, To: w.Until, Base: v.base, Pos: w.Pos, End: w.Pos}
		w.Next = w.Until
		v.log.reportDamage(d)
		return d, nil
	}
	for _, d := range v.log.damaged {
		if d.Base == v.base && d.Pos == w.Pos && d.From == w.Next && d.To <= w.Until {
			v.log.mu.Unlock()
			w.Pos, w.Next = d.End, d.To
			return d, nil
		}
	}
	v.log.mu.Unlock()
	entries, err := v.indexEntries()
	if err != nil {
		return segment.Damage{}, err
	}
	d, err := w.Resync(entries)
	if err != nil {
		return segment.Damage{}, err
	}
	d.Base = v.base
	v.log.mu.Lock()
	defer v.log.mu.Unlock()
	if v.log.rewrites != v.rewrites {
		return segment.Damage{}, errRewritten
	}
	v.log.reportDamage(d)
	return d, nil
}

// clipEmpty narrows an empty batch to [from, to), in place. Replicas merge empty batches
// differently, so a peer may ask for a range that begins or ends within one.
func clipEmpty(c Batch, from, to topology.Offset) Batch {
	h := c.Header
	if from, to = max(from, h.BaseOffset), min(to, h.Next()); from < to && to-from < topology.Offset(h.Span()) {
		c.Bytes, c.Header = new(recordbatch.Builder).Rebuild(c.Bytes[:0], h.Covering(from, to), nil)
	}
	return c
}

// scan calls fn with each valid batch from c on, until fn returns false. It reports and skips damage.
func (v view) scan(c cursor, fn func(h recordbatch.Header, pos int64) bool) error {
	w := v.scanner(c, nil, v.log.cfg.IndexInterval)
	for {
		h, _, err := w.Peek(true)
		switch {
		case err == nil:
			if !fn(h, w.Pos) {
				return nil
			}
			w.Skip(h)
		case errors.Is(err, segment.ErrDamaged) || errors.Is(err, io.EOF) && w.Next < w.Until:
			if _, err := v.skipDamage(&w, err); err != nil {
				return err
			}
		case errors.Is(err, io.EOF):
			return nil
		default:
			return err
		}
	}
}
