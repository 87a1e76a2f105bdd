package kafkagroups

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/consuming/kafkagroups/consumergroup"
	"github.com/skeinmq/skein/internal/consuming/kafkagroups/groupmachine"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// ConsumerHeartbeat implements core.KafkaGroups.
func (co *Coordinator) ConsumerHeartbeat(ctx context.Context, c core.Caller, r core.ConsumerHeartbeat) (none core.ConsumerAssignment, _ error) {
	if err := checkHeartbeat(&r); err != nil {
		return none, err
	}
	if r.Epoch == 0 {
		if err := co.checkName(ctx, r.Group); err != nil {
			return none, err
		}
	}
	match, err := co.match(ctx, c.Principal, &r)
	if err != nil {
		return none, err
	}
	return change(ctx, co.logs.ShardOf(r.Group), c, func(m *groupmachine.Machine, reply groupmachine.Reply[core.ConsumerAssignment]) {
		m.ConsumerHeartbeat(time.Now(), c.Principal, r, match, reply)
	})
}

func checkHeartbeat(r *core.ConsumerHeartbeat) error {
	if err := topology.CheckKafkaGroupID(r.Group); err != nil {
		return err
	}
	for _, name := range []string{r.MemberID, r.InstanceID, r.Rack} {
		if err := topology.CheckName("member id, instance id or rack", name); name != "" && err != nil {
			return err
		}
	}
	switch {
	case r.Epoch < core.LeaveTemporarily:
		return core.Invalid("heartbeat: the member epoch is below %d", core.LeaveTemporarily)
	case r.Epoch != 0 && r.MemberID == "":
		return core.Invalid("heartbeat: the member id is empty")
	case r.Epoch == core.LeaveTemporarily && r.InstanceID == "":
		return core.Invalid("heartbeat: only a member with an instance id can leave temporarily")
	case r.Epoch == 0 && (r.RebalanceTimeout < 0 || r.Topics == nil && r.Regex == nil || r.Owned == nil || len(r.Owned) > 0):
		return core.Invalid("heartbeat: a member must join with a rebalance timeout, a subscription and an empty list of partitions")
	case r.Assignor != "" && r.Assignor != consumergroup.Uniform && r.Assignor != consumergroup.Range:
		return fmt.Errorf("%w: %.40q is neither %s nor %s", core.ErrUnsupportedAssignor, r.Assignor, consumergroup.Uniform, consumergroup.Range)
	}
	return nil
}

// match evaluates the sender's regular expression, outside the shard's lock. Every heartbeat does so,
// and thereby follows changes of topics and ACLs.
func (co *Coordinator) match(ctx context.Context, principal string, r *core.ConsumerHeartbeat) (match consumergroup.Match, err error) {
	if r.Epoch >= 0 && r.Regex != nil {
		match.Regex = *r.Regex
	} else if r.Epoch > 0 {
		err = co.logs.ShardOf(r.Group).With(ctx, func(m *groupmachine.Machine) { match.Regex = m.Regex(r.Group, r.MemberID) })
	}
	if match.Regex == "" {
		return match, err
	}
	names, err := co.regexes.match(ctx, principal, match.Regex)
	for _, name := range names {
		if r.MayDescribe == nil || r.MayDescribe(name) {
			match.Topics = append(match.Topics, name)
		}
	}
	return match, err
}

// lookUpTopic finds a topic that Kafka clients can see.
func (co *Coordinator) lookUpTopic(name string) (consumergroup.Topic, bool) {
	t, ok := co.cfg.Topics.Lookup(name)
	if name == topology.GroupsTopic.Name {
		t = topology.GroupsTopic
	} else if !ok || t.ID == topology.TopicsTopic.ID {
		return consumergroup.Topic{}, false
	}
	return consumergroup.Topic{Name: t.Name, ID: t.ID, Partitions: t.Partitions}, true
}

// GroupConfig implements core.KafkaGroups.
func (co *Coordinator) GroupConfig(ctx context.Context, _ core.Caller, group string) (core.KafkaGroupConfig, error) {
	if err := topology.CheckKafkaGroupID(group); err != nil {
		return core.KafkaGroupConfig{}, err
	}
	return co.calls.config.AtLeader(ctx, call.Read, co.logs.ShardOf(group), group)
}

func (co *Coordinator) config(ctx context.Context, group string) (core.KafkaGroupConfig, error) {
	return query(ctx, co.logs.ShardOf(group), func(m *groupmachine.Machine, reply groupmachine.Reply[core.KafkaGroupConfig]) {
		m.GroupConfig(group, reply)
	})
}

type configRequest struct {
	Group     string                     `json:"group"`
	Principal string                     `json:"principal"`
	Patch     core.KafkaGroupConfigPatch `json:"patch"`
}

// AlterGroupConfig implements core.KafkaGroups.
func (co *Coordinator) AlterGroupConfig(ctx context.Context, c core.Caller, group string, patch core.KafkaGroupConfigPatch) error {
	if err := topology.CheckKafkaGroupID(group); err != nil {
		return err
	}
	_, err := co.calls.configure.AtLeader(ctx, call.Idempotent, co.logs.ShardOf(group), configRequest{group, c.Principal, patch})
	return err
}

func (co *Coordinator) configure(ctx context.Context, r configRequest) (struct{}, error) {
	if co.cfg.Native.HasGroup(ctx, r.Group) {
		return struct{}{}, fmt.Errorf("%w: %q is a group of the HTTP consumer API", topology.ErrConflict, r.Group)
	}
	if err := co.checkName(ctx, r.Group); errors.Is(err, core.ErrInconsistentProtocol) { // a config would create the group
		return struct{}{}, fmt.Errorf("%w: %v", topology.ErrConflict, err)
	} else if err != nil {
		return struct{}{}, err
	}
	return query(ctx, co.logs.ShardOf(r.Group), func(m *groupmachine.Machine, reply groupmachine.Reply[struct{}]) {
		m.AlterGroupConfig(time.Now(), r.Principal, r.Group, r.Patch, reply)
	})
}
