package groups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/lag"
)

const (
	// electionWait is how long a read waits for a range that is missing.
	electionWait = 2 * time.Second
	// queueListTimeout limits how long unavailable queues delay the list of the other groups.
	queueListTimeout = 3 * time.Second
	// maxDescribed and describeTimeout limit describeReaders, since each description queries every broker.
	maxDescribed    = 10
	describeTimeout = 200 * time.Millisecond
)

// ListGroups implements core.GroupAdmin. Every entry is Incomplete while this broker has yet to learn
// the topics, because the offsets in an unknown topic look like those in a deleted one.
func (d *Directory) ListGroups(ctx context.Context, c core.Caller, topic string) ([]topology.GroupSummary, error) {
	if topic != "" {
		if list, isComplete := d.describeReaders(ctx, c, topic); isComplete {
			return list, nil
		}
		list, err := d.ListGroups(ctx, c, "")
		return slices.DeleteFunc(list, func(g topology.GroupSummary) bool { return !slices.Contains(g.Topics, topic) }), err
	}
	if err := d.CheckConnected(); err != nil {
		return nil, err
	}
	behind := d.AwaitTopics(ctx)
	list, partial := d.Groups(ctx)
	if d.hasQueues() {
		queues, err := d.listQueues(ctx, c)
		list = merge(list, queues)
		partial = cmp.Or(partial, partialList(err))
	}
	if behind != nil {
		for i := range list {
			list[i].Incomplete = true
		}
	}
	return list, cmp.Or(partial, partialList(behind))
}

// describeReaders lists a topic's readers without visiting the other groups. It gives up if there are
// many, or if any is unavailable. The list of all groups is then cheaper, and marks the missing parts.
func (d *Directory) describeReaders(ctx context.Context, c core.Caller, topic string) (list []topology.GroupSummary, isComplete bool) {
	ctx, cancel := context.WithTimeout(ctx, describeTimeout)
	defer cancel()
	names, err := d.GroupsOf(ctx, topic)
	if err != nil || len(names) > maxDescribed {
		return nil, false
	}
	for _, name := range names {
		detail, err := d.describeOnce(ctx, c, name)
		if err != nil || detail.Incomplete {
			return nil, false
		}
		list = append(list, detail.Summary())
	}
	return list, true
}

// Groups lists the native and Kafka groups by name, even while this broker is cut off. With
// core.ErrPartialList, it returns those that it could read.
func (d *Directory) Groups(ctx context.Context) ([]topology.GroupSummary, error) {
	native, partial := d.Native.Groups(ctx)
	if !d.ServesKafka {
		return native, partial
	}
	patience := electionWait
	if partial != nil {
		patience = 0 // the native groups have used it up
	}
	kafka, err := d.Kafka.Groups(ctx, patience)
	for i, g := range kafka {
		kafka[i].LagUnknown = g.LagUnknown || lag.HasLeftNoTrace(g)
	}
	return merge(native, kafka), cmp.Or(partial, partialList(err))
}

// GroupsOf returns the sorted names of the groups of all kinds that read a topic. Unlike ListGroups, it
// measures no lag. With an error, some may be missing.
func (d *Directory) GroupsOf(ctx context.Context, topic string) (names []string, _ error) {
	if err := d.CheckConnected(); err != nil {
		return nil, err
	}
	behind := d.AwaitTopics(ctx)
	t, _ := d.LookUpTopic(topic)
	t.Name = topic // consumers can subscribe to a topic that does not exist
	names, partial := d.Native.GroupsOf(ctx, t)
	if d.ServesKafka {
		patience := electionWait
		if partial != nil {
			patience = 0 // the native groups have used it up
		}
		kafka, err := d.Kafka.GroupsOf(ctx, topic, patience)
		names = append(names, kafka...)
		partial = cmp.Or(partial, err)
	}
	if d.hasQueues() {
		ctx, cancel := context.WithTimeout(ctx, queueListTimeout)
		defer cancel()
		queues, err := d.Queues.ListQueues(ctx, core.Caller{}, topic)
		for i := range queues {
			names = append(names, queues[i].Name)
		}
		partial = cmp.Or(partial, err)
	}
	slices.Sort(names)
	return slices.Compact(names), partialList(cmp.Or(partial, behind))
}

