package data

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/checkpoint"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/span"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// filler stores batches from other replicas below the end of a log (P6), under flushMu:
//
//  1. Plan where each batch goes, and sync the log.
//  2. Overwrite damaged bytes in place where the batches fit.
//  3. Durably turn the other damaged ranges that the batches touch into gaps.
//  4. Write and sync the batches for gaps. Until step 5 recovery ignores them, because a segment
//     ends where a gap begins.
//  5. Store a checkpoint without those gaps, then publish the batches to readers.
type filler struct {
	db          checkpoint.DB
	writes      *writeState
	checkpoints *checkpointer

	gaps      *fillQueue[*gapFill]
	tails     *fillQueue[[]*Append]
	unsavedMu sync.Mutex // guards checkpoints.unsaved among the fills of a group
}

// FillFrom durably stores another replica's batches where this log lacks them (P6): in gaps, over damage,
// or after the end. They must be ascending, and carry their offsets and versions. Batches that are
// present or below the start are skipped, so a fill may be repeated. A call costs two syncs and a
// database write, so it should pass a few MiB. Concurrent calls wait for the disk together.
//
// A batch that overlaps stored ones, or whose version is out of order, yields ErrMisplaced. The other
// errors are those of Commit. After an error, some of the batches may be stored.
//
// source is the compaction state of that replica. Batches that may hold deleted keys are ignored, and
// topology.ErrUnavailable means that the source has to finish a pass first (C4). With reserved, a fill
// may use the disk reserve, as internal logs and decisions must (P5).
func (s *Store) FillFrom(id topology.LogID, batches [][]byte, source topology.Compaction, reserved bool) error {
	if err := s.fill(id, batches, source, reserved); err != nil {
		return fmt.Errorf("fill %s: %w", id, err)
	}
	return nil
}

type fillBatch struct {
	recordbatch.Header
	bytes []byte
}

func (s *Store) fill(id topology.LogID, raw [][]byte, source topology.Compaction, reserved bool) error {
	batches, size, err := checkFill(raw)
	if err != nil || len(batches) == 0 {
		return err
	}
	l := s.logs.getOrCreate(id)
	if l == nil {
		return topology.ErrUnknownTopic
	}
	if reserved {
		err = s.reserve.EnsureLast(size) // a range needs these records before it can delete anything
	} else {
		err = s.reserve.Admit(size)
	}
	if err == nil {
		err = s.AdvanceCompaction(id, source.Target, source.Horizon)
	}
	if err != nil {
		return err
	}
	// A sealed range waits for the copy of its tails (O2), so that must not queue behind a checkpoint.
	// Batches above the end and the compaction target are ordinary appends.
	if batches[0].BaseOffset >= max(l.info().End, compactionOf(l).Target) {
		return s.fillTail(l, batches, reserved)
	}
	request := &gapFill{log: l, batches: batches, source: source}
	s.filler.gaps.do(id, request, s.fillGaps)
	if request.err != nil || len(request.tail) == 0 {
		return request.err
	}
	return s.fillTail(l, request.tail, reserved)
}

// gapFill is a fill that may have batches below the end of its log.
type gapFill struct {
	log     *log
	batches []fillBatch
	source  topology.Compaction

	tail []fillBatch // the batches that remain to be appended
	err  error
}

// fillGaps runs a group of fills, each of another log, concurrently under one hold of flushMu.
func (s *Store) fillGaps(take func() []*gapFill) {
	s.checkpoints.flushMu.Lock()
	defer s.checkpoints.flushMu.Unlock()
	group := take()
	for _, f := range group { // one at a time, because this may take a checkpoint
		f.batches, f.err = s.compactor.admitCopy(f.log, f.batches, f.source)
	}
	var running sync.WaitGroup
	for _, f := range group {
		if f.err == nil {
			running.Go(func() { f.tail, f.err = s.filler.fillBelowEnd(f.log, f.batches) })
		}
	}
	running.Wait()
}

