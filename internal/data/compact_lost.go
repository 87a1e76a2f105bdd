package data

import "slices"

// Compaction works around damaged records that no broker can restore (C2):
//
//  1. The segment is split behind them, so that they are the end of their segment.
//  2. The pass treats that segment as ending where they begin.
//  3. Its compacted copy therefore ends early, which reads report as the same damaged range.
//
// Covering the range with an empty batch would be simpler, but readers and `cluster verify` could
// then no longer tell lost records from superseded ones.

// isolateLost performs step 1 for the segments below the target, which are frozen, and returns the
// lost ranges. The caller holds flushMu.
func (p *compactionPass) isolateLost() ([]OffsetRange, error) {
	s, l := p.s, p.l
	lost := slices.DeleteFunc(s.Damaged(l.id), func(r OffsetRange) bool { return !p.opt.Lost(r) })
	isLost := func(d damage) bool {
		return d.base >= 0 && d.base < p.state.Target &&
			slices.ContainsFunc(lost, func(r OffsetRange) bool { return r.From < d.to && d.to <= r.To })
	}
	if err := s.splitAfterDamage(l, isLost); err != nil {
		return nil, err
	}
	// A split leaves the old file at its full length, and no pass rewrites a segment that has only
	// lost records.
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, d := range l.damaged {
		i := l.segmentFor(d.base)
		if !isLost(d) || d.from > max(d.base, l.start) || i < 0 {
			continue
		}
		seg := l.segs[i]
		size, err := s.fs.Stat(s.paths.file(l.id, seg.base, segmentExt))
		if err == nil && size > seg.size {
			l.cuts++
			err = s.cutFile(l, seg, seg.size)
		}
		if err != nil {
			return nil, err
		}
	}
	return lost, nil
}

// withoutLost ends each extent at its first lost record, and drops those that become empty.
func withoutLost(extents []extent, lost []OffsetRange) []extent {
	for i := range extents {
		e := &extents[i]
		for _, r := range lost {
			if r.From < e.until && e.until <= r.To {
				e.until = r.From
			}
		}
	}
	return slices.DeleteFunc(extents, func(e extent) bool { return e.until <= e.from })
}

// swapDamage updates the known damage after a swap. Lost records that followed the last batch of the
// replaced segments now lie at the end of the new file. The caller holds mu.
func (l *log) swapDamage(swap swapIntent) {
	var kept []damage
	for _, d := range l.damaged {
		switch {
		case d.base < swap.Base || d.base >= swap.Until:
			kept = append(kept, d)
		case d.from >= swap.Until:
			kept = append(kept, damage{from: d.from, to: d.to, base: swap.Base, pos: swap.Size, end: swap.Size})
		}
	}
	l.damaged = kept
}
