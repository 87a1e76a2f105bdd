package data

import (
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/span"
	"github.com/skeinmq/skein/internal/topology"
)

// fillPlan says where the chunks of one fill go.
type fillPlan struct {
	log        *log
	lost       []segment.Damage // of which the files hold nothing: made gaps first
	overwrites []overwrite      // in place of damaged bytes
	runs       []fillRun        // into gaps
	state      *logFlush        // of the log when the plan was made
	newDir     bool
}

// fillRun is a run of chunks that becomes a segment, or goes on in one.
type fillRun struct {
	batches []fillBatch
	size    int64
	into    *segment.Segment // nil: a new one
	pos     int64            // where in it, once writeRuns knows
}

// overwrite is a run of chunks that takes the place of damaged bytes.
type overwrite struct {
	damage  segment.Damage
	seg     *segment.Segment
	batches []fillBatch
}

// planFill decides where chunks go; a nil plan when there is nothing to do below the end.
func (f *filler) planFill(l *log, chunks []fillBatch) (*fillPlan, []fillBatch, error) {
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
	tail, err := plan.assign(chunks)
	if err != nil {
		return nil, nil, err
	}
	if len(plan.runs)+len(plan.overwrites) == 0 {
		return nil, tail, nil
	}
	plan.state = l.capture()
	for _, run := range plan.runs {
		l.fillVersion = max(l.fillVersion, run.batches[len(run.batches)-1].Version)
	}
	return plan, tail, nil
}

// assign finds the place of each chunk. The caller holds commitMu.
func (p *fillPlan) assign(chunks []fillBatch) (tail []fillBatch, err error) {
	p.log.mu.Lock()
	defer p.log.mu.Unlock()
	if err := p.log.load(); err != nil {
		return nil, fmt.Errorf("%w: %w", topology.ErrUnavailable, err)
	}
	if p.log.strayFiles {
		if err := p.log.removeStrayFiles(); err != nil {
			return nil, fillFailed(err)
		}
	}
	p.newDir = p.log.newDir || len(p.log.segs) == 0
	p.log.openGapAtStart(chunks)
	largest, _ := p.log.segmentLimits()
	table, holes := p.log.spans, p.log.gaps
	for _, d := range p.log.damaged {
		if d.To > p.log.start && (d.Base < 0 || d.Pos == d.End) && slices.ContainsFunc(chunks, func(c fillBatch) bool { return c.BaseOffset < d.To && d.From < c.Next() }) {
			p.lost = append(p.lost, d)
			holes.Add(max(d.From, p.log.start), d.To)
		}
	}
	for i, c := range chunks {
		switch gap, ok := holes.At(max(c.BaseOffset, p.log.start)); {
		case c.Next() <= p.log.start:
		case c.BaseOffset >= p.log.end:
			return chunks[i:], p.checkOverwrites()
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

// openGapAtStart makes a gap of what an empty log lacks of the chunk in whose midst it starts (P9): nothing can be appended below the
// end, which is the start. The caller holds mu.
func (l *log) openGapAtStart(chunks []fillBatch) {
	i := slices.IndexFunc(chunks, func(c fillBatch) bool { return c.Next() > l.start })
	if len(l.segs) > 0 || l.end > l.start || i < 0 || chunks[i].BaseOffset >= l.start {
		return
	}
	l.end, l.roll = chunks[i].Next(), true
	l.gaps.Add(l.start, l.end)
}

// addToRun puts a chunk behind the last one where it follows, or begins a run: in the segment that ends there, if that is whole
// and is not the last one, to which rounds append. The caller holds l.mu.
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

// checkOverwrites sees to it that chunks fit in the place of damaged bytes. At the end of a segment they need
// not: that range is given up and filled like a gap. The caller holds mu.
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

// position is where in the segment the chunks go.
func (m overwrite) position() (int64, error) {
	d := m.damage
	_, size := runBytes(m.batches)
	first, next := m.batches[0].BaseOffset, m.batches[len(m.batches)-1].Next()
	switch room := d.End - d.Pos; {
	case first == d.From && next == d.To && size == room, first == d.From && next < d.To && size < room:
		return d.Pos, nil
	case first > d.From && next == d.To && size < room && d.End < m.seg.Size: // else the file may end too early
		return d.End - size, nil
	default:
		return 0, fmt.Errorf("%w: [%d,%d) of %d bytes cannot replace damaged range [%d,%d) of %d bytes", ErrMisplaced, first, next, size, d.From, d.To, room)
	}
}

// addOverwrite plans for a chunk that lies where the log has, or had, something. The caller holds mu.
func (p *fillPlan) addOverwrite(c fillBatch, holes span.Gaps) error {
	if g, ok := holes.After(c.BaseOffset); ok && g.From < c.Next() || p.log.end < c.Next() {
		return fmt.Errorf("%w: [%d,%d) partly overlaps stored records", ErrMisplaced, c.BaseOffset, c.Next())
	}
	if _, ok := holes.At(c.BaseOffset); ok {
		return fmt.Errorf("%w: [%d,%d) partly overlaps stored records", ErrMisplaced, c.BaseOffset, c.Next())
	}
	if v := p.log.spans.At(c.BaseOffset); v != c.Version {
		return fmt.Errorf("%w: batch has version %d at offset %d, log has version %d", ErrMisplaced, c.Version, c.BaseOffset, v)
	}
	i := slices.IndexFunc(p.log.damaged, func(d segment.Damage) bool { return d.From < c.Next() && c.BaseOffset < d.To })
	if i < 0 {
		return nil // it is there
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
