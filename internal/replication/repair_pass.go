package replication

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"golang.org/x/sync/errgroup"
)

// extentBytes lists the sizes of a log's successive extents. The last one repeats.
var extentBytes = [...]int64{1 << 20, 4 << 20, 16 << 20, 64 << 20}

const (
	bulkFetches    = 8        // large logs that are copied at once, at most
	ratePerBulkLog = 16 << 20 // bytes per second that justify each of them

	quickRead = 250 * time.Millisecond

	assumedRecordBytes = 1 << 10 // orders the logs whose size is unknown
)

var errPassEnded = errors.New("the repair pass has ended")

// userPass copies user logs for a few seconds, in the order that helps most (P6):
//
//  1. It measures the gaps, and sorts the logs by their missing bytes, smallest first.
//  2. It copies the newest extent of each log. That completes the small logs, and gives the others
//     the records that consumers and deduplication read.
//  3. It copies the rest, a few logs at a time, so that former replicas can soon delete some.
//  4. It ends after repairEvery, so that new gaps and failed logs never wait for a long copy.
//
// An extent is a part of a gap. Extents go from the newest to the oldest, but each is fetched in
// ascending order, because it becomes a segment file.
type userPass struct {
	*repairer

	deadline atomic.Pointer[time.Time] // see startClock
	ended    atomic.Bool               // a fetch has stopped at the deadline
	quick    atomic.Bool               // the latest read was fast enough for the largest one not to time out
}

// repairUserLogs runs a userPass, and reports whether nothing is missing any more.
func (r *repairer) repairUserLogs(ctx context.Context, logs []repairLog) bool {
	r.copies.keepOnly(logs)
	if len(logs) == 0 {
		r.noSource.Store(false)
		return true
	}
	r.measure(ctx, logs)
	r.scan() // publishes the sizes
	slices.SortStableFunc(logs, func(a, b repairLog) int { return cmp.Compare(r.weight(&a), r.weight(&b)) })

	p := &userPass{repairer: r}
	p.each(ctx, logs, min(r.rate()/readBytes, concurrentFetches), func(l *repairLog) {
		if r.copies.of(l.log).extents == 0 {
			p.copyExtent(ctx, l, readBytes)
		}
	})
	p.each(ctx, logs, min(r.rate()/ratePerBulkLog, bulkFetches), func(l *repairLog) { p.copyRest(ctx, l) })

	if p.ended.Load() {
		wait.Signal(r.work[userLogs])
	}
	complete := len(r.lacking(userLogs)) == 0
	r.noSource.Store(!complete && p.deadline.Load() == nil)
	return complete
}

func (r *repairer) weight(l *repairLog) int64 {
	bytes := r.copies.of(l.log).estimate(l.missing)
	if bytes < 0 {
		return l.missing * assumedRecordBytes
	}
	return bytes
}

// each calls fn for the logs in order, for some at once, until the pass ends.
func (p *userPass) each(ctx context.Context, logs []repairLog, concurrency int64, fn func(*repairLog)) {
	var running errgroup.Group
	running.SetLimit(int(max(concurrency, 1)))
	for i := range logs {
		if p.ended.Load() || ctx.Err() != nil {
			break
		}
		running.Go(func() error {
			fn(&logs[i])
			return nil
		})
	}
	_ = running.Wait()
}

// copyRest copies extents while that succeeds. It then tries each remaining gap as a whole, which
// also finds the records that are lost.
func (p *userPass) copyRest(ctx context.Context, l *repairLog) {
	for more := true; more; {
		more = p.copyExtent(ctx, l, maxReadBytes)
	}
	for _, gap := range slices.Backward(p.gapsOf(l)) {
		// Even without space, readers must learn whether damage is permanent.
		damaged := len(within(p.cfg.Store.Damaged(l.log), gap)) > 0
		p.repairGap(ctx, l, gap, &pacedFetch{pass: p, maxBytes: maxReadBytes, ignoresSpace: damaged})
	}
}

// copyExtent fetches the newest missing extent of a log, and reports whether it stored one.
func (p *userPass) copyExtent(ctx context.Context, l *repairLog, maxBytes int) bool {
	gaps := p.gapsOf(l)
	state := p.copies.of(l.log)
	if len(gaps) == 0 || state.offsets == 0 {
		return false
	}
	gap := gaps[len(gaps)-1]
	extent := state.nextExtent(gap)
	sources := l.sources
	if i := slices.Index(sources, state.source); state.extents > 0 && i > 0 {
		sources = slices.Concat(sources[i:], sources[:i]) // a source that hangs delays only one extent
	}
	for _, source := range sources {
		piece := topology.Piece{Log: l.log, Layout: l.layout, From: extent.From, To: extent.To, Source: source}
		err := p.repairFrom(ctx, fetch{Piece: piece, floor: gap.From, pace: &pacedFetch{pass: p, maxBytes: maxBytes}})
		left := p.gapsIn(l, extent)
		if len(left) == 0 {
			p.copies.update(l.log, func(c *logCopy) {
				c.extents++
				c.source = source
			})
			if len(p.gapsIn(l, gap)) == 0 {
				p.filled(l, gap, source)
			}
			return true
		}
		if errors.Is(err, errPassEnded) {
			break
		}
		extent.From = left[0].From
	}
	return false
}

// nextExtent returns the part of a gap to copy next. It leaves no remainder smaller than itself.
func (c logCopy) nextExtent(gap data.OffsetRange) data.OffsetRange {
	bytes := extentBytes[min(c.extents, len(extentBytes)-1)]
	if c.estimate(int64(gap.To-gap.From)) > 2*bytes {
		offsets := float64(bytes) / float64(c.bytes) * float64(c.offsets)
		gap.From = gap.To - max(1, topology.Offset(offsets))
	}
	return gap
}

// startClock sets the deadline when the pass first receives records or waits for the rate. Logs
// whose sources time out thus cannot use up every pass.
func (p *userPass) startClock() {
	p.deadline.CompareAndSwap(nil, new(time.Now().Add(repairEvery)))
	p.noSource.Store(false)
}

// pacedFetch applies the rate, the free space and the deadline of a pass to the reads of a fetch.
type pacedFetch struct {
	pass         *userPass
	maxBytes     int // of a read
	ignoresSpace bool

	began time.Time // of the latest read
}

// admit waits until the next read may begin, and returns its size.
func (f *pacedFetch) admit(ctx context.Context) (int, error) {
	p := f.pass
	for {
		deadline := p.deadline.Load()
		if deadline != nil && time.Now().After(*deadline) {
			p.ended.Store(true)
			return 0, errPassEnded
		}
		limit := int64(readBytes)
		if p.quick.Load() {
			limit = int64(f.maxBytes)
		}
		if !f.ignoresSpace {
			// Concurrent fetches have not all stored their reads yet, so each gets a share.
			limit = min(limit, p.usableSpace(p.cfg.Store.DiskUsage())/concurrentFetches)
		}
		if limit <= 0 {
			return 0, topology.ErrDiskFull
		}
		bytes, pause := p.pacer.reserve(int(limit))
		if bytes > 0 {
			f.began = time.Now()
			return bytes, nil
		}
		p.startClock()
		if !wait.Sleep(ctx, pause) {
			return 0, ctx.Err()
		}
	}
}

// received accounts for the result of an admitted read.
func (f *pacedFetch) received(admitted int, batches [][]byte) {
	f.pass.quick.Store(time.Since(f.began) < quickRead)
	bytes := 0
	for _, batch := range batches {
		bytes += len(batch)
	}
	f.pass.pacer.settle(admitted, bytes)
	if bytes > 0 {
		f.pass.startClock()
	}
}
