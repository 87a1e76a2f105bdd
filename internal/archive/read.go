package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

const (
	// readAhead is how many blocks are downloaded beyond the one that is being read, at most.
	readAhead = 8
	// maxIndexes is how many objects of a log keep their index in memory.
	maxIndexes = 16
	// readTimeout is how long a reader waits for the store.
	readTimeout = 5 * time.Second
)

// ErrPending means that archived records are being downloaded. Config.Arrived follows.
var ErrPending = fmt.Errorf("%w: the records are being fetched from the archive", topology.ErrUnavailable)

var errNoStore = errors.New("they were moved to an archive, and this broker has no archive-url")

// Read returns archived batches of a log that this broker leads, beginning with the one that contains
// from and ending below to: up to maxBytes, but at least one. They must not be modified. Without wait
// it returns ErrPending instead of waiting for the store.
//
// Every error matches topology.ErrUnavailable or is that of ctx. A missing or damaged object is never
// skipped, because a wrong archive-url looks the same, and an operator may be able to restore it (A5).
func (a *Archiver) Read(ctx context.Context, log topology.LogID, from, to topology.Offset, maxBytes int, wait bool) (r data.ReadResult, _ error) {
	err := a.await(ctx, log, wait, func(l *ledLog) (done <-chan struct{}, err error) {
		r, done, err = a.tryRead(l, core.CallerFrom(ctx).Principal, from, to, maxBytes)
		return done, err
	})
	return r, err
}