// checkFill verifies the batches, and returns them with their total size.
func checkFill(raw [][]byte) (_ []fillBatch, size int64, _ error) {
	batches := make([]fillBatch, 0, len(raw))
	next := topology.Offset(0)
	for _, b := range raw {
		h, err := checkBatch(b)
		if errors.Is(err, recordbatch.ErrShort) {
			err = fmt.Errorf("%w: %w", recordbatch.ErrCorrupt, err)
		}
		if err != nil {
			return nil, 0, err
		}
		if h.BaseOffset < next || h.BaseOffset > maxOffset {
			return nil, 0, fmt.Errorf("%w: batch at %d follows a batch that ends at %d", ErrMisplaced, h.BaseOffset, next)
		}
		batches = append(batches, fillBatch{h, b})
		next = h.Next()
		size += int64(len(b))
	}
	return batches, size, nil
}

// fillBelowEnd stores the batches below the log end, and returns the rest. The caller holds flushMu.
func (f *filler) fillBelowEnd(l *log, batches []fillBatch) ([]fillBatch, error) {
	plan, tail, err := f.planFill(l, batches)
	if err != nil || plan == nil {
		return tail, err
	}
	defer func() {
		f.writes.commitMu.Lock()
		l.fillVersion = 0
		f.writes.commitMu.Unlock()
	}()
	if len(plan.flush.segs) > 0 { // the checkpoint below must not be ahead of the files
		f.checkpoints.flushAll([]*logFlush{plan.flush})
		if err := f.writes.recordFlushed([]*logFlush{plan.flush}); err != nil {
			return nil, fmt.Errorf("%w: %w", topology.ErrUnavailable, err)
		}
	}
	for _, m := range plan.overwrites {
		if err := m.write(l); err != nil {
			return nil, writeFailed(err)
		}
	}
	if err := f.convertLost(l, plan); err != nil {
		return nil, writeFailed(err)
	}
	if len(plan.runs) == 0 {
		return tail, nil
	}
	err = plan.writeRuns()
	if err == nil {
		err = f.checkpointRuns(l, plan)
	}
	if err != nil {
		f.writes.commitMu.Lock()
		l.strayFiles = true   // the next write removes the new files first
		f.writes.markDirty(l) // the failed checkpoint may be durable, so overwrite it
		f.writes.commitMu.Unlock()
		return nil, writeFailed(err)
	}
	f.publishRuns(l, plan)
	plan.saveIndexes()
	return tail, nil
}

// writeFailed classifies an error of the disk or the database.
func writeFailed(err error) error {
	if vfs.IsNoSpace(err) {
		return fmt.Errorf("%w: %w", topology.ErrDiskFull, err)
	}
	return fmt.Errorf("%w: %w", topology.ErrUnavailable, err)
}

// fillTail durably appends the batches that lie after the log end.
func (s *Store) fillTail(l *log, batches []fillBatch, reserved bool) error {
	for len(batches) > 0 {
		n := 1
		for n < len(batches) && batches[n].BaseOffset == batches[n-1].Next() && batches[n].Version == batches[0].Version {
			n++
		}
		appends := make([]*Append, n)
		for i, c := range batches[:n] {
			appends[i] = &Append{Log: l.id, Version: c.Version, Batch: c.bytes, Internal: reserved, Placed: true, Base: c.BaseOffset}
		}
		s.filler.tails.do(l.id, appends, func(take func() [][]*Append) { s.Commit(slices.Concat(take()...)) })
		for _, a := range appends {
			if a.Err != nil {
				return a.Err
			}
		}
		batches = batches[n:]
	}
	if s.cfg.Flush == FlushAlways {
		return nil
	}
	if err := s.checkpoints.run(false); err != nil {
		return fmt.Errorf("%w: %w", topology.ErrOutcomeUnknown, err)
	}
	return nil
}

// fillPlan assigns the batches of one fill to files.
type fillPlan struct {
	log        *log
	lost       []segment.Damage // ranges that become gaps first
	overwrites []overwrite      // in place of damaged bytes
	runs       []fillRun        // into gaps
	flush      *logFlush        // of the log when the plan was made
	newDir     bool
}

// fillRun is a run of consecutive batches that starts a segment or extends one.
type fillRun struct {
	batches []fillBatch
	size    int64
	into    *segment.Segment // the segment to extend, or nil
	pos     int64            // position in it; set by writeRuns
}

