package data

import (
	"errors"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// Fill stores chunks that another replica holds where this log lacks them (P6): in gaps, in place of what is damaged, or
// behind the end. They are whole and ascending, with the offsets and versions that their headers say. Durable on return,
// whatever the flush policy. What is there already, or lies below the start, is passed over, so a fill may be repeated. A run
// of chunks goes on in the segment that ends where it begins, if that takes it, or becomes a new one: so a gap that is filled
// upwards does not fall into small files. A call costs two flushes and a synchronous write to the database: a few MiB at a time
// serve best.
//
// Errors: ErrMisplaced for a chunk that overlaps what the log holds, or whose version does not fit between its neighbours;
// recordbatch.ErrCorrupt; topology.ErrDiskFull, ErrUnavailable and ErrUnknownTopic as Commit says. Chunks before the one that
// is at fault may be stored then, and after a failure of the disk any of them.
func (s *Store) Fill(id topology.LogID, batches [][]byte) error {
	return s.FillFrom(id, batches, topology.Compaction{}, false)
}

// FillFrom is Fill for batches from a replica in the given compaction state. It ignores batches that
// may hold deleted keys, and returns topology.ErrUnavailable if the source has to finish a pass
// first (C4). With reserved it may use the disk reserve, as internal logs and decisions must (P5).
func (s *Store) FillFrom(id topology.LogID, batches [][]byte, source topology.Compaction, reserved bool) error {
	if err := s.fill(id, batches, source, reserved); err != nil {
		return fmt.Errorf("fill %s: %w", id, err)
	}
	return nil
}

// filling is a chunk to be filled in.
type filling struct {
	recordbatch.Header
	bytes []byte
}

func (s *Store) fill(id topology.LogID, batches [][]byte, source topology.Compaction, reserved bool) error {
	chunks, size, err := checkFill(batches)
	if err != nil || len(chunks) == 0 {
		return err
	}
	l := s.logFor(id)
	if l == nil {
		return topology.ErrUnknownTopic
	}
	if reserved {
		err = s.room.EnsureLast(size) // a range needs these records before it can delete anything
	} else {
		err = s.room.admit(size)
	}
	if err == nil {
		err = s.AdvanceCompaction(id, source.Target, source.Horizon)
	}
	if err != nil {
		return err
	}
	var tail []filling
	s.flushMu.Lock()
	if chunks, err = s.admitCopy(l, chunks, source); err == nil {
		tail, err = s.fillInside(l, chunks)
	}
	s.flushMu.Unlock()
	if err == nil && len(tail) > 0 {
		err = s.fillTail(l, tail, reserved)
	}
	return err
}

// checkFill reads the headers of chunks to be filled in, and counts their bytes.
func checkFill(batches [][]byte) ([]filling, int64, error) {
	chunks := make([]filling, 0, len(batches))
	var size int64
	next := topology.Offset(0)
	for _, b := range batches {
		h, err := recordbatch.Check(b)
		if err == nil && h.Size() != len(b) {
			err = fmt.Errorf("%w: batch has %d bytes, but its header declares %d", recordbatch.ErrCorrupt, len(b), h.Size())
		}
		if errors.Is(err, recordbatch.ErrShort) {
			err = fmt.Errorf("%w: %w", recordbatch.ErrCorrupt, err)
		}
		if err != nil {
			return nil, 0, err
		}
		if h.BaseOffset < next || h.BaseOffset > maxOffset {
			return nil, 0, fmt.Errorf("%w: batch at %d follows a batch that ends at %d", ErrMisplaced, h.BaseOffset, next)
		}
		chunks = append(chunks, filling{h, b})
		next = h.Next()
		size += int64(len(b))
	}
	return chunks, size, nil
}

// fillPlan says where the chunks of one fill go.
type fillPlan struct {
	lost   []damage  // of which the files hold nothing: made gaps first
	mended []mending // in place of damaged bytes
	runs   []fillRun // into gaps
	state  *flushing // of the log when the plan was made
	newDir bool
}

// fillRun is a run of chunks that becomes a segment, or goes on in one.
type fillRun struct {
	chunks []filling
	size   int64
	into   *segment // nil: a new one
	pos    int64    // where in it, once writeRuns knows
}

// mending is a run of chunks that takes the place of damaged bytes.
type mending struct {
	damage damage
	seg    *segment
	chunks []filling
}

// fillInside stores what lies below the end of the log, and returns the chunks that lie behind it. The caller holds flushMu.
func (s *Store) fillInside(l *log, chunks []filling) ([]filling, error) {
	plan, tail, err := s.planFill(l, chunks)
	if err != nil || plan == nil {
		return tail, err
	}
	defer func() {
		s.commitMu.Lock()
		l.filling = 0
		s.commitMu.Unlock()
	}()
	if len(plan.state.segs) > 0 { // the note that is written below must not be ahead of the files
		s.flushAll([]*flushing{plan.state})
		if err := s.settle([]*flushing{plan.state}); err != nil {
			return nil, fmt.Errorf("%w: %w", topology.ErrUnavailable, err)
		}
	}
	for _, m := range plan.mended {
		if err := s.mendRun(l, m); err != nil {
			return nil, fillFailed(err)
		}
	}
	if err := s.giveUp(l, plan); err != nil {
		return nil, fillFailed(err)
	}
	if len(plan.runs) == 0 {
		return tail, nil
	}
	err = s.writeRuns(l, plan)
	if err == nil {
		err = s.noteRuns(l, plan)
	}
	if err != nil {
		s.commitMu.Lock()
		l.strays = true // what was written is removed before anything else is
		s.markDirty(l)  // the note may be durable though its write failed: it is written again
		s.commitMu.Unlock()
		return nil, fillFailed(err)
	}
	s.attachRuns(l, plan)
	return tail, nil
}

// fillFailed tells a fill that the disk or the database failed.
func fillFailed(err error) error {
	if full(err) {
		return fmt.Errorf("%w: %w", topology.ErrDiskFull, err)
	}
	return fmt.Errorf("%w: %w", topology.ErrUnavailable, err)
}

// planFill decides where chunks go; a nil plan when there is nothing to do below the end.
func (s *Store) planFill(l *log, chunks []filling) (*fillPlan, []filling, error) {
	s.commitMu.Lock()
	defer s.commitMu.Unlock()
	switch {
	case s.closed:
		return nil, nil, fmt.Errorf("%w: %w", topology.ErrUnavailable, errClosed)
	case l.gone:
		return nil, nil, topology.ErrUnknownTopic
	case l.failed != nil:
		return nil, nil, fmt.Errorf("%w: log is being repaired: %w", topology.ErrUnavailable, l.failed)
	}
	plan := &fillPlan{}
	tail, err := s.sortFill(l, chunks, plan)
	if err != nil {
		return nil, nil, err
	}
	if len(plan.runs)+len(plan.mended) == 0 {
		return nil, tail, nil
	}
	plan.state = s.captureLog(l)
	for _, run := range plan.runs {
		l.filling = max(l.filling, run.chunks[len(run.chunks)-1].Version)
	}
	return plan, tail, nil
}

// sortFill finds the place of each chunk. The caller holds commitMu.
func (s *Store) sortFill(l *log, chunks []filling, plan *fillPlan) (tail []filling, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := s.load(l); err != nil {
		return nil, fmt.Errorf("%w: %w", topology.ErrUnavailable, err)
	}
	if l.strays {
		if err := s.sweepStrays(l); err != nil {
			return nil, fillFailed(err)
		}
	}
	plan.newDir = l.newDir || len(l.segs) == 0
	l.beginWithin(chunks)
	largest, _ := s.segmentLimits(l.id.Topic)
	table, holes := l.stretches, l.gaps
	for _, d := range l.damaged {
		if d.to > l.start && (d.base < 0 || d.pos == d.end) && slices.ContainsFunc(chunks, func(c filling) bool { return c.BaseOffset < d.to && d.from < c.Next() }) {
			plan.lost = append(plan.lost, d)
			holes.add(max(d.from, l.start), d.to)
		}
	}
	for i, c := range chunks {
		switch gap, ok := holes.at(max(c.BaseOffset, l.start)); {
		case c.Next() <= l.start:
		case c.BaseOffset >= l.end:
			return chunks[i:], l.settleMends(plan)
		case ok && c.Next() <= gap.To && (c.BaseOffset >= gap.From || l.segmentFor(c.BaseOffset) < 0):
			held := gap.To
			if held == l.end {
				held = maxOffset
			}
			if !table.insert(c.Version, c.BaseOffset, c.Next(), held) {
				return nil, fmt.Errorf("%w: version %d at %d is out of order with the adjacent batches", ErrMisplaced, c.Version, c.BaseOffset)
			}
			plan.addToRun(l, c, largest)
		default:
			if err := l.planMend(c, holes, plan); err != nil {
				return nil, err
			}
		}
	}
	return nil, l.settleMends(plan)
}

// beginWithin makes a gap of what an empty log lacks of the chunk in whose midst it starts (P9): nothing can be appended below the
// end, which is the start. The caller holds mu.
func (l *log) beginWithin(chunks []filling) {
	i := slices.IndexFunc(chunks, func(c filling) bool { return c.Next() > l.start })
	if len(l.segs) > 0 || l.end > l.start || i < 0 || chunks[i].BaseOffset >= l.start {
		return
	}
	l.end, l.roll = chunks[i].Next(), true
	l.gaps.add(l.start, l.end)
}

// addToRun puts a chunk behind the last one where it follows, or begins a run: in the segment that ends there, if that is whole
// and is not the last one, to which rounds append. The caller holds l.mu.
func (p *fillPlan) addToRun(l *log, c filling, largest int64) {
	size := int64(len(c.bytes))
	if n := len(p.runs); n > 0 {
		run := &p.runs[n-1]
		total := run.size + size
		if run.into != nil {
			total += run.into.size
		}
		if run.chunks[len(run.chunks)-1].Next() == c.BaseOffset && total <= largest {
			run.chunks, run.size = append(run.chunks, c), run.size+size
			return
		}
	}
	run := fillRun{chunks: []filling{c}, size: size}
	if i := l.segmentFor(c.BaseOffset); i >= 0 && i < len(l.segs)-1 && l.untilOf(i) == c.BaseOffset {
		if seg := l.segs[i]; !seg.dirty() && seg.size+size <= largest && !slices.ContainsFunc(l.damaged, func(d damage) bool { return d.to == c.BaseOffset }) {
			run.into = seg
		}
	}
	p.runs = append(p.runs, run)
}

// settleMends sees to it that chunks fit in the place of damaged bytes. At the end of a segment they need
// not: that range is given up and filled like a gap. The caller holds mu.
func (l *log) settleMends(plan *fillPlan) error {
	fitting := plan.mended[:0]
	for _, m := range plan.mended {
		if _, err := m.place(); err == nil {
			fitting = append(fitting, m)
		} else if i := l.segmentFor(m.damage.base); m.damage.to == l.untilOf(i) {
			plan.lost = append(plan.lost, m.damage)
			_, size := runBytes(m.chunks)
			plan.runs = append(plan.runs, fillRun{chunks: m.chunks, size: size})
		} else {
			return err
		}
	}
	plan.mended = fitting
	return nil
}

// place is where in the segment the chunks go.
func (m mending) place() (int64, error) {
	d := m.damage
	_, size := runBytes(m.chunks)
	first, next := m.chunks[0].BaseOffset, m.chunks[len(m.chunks)-1].Next()
	switch room := d.end - d.pos; {
	case first == d.from && next == d.to && size == room, first == d.from && next < d.to && size < room:
		return d.pos, nil
	case first > d.from && next == d.to && size < room && d.end < m.seg.size: // else the file may end too early
		return d.end - size, nil
	default:
		return 0, fmt.Errorf("%w: [%d,%d) of %d bytes cannot replace damaged range [%d,%d) of %d bytes", ErrMisplaced, first, next, size, d.from, d.to, room)
	}
}

// planMend plans for a chunk that lies where the log has, or had, something. The caller holds mu.
func (l *log) planMend(c filling, holes gaps, plan *fillPlan) error {
	if g, ok := holes.after(c.BaseOffset); ok && g.From < c.Next() || l.end < c.Next() {
		return fmt.Errorf("%w: [%d,%d) partly overlaps stored records", ErrMisplaced, c.BaseOffset, c.Next())
	}
	if _, ok := holes.at(c.BaseOffset); ok {
		return fmt.Errorf("%w: [%d,%d) partly overlaps stored records", ErrMisplaced, c.BaseOffset, c.Next())
	}
	if v := l.stretches.at(c.BaseOffset); v != c.Version {
		return fmt.Errorf("%w: batch has version %d at offset %d, log has version %d", ErrMisplaced, c.Version, c.BaseOffset, v)
	}
	i := slices.IndexFunc(l.damaged, func(d damage) bool { return d.from < c.Next() && c.BaseOffset < d.to })
	if i < 0 {
		return nil // it is there
	}
	d := l.damaged[i]
	if c.BaseOffset < d.from || c.Next() > d.to {
		return fmt.Errorf("%w: [%d,%d) partly overlaps stored records", ErrMisplaced, c.BaseOffset, c.Next())
	}
	if n := len(plan.mended); n > 0 && plan.mended[n-1].damage == d {
		run := &plan.mended[n-1].chunks
		if (*run)[len(*run)-1].Next() != c.BaseOffset {
			return fmt.Errorf("%w: batch at %d is not contiguous with the others for damaged range [%d,%d)", ErrMisplaced, c.BaseOffset, d.from, d.to)
		}
		*run = append(*run, c)
		return nil
	}
	plan.mended = append(plan.mended, mending{damage: d, seg: l.segs[l.segmentFor(d.base)], chunks: []filling{c}})
	return nil
}

// insert notes that the chunk [from, next) is of version v, where nothing was known of it; the log holds nothing from next up
// to held. False if that contradicts what is known.
func (s *stretches) insert(v topology.Version, from, next, held topology.Offset) bool {
	i, below := 0, topology.Version(0)
	for i < len(s.list) && s.list[i].from <= from {
		below = s.list[i].version
		i++
	}
	rest := s.list[i:]
	switch {
	case v < below || len(rest) > 0 && (rest[0].from < next || rest[0].version < v):
		return false
	case v == below:
		return true
	case len(rest) > 0 && held < rest[0].from, len(rest) == 0 && held < maxOffset:
		return false // what the log holds there is of version below
	}
	if len(rest) > 0 && rest[0].version == v {
		rest = rest[1:]
	}
	s.list = slices.Concat(s.list[:i], []stretch{{v, from}}, rest)
	return true
}

// fillTail appends what lies behind the end of the log, and flushes it.
func (s *Store) fillTail(l *log, chunks []filling, reserved bool) error {
	for len(chunks) > 0 {
		n := 1
		for n < len(chunks) && chunks[n].BaseOffset == chunks[n-1].Next() && chunks[n].Version == chunks[0].Version {
			n++
		}
		round := make([]*Append, n)
		for i, c := range chunks[:n] {
			round[i] = &Append{Log: l.id, Version: c.Version, Batch: c.bytes, Internal: reserved, Placed: true, Base: c.BaseOffset}
		}
		s.Commit(round)
		for _, a := range round {
			if a.Err != nil {
				return a.Err
			}
		}
		chunks = chunks[n:]
	}
	if s.cfg.Flush == FlushAlways {
		return nil
	}
	if err := s.checkpoint(false); err != nil {
		return fmt.Errorf("%w: %w", topology.ErrOutcomeUnknown, err)
	}
	return nil
}
