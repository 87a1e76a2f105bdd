package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"golang.org/x/sync/errgroup"
)

// confirmCall carries a []topology.GenerationID and returns null if the receiver can confirm them.
const confirmCall = "cluster/confirm"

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
	return g.GroupAdmin.ListGroups(ctx, c)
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

// confirmUnknown repeats an operation that found no group once all ranges are known to be readable.
func (g currentGroups) confirmUnknown(ctx context.Context, operation func() error) error {
	if err := g.n.quorum.checkConnected(); err != nil {
		return err
	}
	if err := operation(); !errors.Is(err, topology.ErrUnknownGroup) {
		return err
	}
	confirming, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	for {
		err := cluster{g.n}.confirmAll(confirming)
		if err == nil {
			return operation()
		}
		if !wait.Sleep(confirming, confirmRetry) {
			return fmt.Errorf("%w: cannot tell whether the group exists: %v", topology.ErrUnavailable, err)
		}
	}
}

// confirmAll returns nil if every range has a confirmed leader (P12) that can read its internal logs.
func (c cluster) confirmAll(ctx context.Context) error {
	byLeader := map[topology.Ordinal][]topology.GenerationID{}
	for _, r := range c.n.owner.Routes() {
		byLeader[r.Generation.Leader] = append(byLeader[r.Generation.Leader], r.Generation.ID())
	}
	if len(byLeader) == 0 {
		return errors.New("no leader has been elected yet")
	}
	var calls errgroup.Group
	for leader, ids := range byLeader {
		if peer, up := c.n.gossip.Peer(leader); !up || peer.Levels.Supported >= topology.Level4 {
			calls.Go(func() error { return c.callJSON(ctx, leader, confirmCall, ids, new(any)) })
		}
	}
	return calls.Wait()
}

func (c cluster) handleConfirm(ctx context.Context, _ topology.Ordinal, body []byte) ([]byte, error) {
	var ids []topology.GenerationID
	if err := json.Unmarshal(body, &ids); err != nil {
		return nil, fmt.Errorf("%w peer request: %w", topology.ErrInvalid, err)
	}
	if err := c.confirmLed(ctx, ids); err != nil {
		return nil, err
	}
	return []byte("null"), nil
}

// confirmLed returns nil if this broker can serve the generations, and a quorum of each confirms it.
func (c cluster) confirmLed(ctx context.Context, ids []topology.GenerationID) error {
	received := time.Now()
	if slices.ContainsFunc(ids, func(id topology.GenerationID) bool {
		v, err := c.Serve(id.Start)
		return err != nil || v != id.Version || !c.n.replica.HasInternalLogs(id.Start) || c.Confirm(ctx, id.Start, received) != nil ||
			!c.leadsGeneration(id) // or a later generation may have confirmed
	}) {
		return fmt.Errorf("%w: broker %d cannot serve all of its ranges", topology.ErrUnavailable, c.n.members.Self())
	}
	return nil
}
