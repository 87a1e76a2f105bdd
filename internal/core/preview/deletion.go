package preview

import (
	"context"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/topology"
)

// maxNamed bounds the readers, and the schedules, that a preview names. Each reader costs a query of all brokers.
const maxNamed = 10

// TopicDeletion lists what goes with a topic: its records, the open dead letters among them, its readers'
// unfinished work, and its schedules. It also returns the number of records. It fails if the topic
// cannot be described.
func TopicDeletion(ctx context.Context, src Source, name string) (items []string, records int64, _ error) {
	topic, err := src.Topic(ctx, name)
	if err != nil {
		return nil, 0, err
	}
	count := countRecords(topic)
	items = slices.Concat([]string{count.String()}, lettersIn(ctx, src, name), readersOf(ctx, src, name), schedulesOf(ctx, src, name))
	return items, count.n, nil
}

func readersOf(ctx context.Context, src Source, topic string) (items []string) {
	groups, err := src.Groups(ctx, topic)
	if err != nil {
		items = append(items, "any queues and groups that could not be listed")
	}
	groups = slices.DeleteFunc(groups, func(g topology.GroupSummary) bool { return !slices.Contains(g.Topics, topic) })
	for i, g := range groups {
		if i == maxNamed {
			return append(items, units.CountThousands(len(groups)-i, "more reader"))
		}
		detail, err := src.Group(ctx, g.Name)
		if err != nil {
			detail = topology.GroupDetail{Queue: g.Queue, Incomplete: true}
		}
		items = append(items, Unfinished(detail, topic)+" of "+nameOf(g))
	}
	return items
}

func nameOf(g topology.GroupSummary) string {
	if g.Queue != nil {
		return fmt.Sprintf("queue %q", g.Name)
	}
	return fmt.Sprintf("group %q", g.Name)
}

func schedulesOf(ctx context.Context, src Source, topic string) (items []string) {
	names, err := src.Schedules(ctx, topic)
	if err != nil {
		return []string{"the target of any schedules, which could not be listed"}
	}
	for i, name := range names {
		if i == maxNamed {
			return append(items, "more schedules")
		}
		items = append(items, fmt.Sprintf("the target of schedule %q, whose ticks then fail", name))
	}
	return items
}

// Unfinished describes what a group or queue has yet to process in a topic, or in all if topic is "".
func Unfinished(group topology.GroupDetail, topic string) string {
	noun := unfinishedNoun(group.Queue != nil)
	unfinished, isUnknown := CountUnfinished(group, topic)
	if isUnknown {
		return "an unknown number of " + noun + "s"
	}
	return units.CountThousands(unfinished, noun)
}

// CountUnfinished is the number of Unfinished. It is a lower bound if isUnknown is set.
func CountUnfinished(group topology.GroupDetail, topic string) (unfinished int64, isUnknown bool) {
	isUnknown = group.Incomplete
	if topic == "" && group.OmitsTopics {
		isUnknown = true
	}
	for _, p := range group.Partitions {
		switch {
		case topic != "" && p.Topic != topic:
		case p.LagUnknown:
			isUnknown = true
		default:
			unfinished += unfinishedIn(p)
		}
	}
	return unfinished, isUnknown
}

func unfinishedIn(p topology.GroupPartition) int64 {
	if p.Queue != nil {
		return p.Queue.Backlog + p.Queue.Delayed
	}
	return p.Lag + int64(p.Retries)
}

func unfinishedNoun(isQueue bool) string {
	if isQueue {
		return "unfinished job"
	}
	return "unfinished record"
}
