package archive

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/transactions/committed"
)

// readBytes is small enough for a read to stay in the CPU cache until it is copied.
const readBytes = 256 << 10

// encoder turns the batches of a log into an object.
type encoder struct {
	builder
	logs    Logs
	log     *ledLog
	used    time.Time
	read    []byte
	decoder recordbatch.Decoder
	// hole is a run of offsets without records, possibly empty, that follows the last batch.
	hole struct {
		from, to topology.Offset
		version  topology.Version
		time     int64
	}
}

// freeIdleEncoders releases the buffers that no upload has used lately. A sync.Pool would drop them
// between two uploads, and allocating one costs more than filling it.
func (a *Archiver) freeIdleEncoders() {
	for range uploadBuffers {
		select {
		case e := <-a.encoders:
			if time.Since(e.used) > idleInterval {
				e = new(encoder)
			}
			a.encoders <- e
		default:
		}
	}
}

// uploadTail uploads one object from the archived end.
func (a *Archiver) uploadTail(ctx context.Context, l *ledLog) error {
	info := a.cfg.Logs.Info(l.id)
	l.mu.Lock()
	l.follow(info.Start)
	from := l.end
	l.mu.Unlock()
	return a.upload(ctx, l, 0, from, info.HighWatermark)
}

// uploadBase uploads the next object of a base: a copy of the compacted part of the log, which
// replaces all earlier objects (A10).
func (a *Archiver) uploadBase(ctx context.Context, l *ledLog) error {
	start, local := a.bounds(l.id)
	cleaned := a.cfg.Logs.Compaction(l.id).Cleaned
	l.mu.Lock()
	if l.buildsBase == 0 {
		l.buildsBase = min(cleaned, l.end)
	}
	base := l.buildsBase
	_, from := l.listing.of(base).chain(start)
	useless := base <= l.base || base > cleaned || from >= base || start < local
	if useless {
		l.buildsBase = 0
	}
	l.mu.Unlock()
	if useless {
		return a.clean(ctx, l)
	}
	return a.upload(ctx, l, base, from, base)
}

// upload stores a leading part of the offsets [from, to) as one object.
func (a *Archiver) upload(ctx context.Context, l *ledLog, base, from, to topology.Offset) error {
	var e *encoder
	select {
	case e = <-a.encoders:
	case <-ctx.Done():
		return ctx.Err()
	}
	next := new(encoder)
	defer func() { a.encoders <- next }()
	reuse := func() {
		if cap(e.buf) <= 2*maxBlocks*blockBytes && cap(e.read) <= 2*blockBytes {
			next.buf, next.read, next.used = e.buf[:0], e.read, time.Now()
		}
	}
	e.Base, e.logs, e.log = base, a.cfg.Logs, l
	if err := e.encode(ctx, from, to); err != nil {
		return err
	}
	if len(e.blocks) == 0 {
		reuse()
		return errNoProgress
	}
	e.finish()
	o := e.Object
	if err := a.cfg.Store.Put(ctx, o.Key(l.id), e.buf); err != nil {
		l.mu.Lock()
		l.stale = true // it may exist
		l.mu.Unlock()
		return err // e is not reused, because an HTTP transport may still be reading its buffer
	}
	reuse()
	a.metrics.uploaded.Add(float64(o.Size))
	start, local := a.bounds(l.id)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.due = time.Time{}
	i, _ := slices.BinarySearchFunc(l.listing, o, compareObjects)
	l.setListing(slices.Concat(l.listing[:i], Listing{o}, l.listing[i:]), start, local)
	return nil
}

// encode adds the batches from an offset on, until the object is full or a transaction is open (A1).
func (e *encoder) encode(ctx context.Context, from, to topology.Offset) error {
	defer e.closeHole()
	outcomes := committed.NewCursor(e.logs, e.log.id, to)
	for at := from; at < to && !e.full(); {
		r, buf, err := e.logs.ReadRange(ctx, e.log.id, at, to, readBytes, e.read)
		if e.read = buf; err == nil && r.Next <= at {
			err = fmt.Errorf("%w: offset %d is not readable yet", topology.ErrUnavailable, at)
		}
		if _, passed := errors.AsType[*topology.OutOfRange](err); passed || err != nil && at > from && ctx.Err() == nil {
			return nil // the next upload begins at the new start, or reports the error
		} else if err != nil {
			return err
		}
		if len(r.Batches) == 0 {
			e.skip(at, r.Next, 0, 0)
			at, e.CRC = r.Next, 0
		}
		for _, b := range r.Batches {
			outcome, err := outcomes.Outcome(ctx, b.Header)
			if err != nil || outcome == committed.Undecided || e.full() {
				return err
			}
			if h := b.Header; h.BaseOffset > at || h.BaseOffset < at && at > from && h.Records > 0 {
				return fmt.Errorf("a read at offset %d returned a batch at %d", at, h.BaseOffset)
			} else if outcome != committed.Committed || h.Records == 0 {
				e.skip(at, h.Next(), h.Version, h.AppendTime())
			} else if e.closeHole(); e.full() {
				return nil
			} else {
				e.add(b)
			}
			if at, e.CRC = b.Header.Next(), b.Header.CRC; b.Header.Sparse() {
				e.CRC = 0 // replicas need not agree on the bytes of a compacted batch
			}
		}
	}
	return nil
}

// add copies a committed batch.
func (e *encoder) add(b data.Batch) {
	if len(e.buf)+len(b.Bytes) > cap(e.buf) && len(e.buf) > blockBytes {
		e.buf = slices.Grow(e.buf, (maxBlocks+1)*blockBytes-min(len(e.buf), maxBlocks*blockBytes))
	}
	e.buf = append(e.buf, b.Bytes...)
	if b.Header.Transactional() {
		recordbatch.ClearTransactional(b.Header, e.buf[len(e.buf)-len(b.Bytes):])
	}
	e.added(b.Header, e.maxTimestamp(b))
}

// maxTimestamp returns an upper bound of the timestamps of a batch's records.
func (e *encoder) maxTimestamp(b data.Batch) (bound int64) {
	if b.Header.BoundsTimestamps() {
		return b.Header.MaxTimestamp
	}
	if bound, ok := e.logs.TimestampBound(e.log.id, b.Header); ok && b.Header.Version == e.log.generation {
		return bound
	}
	records, err := e.decoder.Decode(b.Bytes)
	if err != nil {
		return math.MaxInt64
	}
	for i := range records {
		bound = max(bound, records[i].Timestamp)
	}
	return bound
}

// skip extends the hole, so that consecutive batches without readable records become one.
func (e *encoder) skip(from, to topology.Offset, version topology.Version, appendTime int64) {
	if e.hole.from == e.hole.to {
		e.hole.from = from
	}
	e.hole.to, e.hole.version, e.hole.time = to, max(e.hole.version, version, e.Version), max(e.hole.time, appendTime, e.MaxAppendTime)
}

// closeHole adds the hole as empty batches, as far as they fit.
func (e *encoder) closeHole() {
	for h := &e.hole; h.from < h.to; h.from = e.Next {
		if e.full() {
			e.CRC = 0
			return
		}
		at := len(e.buf)
		e.buf = recordbatch.AppendHole(e.buf, h.from, h.from+min(h.to-h.from, recordbatch.MaxSpan), h.time)
		recordbatch.SetPosition(e.buf[at:], h.from, h.version)
		header, _ := recordbatch.ParseHeader(e.buf[at:]) // it was just written
		e.added(header, 0)
	}
}
