package replication

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"golang.org/x/sync/errgroup"
)

const (
	repairEvery = 5 * time.Second // between scans of all logs
	repairRetry = time.Second     // between attempts while records are missing
)

// repairer fetches committed records that are missing or damaged locally (P6):
//
//  1. A scan finds the gaps below the committed ends, and wakes the workers.
//  2. Each repairClass has a worker, so that urgent repairs never queue behind long ones.
//  3. A worker asks each possible source in turn, newest gap first. See userPass for user logs.
//  4. Records that all sources repeatedly lack are declared lost, and consumers skip them (P4).
type repairer struct {
	cfg     *Config
	log     zerolog.Logger
	metrics *metrics
	local   *localLogs
	core    repairCore

	wake   chan struct{}                // requests a scan
	work   [repairClasses]chan struct{} // wakes the worker of each class
	losses *Losses

	// These concern user logs.
	copies   logCopies
	pacer    pacer
	writes   writeRate
	override atomic.Int64 // the rate set at run time, or 0
	speed    atomic.Int64 // bytes per second, recently
	noSource atomic.Bool  // the latest pass received nothing

	copied atomic.Int64 // bytes since nothing was last missing

	internalProgress atomic.Int64 // see Runner.CatchUpProgress

	needed atomic.Pointer[[]topology.Ordinal] // see Runner.NeededBrokers

	mu   sync.Mutex
	last scanResult // under mu
}

func newRepairer(local *localLogs, core repairCore) *repairer {
	r := &repairer{
		cfg: local.cfg, log: local.log, metrics: local.metrics, local: local, core: core,
		wake:   make(chan struct{}, 1),
		losses: NewLosses(),
	}
	for class := range r.work {
		r.work[class] = make(chan struct{}, 1)
	}
	r.pacer.rate = r.rate
	return r
}

// repairLog is a replicated log whose records below end are committed.
type repairLog struct {
	gen      topology.GenerationID
	sources  []topology.Ordinal
	log      topology.LogID
	layout   topology.Layout
	end      topology.Offset
	missing  int64 // offsets, at the time of the scan
	internal bool
	led      bool // this broker leads gen
}

// repairClass is the urgency of a repair.
type repairClass int

const (
	ledInternalLogs      repairClass = iota // groups, queues and coordinators wait for these
	followedInternalLogs                    // a failback waits for these
	userLogs                                // may take hours, and are throttled
	repairClasses
)

func (l *repairLog) class() repairClass {
	switch {
	case !l.internal:
		return userLogs
	case l.led:
		return ledInternalLogs
	}
	return followedInternalLogs
}

// internal reports whether a log belongs to an internal topic, whose ID is derived from its name.
func internal(log topology.LogID) bool { return log.Topic.Version() == 5 }

// run is the worker of a class.
func (r *repairer) run(ctx context.Context, class repairClass) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-r.work[class]:
		case <-ctx.Done():
			return
		}
		if !r.repairAll(ctx, class) {
			timer.Reset(repairRetry)
		}
	}
}

// lacking scans, and returns the logs of a class that have gaps.
func (r *repairer) lacking(class repairClass) []repairLog {
	return slices.DeleteFunc(r.scan(), func(l repairLog) bool { return l.class() != class })
}

// repairAll makes one pass over the gaps of a class, and reports whether nothing is missing any more.
func (r *repairer) repairAll(ctx context.Context, class repairClass) bool {
	logs := r.lacking(class)
	switch {
	case r.cfg.Streams == nil:
		return len(logs) == 0
	case class == userLogs:
		return r.repairUserLogs(ctx, logs)
	}
	return r.repairInternalLogs(ctx, logs)
}

// repairInternalLogs tries each gap once. Internal logs are small, so neither the rate nor a full
// disk holds them up (P5).
func (r *repairer) repairInternalLogs(ctx context.Context, logs []repairLog) bool {
	var mu sync.Mutex // guards complete and rest
	complete := true
	rest := map[topology.GenerationID]int{} // logs that are still to be fetched
	for _, l := range logs {
		rest[l.gen]++
	}

	var fetches errgroup.Group
	fetches.SetLimit(concurrentFetches)
	for _, l := range logs {
		fetches.Go(func() error {
			for _, gap := range slices.Backward(r.gapsOf(&l)) {
				r.repairGap(ctx, &l, gap, nil)
			}
			repaired := len(r.gapsOf(&l)) == 0
			mu.Lock()
			defer mu.Unlock()
			complete = complete && repaired
			rest[l.gen]--
			if rest[l.gen] == 0 {
				r.scan() // groups may be served from this generation now
			}
			return nil
		})
	}
	_ = fetches.Wait()
	return complete
}

// gapsOf lists the gaps of a log below its committed end, except lost records.
func (r *repairer) gapsOf(l *repairLog) []data.OffsetRange {
	return r.gapsIn(l, data.OffsetRange{To: l.end})
}

// gapsIn is gapsOf for a part of the log.
func (r *repairer) gapsIn(l *repairLog, part data.OffsetRange) []data.OffsetRange {
	return r.losses.Repairable(r.cfg.Store, l.log, part)
}

