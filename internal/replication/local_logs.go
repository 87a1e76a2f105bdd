package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"golang.org/x/sync/errgroup"
)

// localLogs carries out the effects that examine, truncate and fill the local logs. It has no access
// to the Core.
type localLogs struct {
	cfg     *Config
	log     zerolog.Logger
	metrics *metrics

	layouts layoutStore
	replay  replayFilter                                        // used only on the goroutine of Runner.disk
	reading struct{ sealed, led, internal, user chan struct{} } // see readTurn
}

func newLocalLogs(cfg *Config, log zerolog.Logger, metrics *metrics) *localLogs {
	ll := &localLogs{cfg: cfg, log: log, metrics: metrics}
	ll.reading.sealed = make(chan struct{}, 1)
	ll.reading.led = make(chan struct{}, 3) // clients wait for hundreds of these small logs
	ll.reading.internal = make(chan struct{}, 1)
	ll.reading.user = make(chan struct{}, 2) // the source reads one response while the other travels
	return ll
}

// layoutOf returns the layout of a topic, or 0 if it is unknown.
func (ll *localLogs) layoutOf(topic uuid.UUID) topology.Layout {
	if n := ll.layouts.of(topic); n > 0 {
		return n
	}
	return ll.cfg.Topics.Layout(topic)
}

// logsOf lists the stored logs of a range, limited to only unless that is nil. It also reports
// whether the range of every log is known.
func (ll *localLogs) logsOf(of token.Range, only []topology.LogEnd) (list []topology.LogEnd, all bool) {
	if only != nil {
		return slices.DeleteFunc(slices.Clone(only), func(e topology.LogEnd) bool {
			return !of.Contains(e.Token()) || ll.cfg.Store.Info(e.Log).End == 0
		}), true
	}
	all = true
	for _, log := range ll.cfg.Store.Logs() {
		n := ll.layoutOf(log.Topic)
		if !n.Places(log.Partition) {
			if ll.cfg.Topics.Known(log.Topic) != TopicDeleted {
				ll.log.Warn().Stringer("topic", log.Topic).Int32("partition", int32(log.Partition)).
					Msg("partition count unknown; log is not replicated")
				all = false
			}
			continue
		}
		if of.Contains(n.Token(log.Partition)) {
			list = append(list, topology.LogEnd{Log: log, Layout: n})
		}
	}
	return list, all
}

// survey reports the local state of the logs of a generation that opens.
func (ll *localLogs) survey(e *Survey) Surveyed {
	ll.replay.done = true
	logs, all := ll.logsOf(e.Gen.Range, e.Only)
	local := make([]LocalLog, 0, len(logs))
	for _, l := range logs {
		begin, _ := topology.FindEnd(e.Begins, l.Log)
		h := ll.describe(l.Log, l.Layout, e.Gen.Version, begin.End)
		switch {
		case len(e.Gen.Replicas) == 1: // damaged records are lost, but their offsets were assigned
			h.End = max(h.End, h.Last)
		case h.Version < e.Gen.Version && h.Last > begin.End && ll.endsInGap(l.Log, begin.End, h.Last):
			// A gap above the decided end must not keep the log from continuing there.
			if err := ll.cfg.Store.Truncate(l.Log, begin.End); err != nil {
				return Surveyed{ID: e.ID, Err: fmt.Errorf("truncate %s to %d: %w", l.Log, begin.End, err)}
			}
			h.End = begin.End
		}
		local = append(local, h)
	}
	return Surveyed{ID: e.ID, Logs: local, Partial: !all}
}

// Stores reports whether this broker has a log in a range.
func (r *Runner) Stores(of token.Range) bool {
	return slices.ContainsFunc(r.cfg.Store.Logs(), func(log topology.LogID) bool {
		layout := r.local.layouts.of(log.Topic)
		return layout.Places(log.Partition) && of.Contains(layout.Token(log.Partition))
	})
}

// endsInGap reports whether a log that ends at to has no record in [from, to).
func (ll *localLogs) endsInGap(log topology.LogID, from, to topology.Offset) bool {
	gaps := ll.cfg.Store.Gaps(log, to)
	n := len(gaps)
	return n > 0 && gaps[n-1].From <= from && gaps[n-1].To >= to
}

