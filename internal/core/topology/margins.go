package topology

import (
	"fmt"
	"math"
	"slices"
)

// Margins lists the runs of offsets [from, to) of one partition that restores and link failovers have
// skipped (A18), in ascending order. They hold no records, so counts of records and lag leave them
// out. Nothing else depends on them: readers skip the empty batches in the log.
type Margins [][2]Offset

// maxMargins bounds the margins of a partition, and thereby the size of a catalog entry.
const maxMargins = 4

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
// touches, and forgets the oldest if there are too many.
func (m Margins) Add(from, to Offset) Margins {
	for len(m) > 0 && m[len(m)-1][1] >= from {
		from, m = min(from, m[len(m)-1][0]), m[:len(m)-1]
	}
	if from >= to {
		return m
	}
	return append(slices.Clone(m[max(0, len(m)-maxMargins+1):]), [2]Offset{from, to})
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
