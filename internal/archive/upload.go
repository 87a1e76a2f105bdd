package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/committed"
	"golang.org/x/sync/errgroup"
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

// uploadTail uploads from the archived end. A log with a backlog uploads several objects at once, as
// far as no other log waits for an encoder.
func (a *Archiver) uploadTail(ctx context.Context, l *ledLog) error {
	info := a.cfg.Logs.Info(l.id)
	l.mu.Lock()
	l.follow(info.Start)
	from, objects := l.end, 1
	if l.repairTo <= l.end && !l.settings.Compacted { // a failure leaves a hole, which would cost a base
		objects = int(l.backlog.bytes / (maxBlocks * blockBytes))
	}
	l.mu.Unlock()
	return a.upload(ctx, l, 0, from, info.HighWatermark, min(objects, cap(a.encoders.inUse)))
}

// uploadBase uploads the next object of a base: a copy of the compacted part of the log, which
// replaces all earlier objects (A10).
func (a *Archiver) uploadBase(ctx context.Context, l *ledLog) error {
	start, local := a.bounds(l.id)
	cleaned := a.cfg.Logs.Compaction(l.id).Cleaned
	l.mu.Lock()
	if l.buildsBase == 0 && l.needsBase() {
		l.buildsBase = cleaned
	} else if l.buildsBase == 0 {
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
	return a.upload(ctx, l, base, from, base, 1)
}

// upload stores a leading part of the offsets [from, to) as one object, or concurrently as up to the
// given number.
func (a *Archiver) upload(ctx context.Context, l *ledLog, base, from, to topology.Offset, objects int) error {
	var puts errgroup.Group
	first := from // of the first object, whose batch may begin below it
	e, err := a.encoders.get(ctx)
	for n := 1; e != nil; n++ {
		e.Base, e.logs, e.log = base, a.cfg.Logs, l
		if err = e.encode(ctx, from, to); err != nil || len(e.blocks) == 0 {
			if a.encoders.release(e, true); n == 1 {
				return cmp.Or(err, errNoProgress)
			}
			break
		}
		encoded, more := e, n < objects && e.full()
		first, from, e = min(first, e.First), e.Next, nil
		puts.Go(func() error { return a.put(ctx, l, encoded) })
		if more {
			e = a.encoders.tryGet()
		}
	}
	if failed := puts.Wait(); failed != nil { // the objects may exist, so the keys from the first on are listed
		l.mu.Lock()
		defer l.mu.Unlock()
		below := slices.DeleteFunc(slices.Clone(l.listing.of(0)), func(o Object) bool { return o.First >= first })
		l.partial = &partialListing{below, fmt.Sprintf("%s%020d", LogPrefix(l.id), first)}
		return failed
	}
	return err
}

// put stores the object that e holds, and releases e.
func (a *Archiver) put(ctx context.Context, l *ledLog, e *encoder) error {
	e.finish()
	o, began := e.Object, time.Now()
	l.mu.Lock()
	timeout := a.encoders.patience() << min(l.failedUploads, 5)
	l.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := a.cfg.Store.Put(ctx, o.Key(l.id), e.buf)
	a.encoders.release(e, err == nil) // an abandoned request may still be reading its buffer
	start, local := a.bounds(l.id)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.failedUploads++
		return err
	}
	a.encoders.observe(time.Since(began))
	a.metrics.uploaded.Add(float64(o.Size))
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
