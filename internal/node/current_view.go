package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	confirmTimeout = 2 * time.Second // long enough for an election
	confirmRetry   = 50 * time.Millisecond
)

// currentMetadata rejects requests for log bounds while this broker is cut off.
type currentMetadata struct {
	core.Metadata
	quorum *quorumWatch
}

func (m currentMetadata) DescribeTopic(ctx context.Context, c core.Caller, name string) (core.TopicInfo, error) {
	if err := m.quorum.checkConnected(); err != nil {
		return core.TopicInfo{}, err
	}
	return m.Metadata.DescribeTopic(ctx, c, name)
}

// currentGroups keeps an incomplete view from being reported as the absence of groups or offsets.
// A group's offsets can be in any range, and the services skip the ranges that they cannot read.
type currentGroups struct {
	core.GroupAdmin
	n *node
}

func (g currentGroups) ListGroups(ctx context.Context, c core.Caller) ([]topology.GroupSummary, error) {
	if err := g.n.quorum.checkConnected(); err != nil {
		return nil, err
	}
	unreadable := g.confirmRanges(ctx)
	list, err := g.GroupAdmin.ListGroups(ctx, c)
	if err == nil && unreadable != nil {
		err = fmt.Errorf("%w (%v)", core.ErrPartialList, unreadable)
	}
	return list, err
}

func (g currentGroups) DescribeGroup(ctx context.Context, c core.Caller, group string) (detail topology.GroupDetail, _ error) {
	err := g.confirmUnknown(ctx, func() (err error) {
		detail, err = g.GroupAdmin.DescribeGroup(ctx, c, group)
		return err
	})
	return detail, err
}

func (g currentGroups) DeleteGroup(ctx context.Context, c core.Caller, group string) error {
	return g.confirmUnknown(ctx, func() error { return g.GroupAdmin.DeleteGroup(ctx, c, group) })
}

func (g currentGroups) DeleteGroupTopic(ctx context.Context, c core.Caller, group, topic string) error {
	return g.confirmUnknown(ctx, func() error { return g.GroupAdmin.DeleteGroupTopic(ctx, c, group, topic) })
}

// confirmUnknown repeats an operation that found no group once all ranges are known to be readable.
func (g currentGroups) confirmUnknown(ctx context.Context, operation func() error) error {
	if err := g.n.quorum.checkConnected(); err != nil {
		return err
	}
	if err := operation(); !errors.Is(err, topology.ErrUnknownGroup) {
		return err
	}
	if err := g.confirmRanges(ctx); err != nil {
		return fmt.Errorf("%w: cannot tell whether the group exists: %v", topology.ErrUnavailable, err)
	}
	return operation()
}

func (g currentGroups) confirmRanges(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	for {
		if err := g.n.leadership.ConfirmAll(ctx); err == nil || !wait.Sleep(ctx, confirmRetry) {
			return err
		}
	}
}
