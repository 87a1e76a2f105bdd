package topology

import (
	"slices"
	"time"
)

// Growth records that partitions were added to a topic. A retried write uses it to find the
// partitions of its first attempt.
type Growth struct {
	From int       `json:"from"` // the partition count before
	Time time.Time `json:"time"`
}

// maxGrowths bounds a topic's history, which keeps its first and its latest entries.
const maxGrowths = 64

// GrowthHistory returns the growths that the topic has recorded, oldest first. The slice is immutable.
func (t Topic) GrowthHistory() []Growth {
	if t.Growths == nil {
		return nil
	}
	return *t.Growths
}

// AddedAt returns when a partition was added, or zero if GrowthHistory does not have it.
func (t *Topic) AddedAt(p Partition) (at time.Time) {
	for _, g := range t.GrowthHistory() {
		if g.From <= int(p) {
			at = g.Time
		}
	}
	return at
}

// RecordGrowth notes that t is about to get more partitions.
func (t *Topic) RecordGrowth(now time.Time) {
	list := append(slices.Clone(t.GrowthHistory()), Growth{From: t.Partitions, Time: now})
	if len(list) > maxGrowths {
		list = slices.Delete(list, 1, 2)
	}
	t.Growths = &list
}

// WithPartitions returns t as it routed keys when it had n partitions.
func (t Topic) WithPartitions(n int) Topic {
	t.FixedLayout, t.Partitions = t.Layout(), n
	return t
}
