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

// NameCheckTimeout limits how long an unavailable coordinator delays a native consumer.
const NameCheckTimeout = 500 * time.Millisecond

// electionWait is how long the list of groups waits for a coordinator.
const electionWait = 2 * time.Second

// Admin extends the administration of native groups to the Kafka groups of the whole cluster.
type Admin struct {
	NativeGroups
	co *Coordinator
}

// peerCalls holds the operations that other brokers run on a group's coordinator.
type peerCalls struct {
	*call.Set

	exists   call.Call[string, bool]
	list     call.Query[struct{}, []topology.GroupSummary]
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

// Admin returns the administration of both kinds of groups.
func (co *Coordinator) Admin() Admin { return Admin{co.cfg.Native, co} }

// isKafka reports whether a Kafka group has the name.
func (a Admin) isKafka(ctx context.Context, group string) (bool, error) {
	if a.co.cfg.FeatureLevel() < topology.Level3 {
		return false, nil
	}
	return a.co.calls.exists.AtLeader(ctx, call.Read, a.co.logs.ShardOf(group), group)
}

// targetsKafka is isKafka, except that an existing native group takes precedence, as in Group. Its
// administration therefore does not depend on the Kafka coordinator.
func (a Admin) targetsKafka(ctx context.Context, group string) (bool, error) {
	if a.HasGroup(ctx, group) {
		return false, nil
	}
	return a.isKafka(ctx, group)
}

// CheckNativeName returns topology.ErrConflict if a Kafka group has the name. It permits the name
// while the coordinator is unavailable, so that native consumers do not depend on it.
func (a Admin) CheckNativeName(ctx context.Context, group string) error {
	ctx, cancel := context.WithTimeout(ctx, NameCheckTimeout)
	defer cancel()
	if kafka, _ := a.isKafka(ctx, group); kafka {
		return fmt.Errorf("%w: %q is a Kafka consumer group; use another name, or delete the group first", topology.ErrConflict, group)
	}
	return nil
}

// Groups lists all groups by name. With core.ErrPartialList, it returns those that it could read.
func (a Admin) Groups(ctx context.Context) ([]topology.GroupSummary, error) {
	list, partial := a.NativeGroups.Groups(ctx)
	if a.co.cfg.FeatureLevel() < topology.Level3 {
		return list, partial
	}
	patience := electionWait
	if partial != nil {
		patience = 0 // the native groups have used it up
	}
	gathered := a.co.calls.list.Gather(ctx, call.PartitionsOf(topology.GroupsTopic), struct{}{}, patience)
	if partial == nil && gathered.Err() != nil {
		partial = fmt.Errorf("%w (%v)", core.ErrPartialList, gathered.Err())
	}
	for _, part := range gathered.Parts {
		list = append(list, part.Value...)
	}
	slices.SortStableFunc(list, func(x, y topology.GroupSummary) int { return cmp.Compare(x.Name, y.Name) })
	return slices.CompactFunc(list, func(x, y topology.GroupSummary) bool { return x.Name == y.Name }), partial
}

// Group describes a group of either kind, with the errors of the native groups. If only the lag of a
// Kafka group is unknown, the error comes with its committed offsets, which a recovery needs.
func (a Admin) Group(ctx context.Context, name string) (none topology.GroupDetail, _ error) {
	native, nativeErr := a.NativeGroups.Group(ctx, name)
	if !core.IsGroupNotFound(nativeErr) || a.co.cfg.FeatureLevel() < topology.Level3 {
		return native, nativeErr
	}
	d, err := a.co.calls.describe.AtLeader(ctx, call.Read, a.co.logs.ShardOf(name), name)
	switch {
	case errors.Is(err, topology.ErrUnknownGroup):
		return none, nativeErr
	case err != nil:
		return none, fmt.Errorf("%w (%v)", core.ErrGroupUnconfirmed, err)
	case d.Incomplete:
		return d, fmt.Errorf("%w: a partition of group %q has no reachable leader", topology.ErrUnavailable, name)
	}
	return d, nil
}

// Seek moves the committed offsets of a group. A Kafka group must be empty, even with r.Force.
func (a Admin) Seek(ctx context.Context, group string, r topology.SeekRequest) ([]topology.PositionChange, error) {
	if kafka, err := a.targetsKafka(ctx, group); err != nil {
		return nil, err
	} else if !kafka {
		return a.NativeGroups.Seek(ctx, group, r)
	}
	d, err := a.co.calls.describe.AtLeader(ctx, call.Read, a.co.logs.ShardOf(group), group)
	if err != nil {
		return nil, err
	}
	from := map[topology.Partition]topology.Offset{}
	for _, p := range d.Partitions {
		if p.Topic == r.Topic && p.Committed != nil {
			from[p.Partition] = *p.Committed
		}
	}
	changes, err := a.PlanSeek(ctx, group, r, from)
	if err == nil && !r.DryRun {
		_, err = a.co.calls.move.AtLeader(ctx, call.Idempotent, a.co.logs.ShardOf(group), moveRequest{group, changes})
	}
	return changes, err
}

// DeleteGroup deletes a group without members.
func (a Admin) DeleteGroup(ctx context.Context, group string) error {
	if kafka, err := a.targetsKafka(ctx, group); err != nil {
		return err
	} else if !kafka {
		return a.NativeGroups.DeleteGroup(ctx, group)
	}
	_, err := a.co.calls.delete.AtLeader(ctx, call.Idempotent, a.co.logs.ShardOf(group), group)
	return err
}

// DeleteGroupTopic deletes a native group's offsets in one topic.
func (a Admin) DeleteGroupTopic(ctx context.Context, group, topic string) error {
	isKafka, err := a.targetsKafka(ctx, group)
	if err != nil {
		return err
	}
	if isKafka {
		return fmt.Errorf("%w: %q is a Kafka consumer group; use kafka-consumer-groups.sh --delete-offsets", topology.ErrConflict, group)
	}
	return a.NativeGroups.DeleteGroupTopic(ctx, group, topic)
}

// PatchGroup changes the settings of a native group. Kafka groups have none.
func (a Admin) PatchGroup(ctx context.Context, group string, patch []byte) (topology.GroupSettings, error) {
	if a.CheckNativeName(ctx, group) != nil {
		return topology.GroupSettings{}, errNativeOnly(group, "settings")
	}
	return a.NativeGroups.PatchGroup(ctx, group, patch)
}

// Redeliver delivers a record to a native group again.
func (a Admin) Redeliver(ctx context.Context, group string, r topology.RedeliverRequest) error {
	if a.CheckNativeName(ctx, group) != nil {
		return errNativeOnly(group, "redelivery")
	}
	return a.NativeGroups.Redeliver(ctx, group, r)
}

func errNativeOnly(group, feature string) error {
	return fmt.Errorf("%w: %q is a Kafka consumer group, which does not support %s", topology.ErrConflict, group, feature)
}

func errLiveMembers(group string) error {
	return fmt.Errorf("%w: Kafka group %q has live members; stop them first", topology.ErrConflict, group)
}

// The remaining functions are the coordinator's side of Admin.

func (co *Coordinator) exists(ctx context.Context, group string) (exists bool, err error) {
	err = co.logs.ShardOf(group).With(ctx, func(m *groupmachine.Machine) { exists = m.Has(group) })
	return exists, err
}

func (co *Coordinator) summaries(ctx context.Context, _ struct{}, ranges call.Ranges) (list []topology.GroupSummary, _ error) {
	err := co.Progress(ctx, "", ranges, func(g Progress) { list = append(list, g.summary()) })
	return list, err
}

// detail marks a description as Incomplete if it lacks the bounds of a partition. Its committed offsets
// are valid, and suffice for a seek.
func (co *Coordinator) detail(ctx context.Context, group string) (d topology.GroupDetail, err error) {
	if group != "" {
		err = co.progressOf(ctx, group, func(g Progress) { d = g.detail() })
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
