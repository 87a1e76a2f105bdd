package kafkagroups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/consuming/kafkagroups/groupmachine"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// electionWait is how long the list of groups waits for a coordinator.
const electionWait = 2 * time.Second

// Admin inspects and changes the Kafka groups of the whole cluster.
type Admin struct{ co *Coordinator }

// peerCalls holds the operations that other brokers run on a group's coordinator.
type peerCalls struct {
	*call.Set

	exists   call.Call[string, bool]
	list     call.Query[listRequest, []topology.GroupSummary]
	describe call.Call[string, topology.GroupDetail]
	move     call.Call[moveRequest, struct{}]
	delete   call.Call[string, struct{}]
	endTxn   call.Call[txnMarker, struct{}]

	config    call.Call[string, core.KafkaGroupConfig]
	configure call.Call[configRequest, struct{}]
}

func newPeerCalls(co *Coordinator) peerCalls {
	set := call.NewSet(co.cfg.Self, co.cfg.Cluster)
	return peerCalls{
		Set:      set,
		exists:   call.New(set, "kafka-groups/exists", co.exists),
		list:     call.NewQuery(set, "kafka-groups/list", co.cfg.Ring, call.InternalLogs, co.summaries),
		describe: call.New(set, "kafka-groups/describe", co.detail),
		move:     call.New(set, "kafka-groups/move", co.move),
		delete:   call.New(set, "kafka-groups/delete", co.remove),
		endTxn:   call.New(set, "kafka-groups/end-txn", co.endTxn),

		config:    call.New(set, "kafka-groups/config", co.config),
		configure: call.New(set, "kafka-groups/configure", co.configure),
	}
}

// Calls returns the handlers of the calls between brokers.
func (co *Coordinator) Calls() call.Handlers { return co.calls.Calls() }

// Admin returns the administration of the cluster's Kafka groups.
func (co *Coordinator) Admin() Admin { return Admin{co} }

// Exists reports whether a Kafka group has the name.
func (a Admin) Exists(ctx context.Context, group string) (bool, error) {
	return a.co.calls.exists.AtLeader(ctx, call.Read, a.co.logs.ShardOf(group), group)
}

// Groups lists the groups, and waits up to patience for a missing coordinator. With an error, it
// returns the groups that it could read.
func (a Admin) Groups(ctx context.Context, patience time.Duration) (list []topology.GroupSummary, _ error) {
	gathered := a.co.calls.list.Gather(ctx, call.PartitionsOf(topology.GroupsTopic), listRequest{}, patience)
	for _, part := range gathered.Parts {
		list = append(list, part.Value...)
	}
	return list, gathered.Err()
}

// GroupsOf is Groups for the names of the groups that read a topic.
func (a Admin) GroupsOf(ctx context.Context, topic string, patience time.Duration) (names []string, _ error) {
	gathered := a.co.calls.list.Gather(ctx, call.PartitionsOf(topology.GroupsTopic), listRequest{Topic: topic}, patience)
	for _, part := range gathered.Parts {
		for _, g := range part.Value {
			if slices.Contains(g.Topics, topic) {
				names = append(names, g.Name)
			}
		}
	}
	return names, gathered.Err()
}

// Group describes a group, or returns topology.ErrUnknownGroup.
func (a Admin) Group(ctx context.Context, group string) (topology.GroupDetail, error) {
	return a.co.calls.describe.AtLeader(ctx, call.Read, a.co.logs.ShardOf(group), group)
}

// Seek moves the committed offsets of a group, which must be empty even with r.Force. A replay moves
// none of them forward.
func (a Admin) Seek(ctx context.Context, group string, r topology.SeekRequest) ([]topology.PositionChange, error) {
	d, err := a.Group(ctx, group)
	if err != nil {
		return nil, err
	}
	from := map[topology.Partition]topology.Offset{}
	for _, p := range d.Partitions {
		if p.Topic == r.Topic && p.Committed != nil {
			from[p.Partition] = *p.Committed
		}
	}
	changes, err := a.co.cfg.Native.PlanSeek(ctx, group, r, from)
	if err != nil {
		return nil, err
	}
	moves := changes
	if r.IsReplay(time.Now()) {
		moves = topology.HoldBack(changes)
	}
	if !r.DryRun {
		_, err = a.co.calls.move.AtLeader(ctx, call.Idempotent, a.co.logs.ShardOf(group), moveRequest{group, moves})
	}
	return changes, err
}

