package kafka

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var consumerHeartbeatErrors = append(errorMap{
	{core.ErrFencedMember, kerr.FencedMemberEpoch},
	{core.ErrUnreleasedInstance, kerr.UnreleasedInstanceID},
	{core.ErrUnsupportedAssignor, kerr.UnsupportedAssignor},
	{core.ErrInvalidRegex, kerr.InvalidRegularExpression},
	{core.ErrHiddenTopic, kerr.TopicAuthorizationFailed},
	{core.ErrReportRequired, kerr.CoordinatorLoadInProgress}, // after any error, a client sends all fields
	{core.ErrInconsistentProtocol, kerr.GroupIDNotFound},     // as for any group of another type
}, groupErrors...)

func consumerGroupHeartbeat(ctx context.Context, c *call, req *kmsg.ConsumerGroupHeartbeatRequest) kmsg.Response {
	r := core.ConsumerHeartbeat{
		Group: req.Group, KafkaIdentity: groupIdentity(req.MemberID, req.InstanceID), Epoch: req.MemberEpoch,
		ClientID: c.clientID, ClientHost: c.clientHost(), Rack: emptyIfNull(req.RackID), Assignor: emptyIfNull(req.ServerAssignor),
		RebalanceTimeout: time.Duration(req.RebalanceTimeoutMillis) * time.Millisecond,
		Topics:           req.SubscribedTopicNames, Regex: req.SubscribedTopicRegex,
	}
	if req.Topics != nil {
		r.Owned = make([]core.KafkaPartitions, len(req.Topics))
	}
	for i, t := range req.Topics {
		r.Owned[i] = core.KafkaPartitions{TopicID: t.TopicID, Partitions: t.Partitions}
	}
	var result core.ConsumerAssignment
	err := checkHeartbeat(req)
	if err == nil {
		result, err = c.cfg.Core.KafkaGroups.ConsumerHeartbeat(ctx, c.caller, r)
	}
	resp := &kmsg.ConsumerGroupHeartbeatResponse{}
	if resp.ErrorCode, resp.ErrorMessage = consumerHeartbeatErrors.describe(err); err != nil {
		return resp
	}
	if resp.MemberID, resp.MemberEpoch = &result.MemberID, result.Epoch; result.Epoch > 0 {
		resp.HeartbeatIntervalMillis = int32(result.HeartbeatInterval.Milliseconds())
	}
	if result.Partitions != nil {
		resp.Assignment = &kmsg.ConsumerGroupHeartbeatResponseAssignment{}
	}
	for _, t := range result.Partitions {
		resp.Assignment.Topics = append(resp.Assignment.Topics, kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{TopicID: t.TopicID, Partitions: t.Partitions})
	}
	return resp
}

// checkHeartbeat makes the checks whose outcome the core types cannot express.
func checkHeartbeat(req *kmsg.ConsumerGroupHeartbeatRequest) error {
	isEmpty := func(s *string) bool { return s != nil && *s == "" }
	if req.Version >= 1 && req.MemberID == "" || isEmpty(req.InstanceID) || isEmpty(req.RackID) {
		return core.Invalid("heartbeat: the member id, instance id and rack must not be empty")
	}
	return nil
}

func describeConsumerGroups(ctx context.Context, c *call, req *kmsg.ConsumerGroupDescribeRequest) kmsg.Response {
	resp := kmsg.NewPtrConsumerGroupDescribeResponse()
	size := 0
	for _, name := range req.Groups {
		out, err := kmsg.NewConsumerGroupDescribeResponseGroup(), error(errResponseFull)
		if size < maxGroupsBytes {
			err = describeConsumerGroup(ctx, c, name, &out)
		}
		out.Group = name
		if out.ErrorCode, out.ErrorMessage = groupErrors.describe(err); req.IncludeAuthorizedOperations && err == nil {
			out.AuthorizedOperations = c.authorizedOperations(core.ResourceGroup, name)
		}
		size += encodedSize(reflect.ValueOf(out))
		resp.Groups = append(resp.Groups, out)
	}
	return resp
}

// Values of MemberType.
const (
	classicMember  = 0
	consumerMember = 1
)

// describeConsumerGroup leaves out unchanged if it fails.
func describeConsumerGroup(ctx context.Context, c *call, name string, out *kmsg.ConsumerGroupDescribeResponseGroup) error {
	group, err := c.cfg.Core.KafkaGroups.Describe(ctx, c.caller, name)
	if err != nil {
		return err
	} else if name == "" {
		return core.ErrInvalidGroupID
	} else if group.Type != core.ConsumerGroup { // admin clients then send DescribeGroups
		return fmt.Errorf("%w: no group of the consumer protocol has this id", topology.ErrUnknownGroup)
	}
	hidden := func(topic string) bool { return !c.permits(core.OpDescribe, core.ResourceTopic, topic) }
	var members []kmsg.ConsumerGroupDescribeResponseGroupMember
	for _, m := range group.Members {
		d := m.Consumer
		if slices.ContainsFunc(slices.Concat(d.Assigned, d.Target), func(t core.KafkaPartitions) bool { return hidden(t.Topic) }) {
			return withCode(kerr.TopicAuthorizationFailed, fmt.Errorf("group %.255q consumes a topic that the client may not describe", name))
		}
		member := kmsg.ConsumerGroupDescribeResponseGroupMember{
			MemberID: m.MemberID, InstanceID: nullIfEmpty(m.InstanceID), RackID: nullIfEmpty(d.Rack), MemberEpoch: d.Epoch,
			ClientID: m.ClientID, ClientHost: m.ClientHost, MemberType: consumerMember,
			SubscribedTopics: slices.DeleteFunc(slices.Clone(d.Topics), hidden), SubscribedTopicRegex: &d.Regex,
			Assignment: describeAssignment(d.Assigned), TargetAssignment: describeAssignment(d.Target),
		}
		if d.Classic {
			member.MemberType = classicMember
		}
		members = append(members, member)
	}
	out.State, out.Epoch, out.AssignmentEpoch = string(group.State), group.Generation, group.Generation
	out.AssignorName, out.Members = group.Protocol, members
	return nil
}

func describeAssignment(topics []core.KafkaPartitions) (a kmsg.Assignment) {
	for _, t := range topics {
		a.TopicPartitions = append(a.TopicPartitions, kmsg.AssignmentTopicPartition{TopicID: t.TopicID, Topic: t.Topic, Partitions: t.Partitions})
	}
	return a
}
