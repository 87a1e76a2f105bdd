package topology

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// MaxWaitsShown is the most partitions that a Waits in a status names.
const MaxWaitsShown = 16

// Waits lists the records that a reader must finish before a partition continues, by partition (T9).
type Waits []PartitionEnd

// WaitsAt returns all records that precede those of p at an offset, whether they are finished or not.
func (t *Topic) WaitsAt(p Partition, at Offset) Waits {
	ends := map[Partition]Offset{}
	for _, w := range t.KeyWaits(p) {
		if w.From > at {
			break
		}
		for _, records := range w.For {
			ends[records.Partition] = max(ends[records.Partition], records.End)
		}
	}
	var waits Waits
	for _, source := range slices.Sorted(maps.Keys(ends)) {
		waits = append(waits, PartitionEnd{Partition: source, End: ends[source]})
	}
	return waits
}

// Unfinished returns the first MaxWaitsShown records for which isFinished is false, or nil.
func (w Waits) Unfinished(isFinished func(PartitionEnd) bool) (unfinished Waits) {
	for _, records := range w {
		if len(unfinished) < MaxWaitsShown && !isFinished(records) {
			unfinished = append(unfinished, records)
		}
	}
	return unfinished
}

// String describes w for people, and is empty if w is.
func (w Waits) String() string {
	const maxNamed = 3
	if len(w) == 0 {
		return ""
	}
	var names []string
	for _, records := range w[:min(len(w), maxNamed)] {
		names = append(names, fmt.Sprintf("partition %d to reach offset %d", records.Partition, records.End))
	}
	if len(w) > maxNamed {
		names = append(names, "others")
	}
	return "waits for " + strings.Join(names, ", and for ")
}
