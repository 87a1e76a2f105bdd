package preview

import (
	"context"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// reader is a group or queue of a topic whose retention is being lowered.
type reader struct {
	name       string
	queue      *topology.Queue // nil for a consumer group
	partitions map[topology.Partition]topology.GroupPartition
}

// AddReaders finds out what stricter retention limits mean for the topic's groups, queues and open dead
// letters. after is the result of the dry run.
func (l *RecordLoss) AddReaders(ctx context.Context, src Source, after core.TopicInfo) {
	if !l.byRetention || !l.MayDelete() || l.isMirror {
		return
	}
	readers, isComplete := loadReaders(ctx, src, after.Name)
	deleted := map[topology.Partition]int64{}
	for _, e := range after.Expired {
		deleted[e.Partition] = deletedAtOnce(after, e, readers)
		l.held += e.Records - deleted[e.Partition]
	}
	for _, r := range readers {
		var lost int64
		for partition, p := range r.partitions {
			unread := deleted[partition] - finishedPrefix(after, p)
			lost += max(0, min(unread, unfinishedIn(p)))
		}
		if lost > 0 {
			l.Victims = append(l.Victims, Victim{Name: r.name, Items: "up to " + units.CountThousands(lost, unfinishedNoun(r.queue != nil))})
		}
	}
	if !isComplete || l.RecordsToDelete == nil {
		l.Victims = append(l.Victims, Victim{Name: "readers that could not be checked", Items: "any unfinished records"})
	}
	l.letters = lettersIn(ctx, src, after.Name)
}

// Victim is a reader that loses records which it has not finished.
type Victim struct{ Name, Items string }

func (v Victim) String() string { return fmt.Sprintf("That includes %s of %s.", v.Items, v.Name) }

func loadReaders(ctx context.Context, src Source, topic string) (readers []reader, isComplete bool) {
	groups, err := src.Groups(ctx, topic)
	groups = slices.DeleteFunc(groups, func(g topology.GroupSummary) bool { return !slices.Contains(g.Topics, topic) })
	isComplete = err == nil && len(groups) <= maxNamed
	for _, g := range groups[:min(len(groups), maxNamed)] {
		r := reader{name: nameOf(g), partitions: map[topology.Partition]topology.GroupPartition{}}
		detail, err := src.Group(ctx, g.Name)
		if err == nil && g.Queue != nil {
			r.queue = new(topology.Queue)
			*r.queue, err = src.Queue(ctx, g.Name)
		}
		_, isUnknown := CountUnfinished(detail, topic)
		if err != nil || isUnknown {
			isComplete = false
			continue
		}
		for _, p := range detail.Partitions {
			if p.Topic == topic {
				r.partitions[p.Partition] = p
			}
		}
		readers = append(readers, r)
	}
	return readers, isComplete
}

// deletedAtOnce returns how many of a partition's expired records no unfinished job holds back (Q10).
func deletedAtOnce(t core.TopicInfo, e core.ExpiredRecords, readers []reader) int64 {
	released := e.Records
	for _, r := range readers {
		p, isRead := r.partitions[e.Partition]
		if isRead && r.queue != nil && t.EffectiveConfig.WaitsFor(r.queue) {
			released = min(released, finishedPrefix(t, p))
		}
	}
	if t.EffectiveConfig.RetainsUnsettled() {
		return released
	}
	return max(released, e.BySize)
}

// finishedPrefix counts the stored records before the first one that a reader has not finished.
func finishedPrefix(t core.TopicInfo, p topology.GroupPartition) int64 {
	if p.Committed == nil || *p.Committed <= p.Start {
		return 0
	}
	return t.MarginsOf(p.Partition).Count(p.Start, *p.Committed)
}
