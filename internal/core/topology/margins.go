package topology

import (
	"cmp"
	"fmt"
	"math"
	"slices"
)

// Margins lists the runs of offsets [from, to) of one partition that restores, link failovers and
// recoveries have skipped (A18), in ascending order. Counts of records and lag leave them out, and
// Kafka groups resume after them. A run must therefore never cover a record.
type Margins [][2]Offset

// A catalog entry keeps topicMargins runs in all, but minMargins to maxMargins for each partition.
const (
	minMargins   = 4
	maxMargins   = 64
	topicMargins = 8192
)

// MarginsConfig is the topic config in which a link reads the source's Topic.Margins, as JSON.
const MarginsConfig = "skein.margins"

// Count returns how many offsets of [from, to) lie outside the margins.
func (m Margins) Count(from, to Offset) int64 {
	n := max(0, to-from)
	for _, run := range m {
		n -= max(0, min(to, run[1])-max(from, run[0]))
	}
	return int64(n)
}

// Skip returns the first offset from at on that lies outside the margins.
func (m Margins) Skip(at Offset) Offset {
	for _, run := range m {
		if run[0] <= at && at < run[1] {
			at = run[1]
		}
	}
	return at
}

// Shift returns the offset that lies n offsets after from, or -n before it, not counting the margins.
// The result may be negative, and stops at the largest offset.
func (m Margins) Shift(from Offset, n int64) Offset {
	add := func(a, b Offset) Offset { return a + min(b, math.MaxInt64-a) }
	to := add(from, Offset(n))
	if n < 0 {
		for _, run := range slices.Backward(m) {
			if run[0] < from && to < run[1] {
				to -= min(from, run[1]) - run[0]
			}
		}
		return to
	}
	for _, run := range m {
		if from < run[1] && run[0] < to && n > 0 {
			to = add(to, run[1]-max(from, run[0]))
		}
	}
	return to
}

// Add returns m with the run [from, to), which must end the log. It merges the runs that this one
// touches, and forgets the oldest if minMargins or more remain.
func (m Margins) Add(from, to Offset) Margins {
	for len(m) > 0 && m[len(m)-1][1] >= from {
		from, m = min(from, m[len(m)-1][0]), m[:len(m)-1]
	}
	if from >= to {
		return m
	}
	if len(m) >= minMargins {
		m = m[1:]
	}
	return append(slices.Clip(m), [2]Offset{from, to})
}

// union returns the offsets of m and other, with the runs that touch merged.
func (m Margins) union(other Margins) (all Margins) {
	runs := slices.Concat(m, other)
	slices.SortFunc(runs, func(a, b [2]Offset) int { return cmp.Compare(a[0], b[0]) })
	for _, run := range runs {
		if n := len(all); n > 0 && run[0] <= all[n-1][1] {
			all[n-1][1] = max(all[n-1][1], run[1])
		} else if run[0] < run[1] {
			all = append(all, run)
		}
	}
	return all
}

// Check returns ErrInvalid unless m fits a log that ends at end.
func (m Margins) Check(end Offset) error {
	var last Offset
	for _, run := range m {
		if len(m) > maxMargins || run[0] < last || run[1] <= run[0] || run[1] > end {
			return fmt.Errorf("%w margins: must be at most %d ascending runs that end by offset %d", ErrInvalid, maxMargins, end)
		}
		last = run[1]
	}
	return nil
}

// MarginsOf returns the margins of a partition. The caller must not modify them.
func (t *Topic) MarginsOf(p Partition) Margins {
	if t.Margins == nil || p < 0 || int(p) >= len(*t.Margins) {
		return nil
	}
	return (*t.Margins)[p]
}

// AddMargins merges runs, which are indexed by partition, into t.Margins and reports whether that has
// changed. It forgets the oldest runs if there are too many. Copies of t are not affected.
func (t *Topic) AddMargins(added []Margins) (changed bool) {
	keep := min(max(topicMargins/max(1, t.Partitions), minMargins), maxMargins)
	all := make([]Margins, t.Partitions)
	for p := range all {
		old := t.MarginsOf(Partition(p))
		if all[p] = old; p < len(added) && len(added[p]) > 0 {
			merged := old.union(added[p])
			all[p] = merged[max(0, len(merged)-keep):]
			changed = changed || !slices.Equal(all[p], old)
		}
	}
	if changed {
		t.Margins = &all
	}
	return changed
}
