package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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
// wait out a short failover. It also reports a view as incomplete while this broker has yet to learn
// the topics, because the offsets in an unknown topic look like those in a deleted one.
type currentGroups struct {
	core.GroupAdmin
	n *node
}

// awaitTopics returns an error unless this broker soon knows the topics from before it started.
func (n *node) awaitTopics(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, electionWait)
	defer cancel()
	return n.catalogue.CatchUp(ctx)
}

func (g currentGroups) ListGroups(ctx context.Context, c core.Caller) ([]topology.GroupSummary, error) {
	if err := g.n.quorum.checkConnected(); err != nil {
		return nil, err
	}
	behind := g.n.awaitTopics(ctx)
	list, err := g.GroupAdmin.ListGroups(ctx, c)
	if behind == nil {
		return list, err
	}
	for i := range list {
		list[i].Incomplete = true
	}
	return list, cmp.Or(err, fmt.Errorf("%w (%v)", core.ErrPartialList, behind))
}

func (g currentGroups) DescribeGroup(ctx context.Context, c core.Caller, group string) (detail topology.GroupDetail, _ error) {
	if err := g.n.quorum.checkConnected(); err != nil {
		return detail, err
	}
	behind := g.n.awaitTopics(ctx)
	err := call.Retry(ctx, call.Read, electionWait, func(bool) (err error) {
		detail, err = g.GroupAdmin.DescribeGroup(ctx, c, group)
		if errors.Is(err, topology.ErrUnknownGroup) {
			return cmp.Or(g.n.consumers.Admin.ConfirmAbsent(ctx, group, ""), err)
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

func (g currentGroups) DeleteGroup(ctx context.Context, c core.Caller, group string) error {
	if err := g.n.quorum.checkConnected(); err != nil {
		return err
	}
	return g.GroupAdmin.DeleteGroup(ctx, c, group)
}

func (g currentGroups) DeleteGroupTopic(ctx context.Context, c core.Caller, group, topic string) error {
	if err := g.n.quorum.checkConnected(); err != nil {
		return err
	}
	return g.GroupAdmin.DeleteGroupTopic(ctx, c, group, topic)
}
