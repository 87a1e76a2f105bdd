package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/wait"
)

// layoutOf returns the layout of a topic, or 0 if it is unknown.
func (r *Runner) layoutOf(topic uuid.UUID) topology.Layout {
	if n := r.layouts.of(topic); n > 0 {
		return n
	}
	return r.cfg.Topics.Layout(topic)
}

// logsOf lists the stored logs of a range, limited to only unless that is nil. It also reports
// whether the range of every log is known.
func (r *Runner) logsOf(of token.Range, only []topology.LogEnd) (list []topology.LogEnd, all bool) {
	if only != nil {
		return slices.DeleteFunc(slices.Clone(only), func(e topology.LogEnd) bool {
			return !of.Contains(e.Token()) || r.cfg.Store.Info(e.Log).End == 0
		}), true
	}
	all = true
	for _, log := range r.cfg.Store.Logs() {
		n := r.layoutOf(log.Topic)
		if !n.Places(log.Partition) {
			if r.cfg.Topics.Known(log.Topic) != TopicDeleted {
				r.log.Warn().Stringer("topic", log.Topic).Int32("partition", int32(log.Partition)).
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
func (r *Runner) survey(e *Survey) Surveyed {
	r.again.over = true
	logs, all := r.logsOf(e.Gen.Range, e.Only)
	held := make([]Held, 0, len(logs))
	for _, l := range logs {
		begin, _ := topology.FindEnd(e.Begins, l.Log)
		h := r.held(l.Log, l.Layout, e.Gen.Version, begin.End)
		switch {
		case len(e.Gen.Replicas) == 1: // damaged records are lost, but their offsets were assigned
			h.End = max(h.End, h.Last)
		case h.Version < e.Gen.Version && h.Last > begin.End && r.vacant(l.Log, begin.End, h.Last):
			// A gap above the decided end must not keep the log from continuing there.
			if err := r.cfg.Store.Truncate(l.Log, begin.End); err != nil {
				return Surveyed{ID: e.ID, Err: fmt.Errorf("truncate %s to %d: %w", l.Log, begin.End, err)}
			}
			h.End = begin.End
		}
		held = append(held, h)
	}
	return Surveyed{ID: e.ID, Held: held, Partly: !all}
}

// UnlessReplica runs fn unless a generation that contains at is open here. No generation opens
// meanwhile, so a replica never counts on records that fn deletes (P6). It returns fn's result, or
// false if fn did not run or ctx ended.
func (r *Runner) UnlessReplica(ctx context.Context, at token.Token, fn func() bool) bool {
	result := make(chan bool, 1)
	r.disk.do(func(context.Context) { // the queue of survey, which opens generations
		r.mu.Lock()
		replica := slices.ContainsFunc(r.core.order, func(g *gen) bool { return g.g.Contains(at) })
		r.mu.Unlock()
		result <- !replica && fn()
	})
	select {
	case ok := <-result:
		return ok
	case <-ctx.Done():
		return false
	}
}

// vacant tells whether nothing is held of [from, to) of a log, which ends at to.
func (r *Runner) vacant(log topology.LogID, from, to topology.Offset) bool {
	gaps := r.cfg.Store.Gaps(log, to)
	n := len(gaps)
	return n > 0 && gaps[n-1].From <= from && gaps[n-1].To >= to
}

// held is what is held of a log: End is where the stretch of version, which begins at begin, is without a gap.
// Gaps below the high watermark do not count. Those records are committed, so repair restores them or
// declares them lost (P6), and neither catch-up nor a decision has to wait for them.
func (r *Runner) held(log topology.LogID, layout topology.Layout, version topology.Version, begin topology.Offset) Held {
	info := r.cfg.Store.Info(log)
	h := Held{
		Log: log, Layout: layout, Start: info.Start, End: info.End, Last: info.End, Version: info.Version,
		HighWatermark: r.cfg.Store.HighWatermark(log),
	}
	if info.Version == version {
		for _, gap := range r.cfg.Store.Gaps(log, info.End) {
			if gap.To > max(begin, h.HighWatermark) && gap.From < h.End {
				h.End = max(begin, gap.From)
				break
			}
		}
	}
	return h
}

// cut truncates the logs that d closes to where it ends them (P4).
func (r *Runner) cut(d *topology.Decision, only []topology.LogEnd) (done CutDone) {
	if d.NoEnds {
		return done
	}
	var closed topology.Version
	for _, id := range d.Closes {
		closed = max(closed, id.Version)
	}
	if r.again.nothing(r.cfg.Store, d, closed) {
		return done
	}
	for _, g := range d.Next {
		logs, all := r.logsOf(g.Range, only)
		done.Partly = done.Partly || !all
		for _, l := range logs {
			end, ok := d.Ended(l.Log)
			if !ok && r.cfg.Store.HighWatermark(l.Log) > 0 {
				continue // what is on a majority is named, unless its topic was deleted, which those who promised know already (O2, T3)
			}
			if ok && r.cfg.Store.Info(l.Log).Version <= closed {
				done.Ended = append(done.Ended, end)
			}
			if err := r.cutLog(l.Log, closed, end.End); err != nil {
				r.log.Error().Err(err).Stringer("topic", l.Log.Topic).Int32("partition", int32(l.Log.Partition)).
					Msg("failed to truncate a log to the end of its generation; log is rejecting appends")
				done.Failed = append(done.Failed, l.Log)
			}
		}
	}
	return done
}

// again is for the decisions that come again at a start, all there ever were: it passes over those of generations that no log
// ends in, as only the one that closed what a log ends in can have something to cut there.
type again struct {
	over     bool                             // a generation opens: from now on logs may be written
	versions []topology.Version               // of the ends of all logs, ascending
	closed   map[token.Token]topology.Version // by the decisions so far
}

func (a *again) nothing(store Storage, d *topology.Decision, closed topology.Version) bool {
	if a.over {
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
	// What was joined ended at different versions, and what is split had no closed version of its own: the lowest counts.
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

// cutLog cuts a log, unless it holds a later stretch: then it was cut before.
func (r *Runner) cutLog(log topology.LogID, closed topology.Version, end topology.Offset) error {
	info := r.cfg.Store.Info(log)
	end = max(end, info.Start) // a log that missed later stretches may begin above all that it ever held (P9)
	if info.Version > closed || info.End <= end {
		return nil
	}
	if r.vacant(log, end, info.End) {
		return nil // a later stretch was held and cut: nothing is left above end, and what was decided there is missing
	}
	if err := r.cfg.Store.Truncate(log, end); err != nil {
		return fmt.Errorf("truncate %s from %d to %d: %w", log, info.End, end, err)
	}
	r.log.Info().Stringer("topic", log.Topic).Int32("partition", int32(log.Partition)).
		Int64("from", int64(info.End)).Int64("to", int64(end)).Msg("truncated an unacknowledged log tail")
	r.metrics.cut(info.End - end)
	r.cfg.OnCut(log, end)
	return nil
}

// moveStarts moves the starts of logs.
func (r *Runner) moveStarts(ctx context.Context) {
	r.mu.Lock()
	moving := r.moving
	r.moving = map[topology.LogID]Mark{}
	r.mu.Unlock()
	for _, m := range moving {
		if ctx.Err() != nil {
			return // the leader tells again
		}
		r.setStart(m)
	}
}

// setStart moves the start of a log to where its leader has it (P9). Below the begin of the stretch it may be above all that
// is held here; in the stretch it waits for what is on its way.
func (r *Runner) setStart(m Mark) {
	info := r.cfg.Store.Info(m.Log)
	start := min(m.Start, max(info.End, m.Begin))
	if start <= info.Start {
		return
	}
	if err := r.cfg.Store.SetStart(m.Log, start); err != nil {
		r.log.Warn().Err(err).Stringer("topic", m.Log.Topic).Int32("partition", int32(m.Log.Partition)).
			Msg("failed to advance the log start offset")
	}
}

// watchStarts tells the Core where retention has moved the starts of the logs that are led here (P9).
func (r *Runner) watchStarts(ctx context.Context) {
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	var seen uint64
	var views *[]view
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		// After a generation change, the store may be ahead of the decided starts.
		moves, current := r.cfg.Store.StartMoves(), r.views.Load()
		if moves == seen && (moves == 0 || current == views) {
			continue
		}
		seen, views = moves, current
		for _, log := range r.led() {
			if start := r.cfg.Store.Info(log.Log).Start; start > log.Start {
				r.step(StartMoved{Log: log.Log, Start: start})
			}
		}
	}
}

// led lists the logs of the generations that are led here, with the starts that the Core knows.
func (r *Runner) led() []topology.LogEnd {
	r.mu.Lock()
	defer r.mu.Unlock()
	var logs []topology.LogEnd
	for _, g := range r.core.order {
		if g.role == roleLeader && !g.sealed {
			logs = append(logs, withEnds(g.idle, g.activeEnds())...)
		}
	}
	return logs
}

// readBuf is a buffer for chunks that are read for a follower.
type readBuf struct {
	ref    Ref
	buf    []byte
	chunks []ReadChunk
}

var readBufs sync.Pool

func takeReadBuf() *readBuf {
	if b, ok := readBufs.Get().(*readBuf); ok {
		return b
	}
	b := &readBuf{}
	b.ref.free = func() {
		if cap(b.buf) <= frameBytes {
			readBufs.Put(b)
		}
	}
	return b
}

// read reads chunks for a follower that is behind (P3).
func (r *Runner) read(e *Read) {
	b := takeReadBuf()
	b.ref.holders.Store(1)
	res, buf, err := r.cfg.Store.ReadTo(e.Log, e.From, e.To, e.Max, b.buf)
	b.buf, b.chunks = buf, b.chunks[:0]
	for _, c := range res.Chunks {
		b.chunks = append(b.chunks, ReadChunk{Base: c.Header.BaseOffset, Next: c.Header.Next(), Batch: c.Bytes})
	}
	if slices.ContainsFunc(slices.Concat(res.Damaged, res.Missing), func(hole data.OffsetRange) bool { return hole.From == e.From }) {
		// A follower cannot skip offsets within a generation, and these may be lost. In the next
		// generation it continues at the decided end, and repair takes care of the rest (P3).
		r.owner.do(func(context.Context) { r.cfg.Owner.CannotWrite(e.Gen, "a lagging follower needs damaged records") })
	}
	if err == nil && len(res.Chunks) == 0 {
		err = fmt.Errorf("no readable records in [%d, %d) of %s", e.From, e.To, e.Log)
	}
	var gone *data.OutOfRange
	if err != nil && !errors.As(err, &gone) && r.cfg.Topics.Known(e.Log.Topic) != TopicDeleted {
		r.log.Warn().Err(err).Stringer("topic", e.Log.Topic).Int32("partition", int32(e.Log.Partition)).
			Msg("failed to read record batches for a lagging follower")
	}
	start := topology.Offset(0)
	if errors.As(err, &gone) {
		start = gone.Start
	}
	r.metrics.caughtUp(b.chunks)
	r.step(&ChunksRead{ID: e.ID, Start: start, Chunks: b.chunks, Ref: &b.ref, Err: err})
}

// fetchTimeout bounds a copy: the proposer does not wait longer.
const fetchTimeout = 5 * time.Second

// busyPause is how long a source is left alone that answers as many as it can. Those may be consumers who read what is missing here,
// for as long as it is.
const busyPause = 10 * time.Millisecond

// fetchPieces copies pieces of a sealed generation to this broker, durably (O2).
func (r *Runner) fetchPieces(ctx context.Context, e *FetchPieces) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	var err error
	for _, p := range e.Pieces {
		if r.cfg.Streams == nil {
			err = errors.New("no source replica to copy from")
			break
		}
		if r.layouts.of(p.Log.Topic) == 0 { // the log may be new here, and must be found on the ring after a restart: it may have to be cut
			err = r.layouts.persist(r.cfg.Ledger, []TopicLayout{{Topic: p.Log.Topic, Layout: p.Layout}})
		}
		if err == nil {
			var bytes int64
			bytes, err = r.fetchPiece(ctx, e.Gen.ID(), p, nil)
			r.metrics.copied.Add(float64(bytes))
		}
		if err == nil {
			err = r.lacks(p)
		}
		if err != nil && r.cfg.Topics.Known(p.Log.Topic) == TopicDeleted {
			err = nil // T3: nobody holds it any more, and nobody will miss it
		}
		if err != nil {
			err = fmt.Errorf("copy [%d, %d) of %s from broker %d: %w", p.From, p.To, p.Log, p.Source, err)
			break
		}
	}
	var held []Held
	for _, b := range e.Begins {
		held = append(held, r.held(b.Log, b.Layout, e.Gen.Version, b.End))
	}
	r.step(&PiecesFetched{ID: e.ID, Held: held, Err: err})
}

// lacks tells what of a piece is not held here; nil: nothing.
func (r *Runner) lacks(p topology.Piece) error {
	for _, gap := range r.cfg.Store.Gaps(p.Log, p.To) {
		if gap.From < p.To && gap.To > p.From {
			return fmt.Errorf("the replica does not have offsets [%d, %d)", max(gap.From, p.From), min(gap.To, p.To))
		}
	}
	return nil
}

// fetchPiece copies a piece and stores it, clipped to whole chunks in [From, To). It returns the bytes that came. each,
// unless nil, is called after each response.
func (r *Runner) fetchPiece(ctx context.Context, gen topology.GenerationID, p topology.Piece, each func(res Streamed, bytes int) error) (int64, error) {
	var total int64
	var buf []byte
	id := topology.TopicDataID{Log: p.Log, Layout: p.Layout, Generation: gen}
	first := p.From
	if r.cfg.Store.Info(p.Log).Start >= first {
		first = 0 // the log may start in the midst of a chunk (P9)
	}
	for from := p.From; from < p.To; {
		res, b, err := r.cfg.Streams.Stream(ctx, p.Source, id, from, p.To, readBytes, buf)
		buf = b
		if errors.Is(err, topology.ErrBusy) && wait.Sleep(ctx, busyPause) {
			continue
		}
		if err != nil {
			return total, err
		}
		var batches [][]byte
		bytes := 0
		for _, batch := range res.Chunks {
			h, err := recordbatch.Check(batch)
			if err != nil {
				return total, err
			}
			if h.BaseOffset >= first && h.Next() <= p.To {
				batches = append(batches, batch)
				bytes += len(batch)
			}
		}
		if len(batches) > 0 {
			reserved := gen != topology.GenerationID{} || internal(p.Log) // these continue on a full disk (P5)
			if err := r.cfg.Store.FillFrom(p.Log, batches, res.Compaction, reserved); err != nil {
				return total, err
			}
		}
		total += int64(bytes)
		if res.Next <= from && res.Ended {
			return total, &data.OutOfRange{Start: res.Start, End: from}
		}
		if res.Next <= from {
			return total, fmt.Errorf("the replica has no records from offset %d", from)
		}
		from = res.Next
		if each != nil {
			if err := each(res, bytes); err != nil {
				return total, err
			}
		}
	}
	return total, nil
}
