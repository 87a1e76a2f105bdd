package node

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// electionWait is how long a description waits for a range that is missing.
const electionWait = 2 * time.Second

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

// currentGroups rejects requests about groups while this broker is cut off, and lets a description
// wait out a short failover.
type currentGroups struct {
	core.GroupAdmin
	quorum *quorumWatch
}

func (g currentGroups) ListGroups(ctx context.Context, c core.Caller) ([]topology.GroupSummary, error) {
	if err := g.quorum.checkConnected(); err != nil {
		return nil, err
	}
	return g.GroupAdmin.ListGroups(ctx, c)
}

func (g currentGroups) DescribeGroup(ctx context.Context, c core.Caller, group string) (detail topology.GroupDetail, _ error) {
	if err := g.quorum.checkConnected(); err != nil {
		return detail, err
	}
	err := call.Retry(ctx, call.Read, electionWait, func(bool) (err error) {
		detail, err = g.GroupAdmin.DescribeGroup(ctx, c, group)
		return err
	})
	return detail, err
}

func (g currentGroups) DeleteGroup(ctx context.Context, c core.Caller, group string) error {
	if err := g.quorum.checkConnected(); err != nil {
		return err
	}
	return g.GroupAdmin.DeleteGroup(ctx, c, group)
}

func (g currentGroups) DeleteGroupTopic(ctx context.Context, c core.Caller, group, topic string) error {
	if err := g.quorum.checkConnected(); err != nil {
		return err
	}
	return g.GroupAdmin.DeleteGroupTopic(ctx, c, group, topic)
}