// DeleteGroup deletes a group without members.
func (a Admin) DeleteGroup(ctx context.Context, group string) error {
	_, err := a.co.calls.delete.AtLeader(ctx, call.Idempotent, a.co.logs.ShardOf(group), group)
	return err
}

func errLiveMembers(group string) error {
	return fmt.Errorf("%w: Kafka group %q has live members; stop them first", topology.ErrConflict, group)
}

// The remaining functions are the coordinator's side of Admin.

func (co *Coordinator) exists(ctx context.Context, group string) (exists bool, err error) {
	err = co.logs.ShardOf(group).With(ctx, func(m *groupmachine.Machine) { exists = m.Has(group) })
	return exists, err
}

type listRequest struct {
	// Topic, if set, asks only for the names and topics of the groups that may read it.
	Topic string `json:"topic,omitempty"`
}

func (co *Coordinator) summaries(ctx context.Context, r listRequest, ranges call.Ranges) (list []topology.GroupSummary, _ error) {
	if r.Topic != "" {
		return co.likelyReaders(ctx, r.Topic, ranges)
	}
	err := co.Progress(ctx, "", ranges, OnlyBounds, func(g Progress) { list = append(list, g.detail().Summary()) })
	return list, err
}

func (co *Coordinator) likelyReaders(ctx context.Context, topic string, ranges call.Ranges) (list []topology.GroupSummary, _ error) {
	lookup := func(name string) *topology.Topic {
		t, _ := co.cfg.Topics.Lookup(name)
		return &t
	}
	for _, s := range co.logs.Shards() {
		if !ranges.Contains(s.Token()) {
			continue
		}
		views, err := query(ctx, s, func(m *groupmachine.Machine, reply groupmachine.Reply[[]groupmachine.View]) {
			m.ViewsOf(topic, reply)
		})
		if err != nil {
			return nil, err
		}
		for _, v := range views {
			withoutBounds := Progress{v, partitionsOf(v, lookup, false)}
			list = append(list, topology.GroupSummary{Name: v.Name, Topics: withoutBounds.detail().Summary().Topics})
		}
	}
	return list, nil
}

// detail marks a description as Incomplete if it lacks the bounds of a partition. Its committed offsets
// are valid, and suffice for a seek.
func (co *Coordinator) detail(ctx context.Context, group string) (d topology.GroupDetail, err error) {
	if group != "" {
		err = co.progressOf(ctx, group, OnlyBounds, func(g Progress) { d = g.detail() })
	}
	if d.Name == "" {
		return d, cmp.Or(err, topology.ErrUnknownGroup)
	}
	return d, nil
}

type moveRequest struct {
	Group   string                    `json:"group"`
	Changes []topology.PositionChange `json:"changes"`
}

func (co *Coordinator) move(ctx context.Context, r moveRequest) (struct{}, error) {
	var offsets []core.KafkaOffset
	for _, c := range r.Changes {
		offsets = append(offsets, core.KafkaOffset{Topic: c.Topic, Partition: c.Partition, Offset: c.To, LeaderEpoch: -1})
	}
	var owner core.Caller // the group stays charged to the same principal
	if err := co.logs.ShardOf(r.Group).With(ctx, func(m *groupmachine.Machine) { owner.Principal = m.Owner(r.Group) }); err != nil {
		return struct{}{}, err
	}
	err := co.CommitOffsets(ctx, owner, core.KafkaSession{Group: r.Group, Generation: -1}, offsets)
	if errors.Is(err, core.ErrUnknownMember) {
		err = errLiveMembers(r.Group)
	}
	for _, o := range offsets {
		err = cmp.Or(err, o.Err)
	}
	if errors.Is(err, core.ErrOffsetsFull) {
		err = fmt.Errorf("%w: %v (kafka-group-memory)", topology.ErrBusy, err)
	}
	return struct{}{}, err
}

func (co *Coordinator) remove(ctx context.Context, group string) (struct{}, error) {
	err := co.Delete(ctx, core.Caller{}, group)
	if errors.Is(err, core.ErrGroupNotEmpty) {
		err = errLiveMembers(group)
	}
	return struct{}{}, err
}
