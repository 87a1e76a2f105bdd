package replication

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/wait"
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
//  3. A worker asks each possible source in turn, newest gap first.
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

	throttling sync.Mutex // held during a pause, so that concurrent fetches share the repair rate

	mu   sync.Mutex
	last scanResult // under mu
}

func newRepairer(local *localLogs, core repairCore) *repairer {
	var work [repairClasses]chan struct{}
	for class := range work {
		work[class] = make(chan struct{}, 1)
	}
	return &repairer{
		cfg: local.cfg, log: local.log, metrics: local.metrics, local: local, core: core,
		wake:   make(chan struct{}, 1),
		work:   work,
		losses: NewLosses(),
	}
}

// repairLog is a replicated log whose records below end are committed.
type repairLog struct {
	gen      topology.GenerationID
	sources  []topology.Ordinal
	log      topology.LogID
	layout   topology.Layout
	end      topology.Offset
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

// repairAll tries each gap of a class once, and reports whether nothing is missing any more.
func (r *repairer) repairAll(ctx context.Context, class repairClass) bool {
	logs := slices.DeleteFunc(r.scan(), func(l repairLog) bool { return l.class() != class })
	var mu sync.Mutex // guards complete and rest
	complete := true
	rest := map[topology.GenerationID]int{} // logs that are still to be fetched
	for _, l := range logs {
		rest[l.gen]++
	}

	var fetches errgroup.Group
	fetches.SetLimit(r.concurrency(class))
	for _, l := range logs {
		fetches.Go(func() error {
			repaired := r.repairGaps(ctx, &l)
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

// concurrency returns how many logs to fetch at once. Each fetch reads before it pauses, so those of user
// logs together may run ahead of the repair rate, by up to a second of it.
func (r *repairer) concurrency(class repairClass) int {
	if class != userLogs {
		return concurrentFetches
	}
	return int(min(max(r.rate()/readBytes, 1), concurrentFetches))
}

// rate returns the bytes per second at which user logs are fetched now.
func (r *repairer) rate() int64 { return max(r.cfg.RepairRate, r.cfg.DrainRate()) }

// repairGaps tries each gap of a log once, and reports whether nothing is missing any more.
func (r *repairer) repairGaps(ctx context.Context, l *repairLog) bool {
	complete := true
	for _, gap := range slices.Backward(r.gapsOf(l)) {
		if ctx.Err() != nil {
			return false
		}
		// A full disk fetches nothing (P5), but readers must still learn whether damage is permanent.
		if !l.internal && r.cfg.Store.Admit(readBytes) != nil && len(within(r.cfg.Store.Damaged(l.log), gap)) == 0 {
			complete = false
			continue
		}
		complete = r.repairGap(ctx, l, gap) && complete
	}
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

// repairGap asks the sources in turn, and reports whether the gap is now filled or lost.
func (r *repairer) repairGap(ctx context.Context, l *repairLog, gap data.OffsetRange) bool {
	if r.cfg.Streams == nil {
		return false
	}
	left := []data.OffsetRange{gap}
	search := NewGapSearch(gap, r.cfg.GivenUp, r.cfg.Departed)
	search.foundDamaged(r.cfg.Store.Damaged(l.log))
	for _, source := range l.sources {
		p := topology.Piece{Log: l.log, Layout: l.layout, From: left[0].From, To: left[len(left)-1].To, Source: source}
		err := r.repairFrom(ctx, p, search.foundDamaged)
		var gone *data.OutOfRange
		if errors.As(err, &gone) && p.From < gone.Start && gone.Start < p.To { // the leader will send the new start (P9)
			search.inconclusive = true
			p.From = gone.Start
			err = r.repairFrom(ctx, p, search.foundDamaged)
		}
		if left = r.gapsIn(l, gap); len(left) == 0 {
			r.log.Info().Stringer("topic", l.log.Topic).Int32("partition", int32(l.log.Partition)).
				Int64("from", int64(gap.From)).Int64("to", int64(gap.To)).Int("peer", int(source)).Msg("fetched missing records")
			r.losses.ForgetMisses(l.log, gap)
			r.core.step(Filled{Local: r.local.describe(l.log, l.layout, l.gen.Version, l.end)})
			return true
		}
		search.Asked(p, err)
	}
	for _, piece := range search.Nowhere(left, r.cfg.Margins(l.log)) {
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
	return len(r.gapsIn(l, gap)) == 0
}

// repairFrom fetches a piece from one source. Internal logs are small and are not throttled. It calls
// damaged with the ranges that the source cannot read.
func (r *repairer) repairFrom(ctx context.Context, p topology.Piece, damaged func([]data.OffsetRange)) error {
	callCtx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	// Without a generation, the source returns only records below its high watermark.
	_, err := r.local.fetchPiece(callCtx, topology.GenerationID{}, p, func(res Streamed, bytes int) error {
		damaged(res.Damaged)
		r.metrics.repairedBytes.Add(float64(bytes))
		if internal(p.Log) {
			return nil
		}
		return r.throttle(ctx, int64(bytes))
	})
	return err
}

// throttle waits for the time that fetching so many bytes may take. It rereads the rate every
// second, so that a drain does not wait out a long pause that began at the background rate.
func (r *repairer) throttle(ctx context.Context, bytes int64) error {
	r.throttling.Lock()
	defer r.throttling.Unlock()
	for bytes > 0 {
		rate := r.rate()
		step := min(bytes, rate)
		if !wait.Sleep(ctx, time.Duration(float64(step)/float64(rate)*float64(time.Second))) {
			return ctx.Err()
		}
		bytes -= step
	}
	return nil
}

// watchProgress warns while records are missing and repair fetches none of them (P6).
func (r *repairer) watchProgress(ctx context.Context) {
	var before int64
	for wait.Sleep(ctx, warnEvery) {
		missing := r.lastScan().missing
		if before > 0 && missing >= before {
			r.log.Warn().Int64("missing", missing).Msg("replica cannot catch up: repair is making no progress")
		}
		before = missing
	}
}

// Complete reports whether this broker has all records of a log below end, except lost ones.
func (r *Runner) Complete(log topology.LogID, end topology.Offset) bool {
	return len(r.repair.gapsOf(&repairLog{log: log, end: end})) == 0
}

// HasInternalLogs reports whether this broker leads the range that contains start, and has all records that
// earlier generations wrote to its internal logs (P2, P6).
func (r *Runner) HasInternalLogs(start token.Token) bool {
	v := r.ledAt(start)
	return v != nil && r.CaughtUp(v.id)
}

// CaughtUp is HasInternalLogs for a generation that this broker leads or follows. It does not block.
func (r *Runner) CaughtUp(gen topology.GenerationID) bool { return r.repair.lastScan().complete[gen] }