// await calls try with a listed log until it returns another result than ErrPending.
func (a *Archiver) await(ctx context.Context, log topology.LogID, wait bool, try func(*ledLog) (<-chan struct{}, error)) error {
	for deadline := time.Now().Add(readTimeout); ; {
		var done <-chan struct{}
		l, err := a.listed(log)
		if err == nil {
			done, err = try(l)
		}
		if err != nil && err != ErrPending {
			return fmt.Errorf("%w: cannot read archived records: %w", topology.ErrUnavailable, err)
		}
		delay := time.Until(deadline)
		if err == nil || !wait || delay <= 0 {
			return err
		}
		if done == nil {
			delay = crowdedDelay
		}
		select {
		case <-done:
		case <-time.After(delay):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (a *Archiver) listed(log topology.LogID) (*ledLog, error) {
	if a.cfg.Store == nil {
		return nil, errNoStore
	}
	l := a.lookup(log)
	if l == nil {
		return nil, ErrPending // until the next step notices the leadership
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.listed:
		return l, nil
	case l.failures > 0:
		return nil, errors.New("the archive cannot be listed")
	}
	return nil, ErrPending
}

func (a *Archiver) tryRead(l *ledLog, principal string, from, to topology.Offset, maxBytes int) (r data.ReadResult, _ <-chan struct{}, _ error) {
	l.mu.Lock()
	objects := l.cover[l.search(from):]
	l.mu.Unlock()
	if len(objects) == 0 || objects[0].First > from {
		return r, nil, a.unreadable(l, from, fmt.Errorf("offset %d: %w", from, ErrMissing))
	}
	o := objects[0]
	blocks, done, err := a.index(l, o, principal, false)
	if err != nil {
		return r, done, err
	}
	blocks = blocks[slices.IndexFunc(blocks, func(k block) bool { return k.next > from }):]
	bytes, done, err := a.block(l, o, blocks[0], principal, false)
	if maxBytes > 1 && (err == nil || done != nil) { // a read of one batch is a lookup, not a scan
		a.readAhead(l, objects, blocks[1:], to, principal)
	}
	if err != nil {
		return r, done, err
	}
	for size := 0; len(bytes) > 0; {
		h, _ := recordbatch.ParseHeader(bytes) // the download has verified it
		if h.Next() > from {
			if size += h.Size(); len(r.Batches) > 0 && (size > maxBytes || h.BaseOffset >= to) {
				break
			}
			r.Batches, r.Next = append(r.Batches, data.Batch{Header: h, Bytes: bytes[:h.Size():h.Size()]}), h.Next()
		}
		bytes = bytes[h.Size():]
	}
	if len(bytes) == 0 || r.Next >= to {
		a.cache.spend(part{l.id, o, blocks[0].first})
	}
	return r, nil, nil
}

// readAhead starts the downloads of the next blocks below to. rest are those left in objects[0].
func (a *Archiver) readAhead(l *ledLog, objects Listing, rest []block, to topology.Offset, principal string) {
	for range readAhead {
		if len(rest) == 0 {
			if objects = objects[1:]; len(objects) == 0 || objects[0].First >= to {
				return
			}
			var done <-chan struct{}
			if rest, done, _ = a.index(l, objects[0], principal, true); done != nil {
				continue
			}
		}
		if len(rest) == 0 || rest[0].first >= to {
			return
		}
		if _, done, err := a.block(l, objects[0], rest[0], principal, true); err != nil && done == nil {
			return
		}
		rest = rest[1:]
	}
}

// index returns the blocks of an object. A small object has one, which saves a request.
func (a *Archiver) index(l *ledLog, o Object, principal string, ahead bool) ([]block, <-chan struct{}, error) {
	if size := o.Size - entryBytes - footerBytes; size > 0 && size <= blockBytes {
		return []block{{first: o.First, next: o.Next, size: size}}, nil, nil
	}
	l.mu.Lock()
	blocks := l.indexes[o]
	l.mu.Unlock()
	if blocks != nil {
		return blocks, nil, nil
	}
	key, size := part{l.id, o, -1}, min(o.Size, maxIndexBytes)
	tail, done, err := a.cache.get(key, size, principal, ahead, func(ctx context.Context) ([]byte, error) {
		tail, err := a.cfg.Store.Get(ctx, o.Key(l.id), o.Size-size, size)
		if err == nil {
			_, err = parseIndex(o, tail)
		}
		return tail, a.downloaded(l, o, len(tail), err)
	})
	if err != nil {
		return nil, done, err
	}
	a.cache.spend(key)
	blocks, _ = parseIndex(o, tail) // the download has verified it
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.indexes == nil || len(l.indexes) >= maxIndexes {
		l.indexes = map[Object][]block{}
	}
	l.indexes[o] = blocks
	return blocks, nil, nil
}

func (a *Archiver) block(l *ledLog, o Object, k block, principal string, ahead bool) ([]byte, <-chan struct{}, error) {
	return a.cache.get(part{l.id, o, k.first}, k.size, principal, ahead, func(ctx context.Context) ([]byte, error) {
		bytes, err := a.cfg.Store.Get(ctx, o.Key(l.id), k.pos, k.size)
		if err == nil {
			err = k.verify(o, bytes, func(recordbatch.Header, []byte) error { return nil })
		}
		return bytes, a.downloaded(l, o, len(bytes), err)
	})
}

// downloaded accounts for a download, and returns its error.
func (a *Archiver) downloaded(l *ledLog, o Object, bytes int, err error) error {
	switch {
	case err == nil:
		a.metrics.read.Add(float64(bytes))
	case errors.Is(err, ErrDamaged) || errors.Is(err, objectstore.ErrNotFound):
		return a.unreadable(l, o.Next-1, fmt.Errorf("%s: %w", o.Key(l.id), err))
	default:
		a.metrics.errors.WithLabelValues("read").Inc()
	}
	return err
}

// unreadable reports damage to the archive, and has the log listed again in case it was repaired.
// It reports nothing if retention or another leader may have deleted the offset during the read.
func (a *Archiver) unreadable(l *ledLog, at topology.Offset, err error) error {
	if start, _ := a.bounds(l.id); at < start || a.lookup(l.id) != l {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.unreadableAt) >= maxRetryDelay {
		l.unreadableAt, l.stale = time.Now(), true
		a.metrics.unreadable.Inc()
		a.cfg.Logger.Error().Err(err).Stringer("log", l.id).Msg("archived records are missing or damaged; consumers wait for them")
	}
	return err
}

// OffsetForTime returns the first archived batch in [from, to) that was appended at ms or later, or to.
func (a *Archiver) OffsetForTime(ctx context.Context, log topology.LogID, from, to topology.Offset, ms int64) (topology.Offset, error) {
	spans, err := a.spans(ctx, log, from, to, func(o Object) int64 { return o.MaxAppendTime })
	for _, span := range spans {
		for at := span.From; span.Bound >= ms && at < span.To; {
			r, err := a.Read(ctx, log, at, span.To, blockBytes, true)
			if err != nil {
				return 0, err
			}
			for _, b := range r.Batches {
				if b.Header.AppendTime() >= ms {
					return max(from, b.Header.BaseOffset), nil
				}
			}
			at = r.Next
		}
	}
	return to, err
}

// TimeSpan is a range of offsets whose timestamps are at most Bound, in ms.
type TimeSpan struct {
	From, To topology.Offset
	Bound    int64
}

// TimeSpans divides the archived offsets [from, to) into spans with a bound on their records' own
// timestamps, so that a search need not download the others.
func (a *Archiver) TimeSpans(ctx context.Context, log topology.LogID, from, to topology.Offset) ([]TimeSpan, error) {
	return a.spans(ctx, log, from, to, func(o Object) int64 { return o.MaxTimestamp })
}

func (a *Archiver) spans(ctx context.Context, log topology.LogID, from, to topology.Offset, bound func(Object) int64) (spans []TimeSpan, _ error) {
	err := a.await(ctx, log, true, func(l *ledLog) (<-chan struct{}, error) {
		l.mu.Lock()
		objects := l.cover[l.search(from):]
		l.mu.Unlock()
		for ; from < to; objects = objects[1:] {
			if len(objects) == 0 || objects[0].First > from {
				return nil, a.unreadable(l, from, fmt.Errorf("offset %d: %w", from, ErrMissing))
			}
			spans = append(spans, TimeSpan{From: from, To: min(objects[0].Next, to), Bound: bound(objects[0])})
			from = objects[0].Next
		}
		return nil, nil
	})
	if err != nil {
		return nil, err
	}
	return spans, nil
}