// describe returns the local state of a log whose span of the given version starts at begin. Gaps
// below the high watermark do not limit End. Those records are committed, so repair restores them or
// declares them lost (P6), and neither catch-up nor a decision has to wait for them.
func (ll *localLogs) describe(log topology.LogID, layout topology.Layout, version topology.Version, begin topology.Offset) LocalLog {
	info := ll.cfg.Store.Info(log)
	h := LocalLog{
		Log: log, Layout: layout, Start: info.Start, End: info.End, Last: info.End, Version: info.Version,
		HighWatermark: ll.cfg.Store.HighWatermark(log),
	}
	if info.Version == version {
		for _, gap := range ll.cfg.Store.Gaps(log, info.End) {
			if gap.To > max(begin, h.HighWatermark) && gap.From < h.End {
				h.End = max(begin, gap.From)
				break
			}
		}
	}
	return h
}

// truncate truncates the logs that a decision closes to their decided ends (P4), and fills their
// margins (O21).
func (ll *localLogs) truncate(e *Truncate) (done Truncated) {
	d := &e.Decision
	if d.NoEnds {
		return done
	}
	var closed topology.Version
	for _, id := range d.Closes {
		closed = max(closed, id.Version)
	}
	if ll.replay.skips(ll.cfg.Store, d, closed) && d.Margin == 0 {
		return done
	}
	var margins []topology.LogEnd
	for _, g := range d.Next {
		logs, all := ll.logsOf(g.Range, e.Only)
		done.Partial = done.Partial || !all
		for _, l := range logs {
			end, ok := d.Ended(l.Log)
			if !ok && ll.cfg.Store.HighWatermark(l.Log) > 0 {
				continue // a decision omits a committed log only if its topic is deleted (O2, T3)
			}
			info := ll.cfg.Store.Info(l.Log)
			if ok && info.Version <= closed {
				done.Ended = append(done.Ended, end)
			}
			if err := ll.truncateLog(l.Log, closed, TruncationPoint(d, end, info.End)); err != nil {
				ll.log.Error().Err(err).Stringer("topic", l.Log.Topic).Int32("partition", int32(l.Log.Partition)).
					Msg("failed to truncate a log to the end of its generation; log is rejecting appends")
				done.Failed = append(done.Failed, l.Log)
			} else if d.Margin > 0 && !slices.Contains(e.Blocked, l.Log) {
				margins = append(margins, end)
			}
		}
	}
	if err := FillMargins(ll.cfg.Store, d, closed, margins); err != nil {
		ll.log.Warn().Err(err).Msg("failed to write the margin of a log; leaving it to repair")
	}
	for _, end := range margins {
		if from := d.RecordsEnd(end); from < end.End && ll.cfg.Skipped != nil {
			ll.cfg.Skipped(end.Log, from, end.End)
		}
	}
	return done
}

// truncateLog truncates a log, unless a later span shows that it was truncated before.
func (ll *localLogs) truncateLog(log topology.LogID, closed topology.Version, end topology.Offset) error {
	info := ll.cfg.Store.Info(log)
	end = max(end, info.Start) // a log that missed later spans may start above all its records (P9)
	if info.Version > closed || info.End <= end {
		return nil
	}
	if ll.endsInGap(log, end, info.End) {
		return nil // a later span was truncated already; the gap is for repair
	}
	if ll.cfg.Topics.Known(log.Topic) == TopicDeleted {
		return nil // the log is about to be dropped, and no generation opens during a truncation
	}
	if err := ll.cfg.Store.Truncate(log, end); err != nil {
		return fmt.Errorf("truncate %s from %d to %d: %w", log, info.End, end, err)
	}
	ll.log.Info().Stringer("topic", log.Topic).Int32("partition", int32(log.Partition)).
		Int64("from", int64(info.End)).Int64("to", int64(end)).Msg("truncated an unacknowledged log tail")
	ll.metrics.truncated.Add(float64(info.End - end))
	ll.cfg.OnTruncated(log, end)
	return nil
}

// replayFilter speeds up a restart, at which ownership replays every decision. A decision can
// truncate only the logs whose last version it closes, so most need no look at the logs.
type replayFilter struct {
	done     bool                             // a generation has opened, so logs may have changed
	versions []topology.Version               // the last version of each log, ascending
	closed   map[token.Token]topology.Version // by the decisions so far
}