// within clips a list of ranges to part.
func within(list []data.OffsetRange, part data.OffsetRange) []data.OffsetRange {
	var clipped []data.OffsetRange
	for _, r := range list {
		if r.From, r.To = max(r.From, part.From), min(r.To, part.To); r.From < r.To {
			clipped = append(clipped, r)
		}
	}
	return clipped
}

// without takes a range out of a list of ranges.
func without(list []data.OffsetRange, out data.OffsetRange) []data.OffsetRange {
	var rest []data.OffsetRange
	for _, r := range list {
		for _, part := range []data.OffsetRange{{From: r.From, To: min(r.To, out.From)}, {From: max(r.From, out.To), To: r.To}} {
			if part.From < part.To {
				rest = append(rest, part)
			}
		}
	}
	return rest
}

// repairGap asks the sources in turn for a gap, and counts a miss for the parts that none has.
func (r *repairer) repairGap(ctx context.Context, l *repairLog, gap data.OffsetRange, pace *pacedFetch) {
	left := []data.OffsetRange{gap}
	search := NewGapSearch(gap, r.cfg.GivenUp, r.cfg.Departed)
	search.foundDamaged(r.cfg.Store.Damaged(l.log))
	for _, source := range l.sources {
		p := topology.Piece{Log: l.log, Layout: l.layout, From: left[0].From, To: left[len(left)-1].To, Source: source}
		err := r.repairFrom(ctx, fetch{Piece: p, floor: p.From, led: l.led, pace: pace, damaged: search.foundDamaged})
		var gone *data.OutOfRange
		if errors.As(err, &gone) && p.From < gone.Start && gone.Start < p.To { // the leader will send the new start (P9)
			search.inconclusive = true
			p.From = gone.Start
			err = r.repairFrom(ctx, fetch{Piece: p, floor: p.From, led: l.led, pace: pace, damaged: search.foundDamaged})
		}
		if left = r.gapsIn(l, gap); len(left) == 0 {
			r.filled(l, gap, source)
			return
		}
		if ctx.Err() != nil || errors.Is(err, errPassEnded) || errors.Is(err, topology.ErrDiskFull) {
			return // this says nothing about the source
		}
		search.Asked(p, err)
	}
	for _, piece := range search.Nowhere(left, r.cfg.Margins(l.log)) {
		r.recordProgress(l.log) // a few misses settle the piece
		r.losses.RecordMiss(l.log, piece, func() {
			r.metrics.lost.Add(float64(piece.To - piece.From))
			r.log.Error().Stringer("topic", l.log.Topic).Int32("partition", int32(l.log.Partition)).
				Int64("from", int64(piece.From)).Int64("to", int64(piece.To)).Msg("records lost; no broker has a copy")
			for _, run := range within(search.neverStored, piece) { // damaged records may become readable again
				if !l.log.IsInternal() && r.cfg.Skipped != nil {
					r.cfg.Skipped(l.log, run.From, run.To)
				}
			}
		})
	}
}

// filled reports a gap that is now closed.
func (r *repairer) filled(l *repairLog, gap data.OffsetRange, source topology.Ordinal) {
	r.log.Info().Stringer("topic", l.log.Topic).Int32("partition", int32(l.log.Partition)).
		Int64("from", int64(gap.From)).Int64("to", int64(gap.To)).Int("peer", int(source)).Msg("fetched missing records")
	r.losses.ForgetMisses(l.log, gap)
	r.core.step(Filled{Local: r.local.describe(l.log, l.layout, l.gen.Version, l.end)})
}

// repairFrom runs a fetch and counts its bytes.
func (r *repairer) repairFrom(ctx context.Context, f fetch) error {
	return r.local.fetchPiece(ctx, f, func(bytes int) {
		r.metrics.repairedBytes.Add(float64(bytes))
		r.copied.Add(int64(bytes))
		r.recordProgress(f.Log)
	})
}

func (r *repairer) recordProgress(log topology.LogID) {
	if internal(log) {
		r.internalProgress.Add(1)
	}
}

// Complete reports whether this broker has all records in a part of a log, except lost ones.
func (r *Runner) Complete(log topology.LogID, part data.OffsetRange) bool {
	return len(r.repair.losses.Repairable(r.cfg.Store, log, part)) == 0
}

// HasInternalLogs reports whether this broker leads the range that contains start, and has all records that
// earlier generations wrote to its internal logs (P2, P6).
func (r *Runner) HasInternalLogs(start token.Token) bool {
	v := r.ledAt(start)
	return v != nil && r.CaughtUp(v.id)
}

// CaughtUp is HasInternalLogs for a generation that this broker leads or follows. It does not block.
func (r *Runner) CaughtUp(gen topology.GenerationID) bool { return r.repair.lastScan().complete[gen] }

// CatchUpProgress returns a count that grows whenever the repair of an internal log copies records, or
// finds that no broker has them. It does not block.
func (r *Runner) CatchUpProgress() int64 { return r.repair.internalProgress.Load() }
