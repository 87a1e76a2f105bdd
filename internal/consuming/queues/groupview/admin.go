// Package groupview presents work queues as consumer groups, so that the routes, commands and console
// pages of groups serve them too.
package groupview

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// listTimeout limits how long unavailable queues delay the list of the other groups.
const listTimeout = 3 * time.Second

// Queues is implemented by *queues.Service.
type Queues interface {
	core.Queues
	Exists(ctx context.Context, name string) (bool, error)
	Seek(ctx context.Context, queue string, r topology.SeekRequest) ([]topology.PositionChange, error)
	Redeliver(ctx context.Context, queue string, r topology.RedeliverRequest) error
}

// Admin implements core.GroupAdmin. An existing consumer group takes precedence over a queue, so its
// administration never depends on the queues' coordinator.
type Admin struct {
	Groups       core.GroupAdmin
	Queues       Queues
	Topics       Topics
	FeatureLevel func() topology.FeatureLevel
}

// Topics is the catalog of topics.
type Topics interface {
	Lookup(name string) (topology.Topic, bool)
}

// ListGroups returns what it can read and core.ErrPartialList while some groups or queues cannot be listed.
func (a Admin) ListGroups(ctx context.Context, c core.Caller) ([]topology.GroupSummary, error) {
	list, err := a.Groups.ListGroups(ctx, c)
	hasFailed := err != nil && !errors.Is(err, core.ErrPartialList)
	if hasFailed || a.FeatureLevel() < topology.Level5 {
		return list, err
	}
	listing, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	queues, queuesErr := a.Queues.ListQueues(listing, c)
	if err == nil && queuesErr != nil {
		err = fmt.Errorf("%w (%v)", core.ErrPartialList, queuesErr)
	}
	for _, q := range queues {
		list = append(list, topology.GroupSummary{
			Name: q.Name, Members: len(q.Members), Topics: append([]string{}, q.Topics...),
			Lag: q.Backlog, Incomplete: q.Incomplete, Queue: &q.QueueSettings,
		})
	}
	slices.SortStableFunc(list, func(x, y topology.GroupSummary) int { return cmp.Compare(x.Name, y.Name) })
	return slices.CompactFunc(list, func(x, y topology.GroupSummary) bool { return x.Name == y.Name }), err
}

// DescribeGroup shows a queue's lowest unsettled offsets as committed, and its backlog as lag.
func (a Admin) DescribeGroup(ctx context.Context, c core.Caller, name string) (topology.GroupDetail, error) {
	d, err := a.Groups.DescribeGroup(ctx, c, name)
	if queue, unknown := a.isQueue(ctx, name, err); !queue {
		return d, cmp.Or(unknown, err)
	}
	q, err := a.Queues.DescribeQueue(ctx, c, name)
	d = topology.GroupDetail{Name: name, Members: q.Members, Queue: &q.QueueSettings}
	for _, p := range q.Partitions {
		t, ok := a.Topics.Lookup(p.Topic)
		if !ok {
			continue // deleted meanwhile
		}
		d.Partitions = append(d.Partitions, topology.GroupPartition{
			Topic: p.Topic, Partition: p.Partition, Token: t.PartitionToken(p.Partition), Committed: &p.Start, Start: p.LogStart, End: p.End, Lag: p.Backlog,
			Retries: int(p.Retrying), DeadLetterStatus: p.DeadLetterStatus, Queue: &p, WaitsFor: p.WaitsFor,
		})
	}
	return d, err
}

// isQueue reports whether name is a queue, given the result of looking for a group of that name.
func (a Admin) isQueue(ctx context.Context, name string, lookup error) (bool, error) {
	if !core.IsGroupNotFound(lookup) || a.FeatureLevel() < topology.Level5 {
		return false, nil
	}
	exists, err := a.Queues.Exists(ctx, name)
	if err != nil {
		return false, fmt.Errorf("cannot tell whether %.255q is a queue: %w", name, err)
	}
	return exists, nil
}

func (a Admin) targetsQueue(ctx context.Context, c core.Caller, name string) (bool, error) {
	if a.FeatureLevel() < topology.Level5 {
		return false, nil
	}
	_, err := a.Groups.DescribeGroup(ctx, c, name)
	return a.isQueue(ctx, name, err)
}

// SeekGroup implements core.GroupAdmin.
func (a Admin) SeekGroup(ctx context.Context, c core.Caller, name string, r topology.SeekRequest) ([]topology.PositionChange, error) {
	if queue, err := a.targetsQueue(ctx, c, name); err != nil {
		return nil, err
	} else if queue {
		return a.Queues.Seek(ctx, name, r)
	}
	return a.Groups.SeekGroup(ctx, c, name, r)
}

// DeleteGroup implements core.GroupAdmin.
func (a Admin) DeleteGroup(ctx context.Context, c core.Caller, name string) error {
	if queue, err := a.targetsQueue(ctx, c, name); err != nil {
		return err
	} else if queue {
		return a.Queues.DeleteQueue(ctx, c, name)
	}
	return a.Groups.DeleteGroup(ctx, c, name)
}

// DeleteGroupTopic implements core.GroupAdmin.
func (a Admin) DeleteGroupTopic(ctx context.Context, c core.Caller, group, topic string) error {
	err := topology.RequireLevel(a.FeatureLevel(), topology.Level7, "deleting a group's offsets in one topic")
	if err != nil {
		return err
	}
	isQueue, err := a.targetsQueue(ctx, c, group)
	if err != nil {
		return err
	}
	if isQueue {
		return fmt.Errorf("%w: %q is a queue; change its topics instead", topology.ErrConflict, group)
	}
	return a.Groups.DeleteGroupTopic(ctx, c, group, topic)
}

// Redeliver implements core.GroupAdmin.
func (a Admin) Redeliver(ctx context.Context, c core.Caller, name string, r topology.RedeliverRequest) error {
	if queue, err := a.targetsQueue(ctx, c, name); err != nil {
		return err
	} else if queue {
		return a.Queues.Redeliver(ctx, name, r)
	}
	return a.Groups.Redeliver(ctx, c, name, r)
}

// GroupSettings returns the retry settings of a queue.
func (a Admin) GroupSettings(ctx context.Context, c core.Caller, name string) (topology.GroupSettings, error) {
	if queue, err := a.targetsQueue(ctx, c, name); err != nil {
		return topology.GroupSettings{}, err
	} else if queue {
		q, err := a.Queues.FindQueue(ctx, c, name)
		return q.Retries(), err
	}
	return a.Groups.GroupSettings(ctx, c, name)
}

// UpdateGroup changes only the retry settings of a queue, since the caller was authorized for no others.
func (a Admin) UpdateGroup(ctx context.Context, c core.Caller, name string, patch []byte) (topology.GroupSettings, error) {
	if queue, err := a.targetsQueue(ctx, c, name); err != nil {
		return topology.GroupSettings{}, err
	} else if !queue {
		return a.Groups.UpdateGroup(ctx, c, name, patch)
	}
	if err := new(topology.GroupSettingsChange).Patch(patch); err != nil {
		return topology.GroupSettings{}, err
	}
	q, _, err := a.Queues.ChangeQueue(ctx, c, core.QueueChange{Name: name, Settings: patch})
	return q.Retries(), err
}