// skips reports whether d, whose highest closed version is closed, has nothing to truncate.
func (a *replayFilter) skips(store Storage, d *topology.Decision, closed topology.Version) bool {
	if a.done {
		return false
	}
	if a.closed == nil {
		a.closed = map[token.Token]topology.Version{}
		for _, log := range store.Logs() {
			a.versions = append(a.versions, store.Info(log).Version)
		}
		slices.Sort(a.versions)
		a.versions = slices.Compact(a.versions)
	}
	// Joined ranges end at different versions, and a new half has no closed version: take the lowest.
	before := closed
	for _, id := range d.Closes {
		before = min(before, a.closed[id.Start])
	}
	for i := range d.Next {
		before = min(before, a.closed[d.Next[i].Start])
	}
	for i := range d.Next {
		a.closed[d.Next[i].Start] = max(a.closed[d.Next[i].Start], closed)
	}
	at, _ := slices.BinarySearch(a.versions, before+1)
	return at == len(a.versions) || a.versions[at] > closed
}

// setStart moves the start of a log to the leader's (P9). Up to the beginning of the span it may
// pass the local end; within the span it waits for the records in flight.
func (ll *localLogs) setStart(m Mark) {
	info := ll.cfg.Store.Info(m.Log)
	start := min(m.Start, max(info.End, m.Begin))
	if start <= info.Start {
		return
	}
	if err := ll.cfg.Store.SetStart(m.Log, start); err != nil {
		ll.log.Warn().Err(err).Stringer("topic", m.Log.Topic).Int32("partition", int32(m.Log.Partition)).
			Msg("failed to advance the log start offset")
	}
}

const (
	fetchTimeout = 5 * time.Second       // a proposer waits no longer
	busyPause    = 10 * time.Millisecond // before retrying a source that is at its read limit
	busyTimeout  = 5 * time.Second       // before giving up on such a source

	// concurrentFetches is how many logs are fetched at once. Their fills share syncs, and each holds
	// about readBytes.
	concurrentFetches = 16
)

// fetchPieces copies pieces of a sealed generation to this broker, durably (O2).
func (ll *localLogs) fetchPieces(ctx context.Context, e *FetchPieces) *PiecesFetched {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	byLog := map[topology.LogID][]topology.Piece{}
	for _, p := range e.Pieces {
		byLog[p.Log] = append(byLog[p.Log], p)
	}
	copies, ctx := errgroup.WithContext(ctx)
	copies.SetLimit(concurrentFetches)
	for _, pieces := range byLog {
		copies.Go(func() error {
			for _, p := range pieces {
				if err := ll.copyPiece(ctx, e.Gen.ID(), p); err != nil {
					return fmt.Errorf("copy [%d, %d) of %s from broker %d: %w", p.From, p.To, p.Log, p.Source, err)
				}
			}
			return nil
		})
	}
	err := copies.Wait()
	var local []LocalLog
	for _, b := range e.Begins {
		local = append(local, ll.describe(b.Log, b.Layout, e.Gen.Version, b.End))
	}
	return &PiecesFetched{ID: e.ID, Logs: local, Err: err}
}

// copyPiece copies one piece of a sealed generation.
func (ll *localLogs) copyPiece(ctx context.Context, gen topology.GenerationID, p topology.Piece) (err error) {
	if ll.cfg.Streams == nil {
		return errors.New("no source replica to copy from")
	}
	if ll.layouts.of(p.Log.Topic) == 0 { // a restart must be able to place and truncate a new log
		err = ll.layouts.persist(ll.cfg.Ledger, []TopicLayout{{Topic: p.Log.Topic, Layout: p.Layout}})
	}
	if err == nil {
		err = ll.fetchPiece(ctx, fetch{Piece: p, gen: gen, floor: p.From}, func(bytes int) { ll.metrics.copied.Add(float64(bytes)) })
	}
	if err == nil {
		err = ll.checkStored(p)
	}
	if err != nil && ll.cfg.Topics.Known(p.Log.Topic) == TopicDeleted {
		return nil // a deleted topic needs no copy (T3)
	}
	return err
}