// overwrite is a run of batches that replaces damaged bytes.
type overwrite struct {
	damage  segment.Damage
	seg     *segment.Segment
	batches []fillBatch
}

// planFill returns the plan, or nil if it is empty, and the batches after the log end.
func (f *filler) planFill(l *log, batches []fillBatch) (*fillPlan, []fillBatch, error) {
	f.writes.commitMu.Lock()
	defer f.writes.commitMu.Unlock()
	switch {
	case f.writes.closed:
		return nil, nil, fmt.Errorf("%w: %w", topology.ErrUnavailable, errClosed)
	case l.dropped:
		return nil, nil, topology.ErrUnknownTopic
	case l.failed != nil:
		return nil, nil, fmt.Errorf("%w: log is being repaired: %w", topology.ErrUnavailable, l.failed)
	}
	plan := &fillPlan{log: l}
	tail, err := plan.assign(batches)
	if err != nil || len(plan.runs)+len(plan.overwrites) == 0 {
		return nil, tail, err
	}
	plan.flush = l.capture()
	for _, run := range plan.runs {
		l.fillVersion = max(l.fillVersion, run.batches[len(run.batches)-1].Version)
	}
	return plan, tail, nil
}

// assign adds the batches below the log end to p, and returns the rest. The caller holds commitMu.
func (p *fillPlan) assign(batches []fillBatch) (tail []fillBatch, err error) {
	p.log.mu.Lock()
	defer p.log.mu.Unlock()
	if err := p.log.load(); err != nil {
		return nil, fmt.Errorf("%w: %w", topology.ErrUnavailable, err)
	}
	if p.log.strayFiles {
		if err := p.log.removeStrayFiles(); err != nil {
			return nil, writeFailed(err)
		}
	}
	p.newDir = p.log.newDir || len(p.log.segs) == 0
	p.log.openGapAtStart(batches)
	largest, _ := p.log.segmentLimits()
	table, holes := p.log.spans, p.log.gaps
	for _, d := range p.log.damaged {
		if d.To > p.log.start && (d.Base < 0 || d.Pos == d.End) && slices.ContainsFunc(batches, func(c fillBatch) bool { return c.BaseOffset < d.To && d.From < c.Next() }) {
			p.lost = append(p.lost, d)
			holes.Add(max(d.From, p.log.start), d.To)
		}
	}
	for i, c := range batches {
		switch gap, ok := holes.At(max(c.BaseOffset, p.log.start)); {
		case c.Next() <= p.log.start:
		case c.BaseOffset >= p.log.end:
			return batches[i:], p.checkOverwrites()
		case ok && c.Next() <= gap.To && (c.BaseOffset >= gap.From || p.log.segmentFor(c.BaseOffset) < 0):
			held := gap.To
			if held == p.log.end {
				held = maxOffset
			}
			if !table.Insert(c.Version, c.BaseOffset, c.Next(), held) {
				return nil, fmt.Errorf("%w: version %d at %d is out of order with the adjacent batches", ErrMisplaced, c.Version, c.BaseOffset)
			}
			p.addToRun(c, largest)
		default:
			if err := p.addOverwrite(c, holes); err != nil {
				return nil, err
			}
		}
	}
	return nil, p.checkOverwrites()
}

// openGapAtStart handles an empty log that starts within a batch (P9). That batch cannot be appended,
// so its offsets become a gap. The caller holds mu.
func (l *log) openGapAtStart(batches []fillBatch) {
	i := slices.IndexFunc(batches, func(c fillBatch) bool { return c.Next() > l.start })
	if len(l.segs) > 0 || l.end > l.start || i < 0 || batches[i].BaseOffset >= l.start {
		return
	}
	l.end, l.roll = batches[i].Next(), true
	l.gaps.Add(l.start, l.end)
}