func (d *Directory) listQueues(ctx context.Context, c core.Caller) (list []topology.GroupSummary, _ error) {
	ctx, cancel := context.WithTimeout(ctx, queueListTimeout)
	defer cancel()
	queues, err := d.Queues.ListQueues(ctx, c, "")
	for _, q := range queues {
		list = append(list, topology.GroupSummary{
			Name: q.Name, Members: len(q.Members), Topics: append([]string{}, q.Topics...),
			Lag: q.Backlog, Incomplete: q.Incomplete, Queue: &q.QueueSettings,
		})
	}
	return list, err
}

// merge returns the groups of both lists, sorted by name. If both have a name, first wins.
func merge(first, second []topology.GroupSummary) []topology.GroupSummary {
	list := append(first, second...)
	slices.SortStableFunc(list, func(x, y topology.GroupSummary) int { return cmp.Compare(x.Name, y.Name) })
	return slices.CompactFunc(list, func(x, y topology.GroupSummary) bool { return x.Name == y.Name })
}

// partialList returns core.ErrPartialList with a cause, or nil if there is none.
func partialList(cause error) error {
	if cause == nil {
		return nil
	}
	return fmt.Errorf("%w (%v)", core.ErrPartialList, cause)
}

// DescribeGroup implements core.GroupAdmin. It waits out a short failover. As in ListGroups, the
// description is Incomplete while this broker has yet to learn the topics.
func (d *Directory) DescribeGroup(ctx context.Context, c core.Caller, name string) (detail topology.GroupDetail, _ error) {
	if err := d.CheckConnected(); err != nil {
		return detail, err
	}
	behind := d.AwaitTopics(ctx)
	err := call.Retry(ctx, call.Read, electionWait, func(bool) (err error) {
		detail, err = d.describeOnce(ctx, c, name)
		if errors.Is(err, topology.ErrUnknownGroup) {
			return cmp.Or(d.Native.ConfirmAbsent(ctx, name, ""), err)
		}
		return err
	})
	if behind != nil && errors.Is(err, topology.ErrUnknownGroup) {
		return detail, fmt.Errorf("%w (%v)", core.ErrGroupUnconfirmed, behind)
	}
	if behind != nil && err == nil {
		detail.Incomplete = true
	}
	return detail, err
}

func (d *Directory) describeOnce(ctx context.Context, c core.Caller, name string) (topology.GroupDetail, error) {
	detail, lookup := d.Group(ctx, name)
	if lookup == nil {
		return detail, nil
	}
	isQueue, err := d.isQueue(ctx, name, lookup)
	if !isQueue {
		return topology.GroupDetail{}, cmp.Or(err, lookup)
	}
	return d.describeQueue(ctx, c, name)
}

// Group describes a native or Kafka group in one attempt, even while this broker is cut off. If only
// the lag of a Kafka group is unknown, the error comes with its committed offsets, which a recovery needs.
func (d *Directory) Group(ctx context.Context, name string) (none topology.GroupDetail, _ error) {
	if err := topology.CheckKafkaGroupID(name); err != nil {
		return none, err
	}
	native, nativeErr := d.Native.Group(ctx, name)
	if !core.IsGroupNotFound(nativeErr) || !d.ServesKafka {
		return native, nativeErr
	}
	kafka, err := d.Kafka.Group(ctx, name)
	switch {
	case errors.Is(err, topology.ErrUnknownGroup):
		return none, nativeErr
	case err != nil:
		return none, fmt.Errorf("%w (%v)", core.ErrGroupUnconfirmed, err)
	case kafka.Incomplete:
		return kafka, fmt.Errorf("%w: a partition of group %q has no reachable leader", topology.ErrUnavailable, name)
	}
	return kafka, nil
}

// describeQueue shows a queue's lowest unsettled offsets as committed, and its backlog as lag.
func (d *Directory) describeQueue(ctx context.Context, c core.Caller, name string) (topology.GroupDetail, error) {
	q, err := d.Queues.DescribeQueue(ctx, c, name)
	detail := topology.GroupDetail{Name: name, Members: q.Members, Queue: &q.QueueSettings}
	for _, p := range q.Partitions {
		t, ok := d.LookUpTopic(p.Topic)
		if !ok {
			continue // deleted meanwhile
		}
		detail.Partitions = append(detail.Partitions, topology.GroupPartition{
			Topic: p.Topic, Partition: p.Partition, Token: t.PartitionToken(p.Partition), Committed: &p.Start, Start: p.LogStart, End: p.End, Lag: p.Backlog,
			Retries: int(p.Retrying), DeadLetterStatus: p.DeadLetterStatus, Queue: &p, WaitsFor: p.WaitsFor,
		})
	}
	return detail, err
}