// readTurn returns the semaphore under which a fetch reads from its source. A peer serves only a few reads
// at once, so the concurrent fetches of one kind take turns, and overlap mainly their syncs.
func (ll *localLogs) readTurn(f *fetch) chan struct{} {
	switch {
	case f.gen != topology.GenerationID{}:
		return ll.reading.sealed
	case internal(f.Log) && f.led:
		return ll.reading.led
	case internal(f.Log):
		return ll.reading.internal
	}
	return ll.reading.user
}

// checkStored returns an error if a part of a piece is missing.
func (ll *localLogs) checkStored(p topology.Piece) error {
	for _, gap := range ll.cfg.Store.Gaps(p.Log, p.To) {
		if gap.From < p.To && gap.To > p.From {
			return fmt.Errorf("the replica does not have offsets [%d, %d)", max(gap.From, p.From), min(gap.To, p.To))
		}
	}
	return nil
}

// fetch describes the copy of a piece from one source.
type fetch struct {
	topology.Piece
	gen     topology.GenerationID    // if zero, the source returns only records below its high watermark
	floor   topology.Offset          // the first batch may begin before From, but not before this
	led     bool                     // this broker leads the log
	pace    *pacedFetch              // nil: unlimited
	damaged func([]data.OffsetRange) // gets the ranges that the source cannot read; optional
}

// fetchPiece copies and stores the complete batches of a piece. It calls stored after each response.
func (ll *localLogs) fetchPiece(ctx context.Context, f fetch, stored func(bytes int)) error {
	buf := readBufs.take(func(b *readBuf) { b.ref.free = b.free })
	defer buf.free()
	if ll.cfg.Store.Info(f.Log).Start >= f.floor {
		f.floor = 0 // the log may start inside a batch (P9)
	}
	for f.From < f.To {
		res, err := ll.read(ctx, &f, buf)
		if err != nil {
			return err
		}
		var batches [][]byte
		bytes := 0
		for _, batch := range res.Batches {
			h, err := recordbatch.ParseHeader(batch) // FillFrom verifies the checksum
			if err != nil {
				return err
			}
			if h.BaseOffset >= f.floor && h.Next() <= f.To {
				batches = append(batches, batch)
				bytes += len(batch)
			}
		}
		if len(batches) > 0 {
			reserved := f.gen != topology.GenerationID{} || internal(f.Log) // these continue on a full disk (P5)
			if err := ll.cfg.Store.FillFrom(f.Log, batches, res.Compaction, reserved); err != nil {
				return err
			}
		}
		stored(bytes)
		if res.Next <= f.From && res.Ended {
			return &data.OutOfRange{Start: res.Start, End: f.From}
		}
		if res.Next <= f.From {
			return fmt.Errorf("the replica has no records from offset %d", f.From)
		}
		f.From = res.Next
		if f.damaged != nil {
			f.damaged(res.Damaged)
		}
	}
	return nil
}

// read returns the next batches of a fetch, which alias buf. It waits for a source that is busy.
func (ll *localLogs) read(ctx context.Context, f *fetch, buf *readBuf) (Streamed, error) {
	deadline := time.Now().Add(busyTimeout)
	for {
		res, err := ll.readOnce(ctx, f, buf)
		retry := errors.Is(err, topology.ErrBusy) && time.Now().Before(deadline)
		if !retry || !wait.Sleep(ctx, busyPause) {
			return res, err
		}
	}
}

func (ll *localLogs) readOnce(ctx context.Context, f *fetch, buf *readBuf) (res Streamed, err error) {
	turn := ll.readTurn(f)
	turn <- struct{}{}
	defer func() { <-turn }()
	size := readBytes
	if f.pace != nil {
		size, err = f.pace.admit(ctx)
		if err != nil {
			return res, err
		}
	}
	if size > readBytes {
		buf.buf = slices.Grow(buf.buf[:0], maxReadBytes) // once, and not with each larger response
	}
	id := topology.TopicDataID{Log: f.Log, Layout: f.Layout, Generation: f.gen}
	res, buf.buf, err = ll.cfg.Streams.Stream(ctx, f.Source, id, f.From, f.To, size, buf.buf)
	if f.pace != nil {
		f.pace.received(size, res.Batches)
	}
	return res, err
}