// addToRun adds a batch to the last run or starts a new one. A run extends the segment that ends where
// it begins, so that a gap does not become many small files, unless that segment is dirty, damaged or
// the active one. The caller holds log.mu.
func (p *fillPlan) addToRun(c fillBatch, largest int64) {
	l, size := p.log, int64(len(c.bytes))
	if n := len(p.runs); n > 0 {
		run := &p.runs[n-1]
		total := run.size + size
		if run.into != nil {
			total += run.into.Size
		}
		if run.batches[len(run.batches)-1].Next() == c.BaseOffset && total <= largest {
			run.batches, run.size = append(run.batches, c), run.size+size
			return
		}
	}
	run := fillRun{batches: []fillBatch{c}, size: size}
	if i := l.segmentFor(c.BaseOffset); i >= 0 && i < len(l.segs)-1 && l.segmentEnd(i) == c.BaseOffset {
		if seg := l.segs[i]; !seg.Dirty() && seg.Size+size <= largest && !slices.ContainsFunc(l.damaged, func(d segment.Damage) bool { return d.To == c.BaseOffset }) {
			run.into = seg
		}
	}
	p.runs = append(p.runs, run)
}

// checkOverwrites checks that each overwrite fits. One at the end of a segment need not: that range
// becomes a gap and is filled as one. The caller holds log.mu.
func (p *fillPlan) checkOverwrites() error {
	fitting := p.overwrites[:0]
	for _, m := range p.overwrites {
		if _, err := m.position(); err == nil {
			fitting = append(fitting, m)
		} else if i := p.log.segmentFor(m.damage.Base); m.damage.To == p.log.segmentEnd(i) {
			p.lost = append(p.lost, m.damage)
			_, size := runBytes(m.batches)
			p.runs = append(p.runs, fillRun{batches: m.batches, size: size})
		} else {
			return err
		}
	}
	p.overwrites = fitting
	return nil
}

// position returns where in the segment the batches go.
func (m overwrite) position() (int64, error) {
	d := m.damage
	_, size := runBytes(m.batches)
	first, next := m.batches[0].BaseOffset, m.batches[len(m.batches)-1].Next()
	switch space := d.End - d.Pos; {
	case first == d.From && next == d.To && size == space, first == d.From && next < d.To && size < space:
		return d.Pos, nil
	case first > d.From && next == d.To && size < space && d.End < m.seg.Size: // else the file may end too early
		return d.End - size, nil
	default:
		return 0, fmt.Errorf("%w: [%d,%d) of %d bytes cannot replace damaged range [%d,%d) of %d bytes", ErrMisplaced, first, next, size, d.From, d.To, space)
	}
}

// addOverwrite plans for a batch that lies outside any gap. The caller holds log.mu.
func (p *fillPlan) addOverwrite(c fillBatch, holes span.Gaps) error {
	_, inGap := holes.At(c.BaseOffset)
	if g, ok := holes.After(c.BaseOffset); inGap || ok && g.From < c.Next() || p.log.end < c.Next() {
		return fmt.Errorf("%w: [%d,%d) partly overlaps stored records", ErrMisplaced, c.BaseOffset, c.Next())
	}
	if v := p.log.spans.At(c.BaseOffset); v != c.Version {
		return fmt.Errorf("%w: batch has version %d at offset %d, log has version %d", ErrMisplaced, c.Version, c.BaseOffset, v)
	}
	i := slices.IndexFunc(p.log.damaged, func(d segment.Damage) bool { return d.From < c.Next() && c.BaseOffset < d.To })
	if i < 0 {
		return nil // already stored
	}
	d := p.log.damaged[i]
	if c.BaseOffset < d.From || c.Next() > d.To {
		return fmt.Errorf("%w: [%d,%d) partly overlaps stored records", ErrMisplaced, c.BaseOffset, c.Next())
	}
	if n := len(p.overwrites); n > 0 && p.overwrites[n-1].damage == d {
		run := &p.overwrites[n-1].batches
		if (*run)[len(*run)-1].Next() != c.BaseOffset {
			return fmt.Errorf("%w: batch at %d is not contiguous with the others for damaged range [%d,%d)", ErrMisplaced, c.BaseOffset, d.From, d.To)
		}
		*run = append(*run, c)
		return nil
	}
	p.overwrites = append(p.overwrites, overwrite{damage: d, seg: p.log.segs[p.log.segmentFor(d.Base)], batches: []fillBatch{c}})
	return nil
}
