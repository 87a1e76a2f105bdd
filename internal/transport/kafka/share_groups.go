package kafka

import (
	"context"
	"fmt"
	"reflect"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareGroupErrors suits requests to the coordinator of a share group. Clients give up on codes
// that they do not expect there, such as REQUEST_TIMED_OUT.
var shareGroupErrors = append(errorMap{
	{core.ErrFencedMember, kerr.FencedMemberEpoch},
	{core.ErrHiddenTopic, kerr.TopicAuthorizationFailed},
	{core.ErrQueueInUse, kerr.NonEmptyGroup},
	{topology.ErrConflict, kerr.GroupIDNotFound}, // a group of another type has the name
	{topology.ErrOutcomeUnknown, kerr.CoordinatorNotAvailable},
	{topology.ErrGenerationClosed, kerr.NotCoordinator},
	{topology.ErrShuttingDown, kerr.NotCoordinator},
	{topology.ErrUnknownTopic, kerr.CoordinatorLoadInProgress}, // it was deleted during the request
	{topology.ErrBusy, kerr.GroupMaxSizeReached},
	{context.DeadlineExceeded, kerr.CoordinatorNotAvailable},
	{context.Canceled, kerr.CoordinatorNotAvailable},
}, groupErrors...)

func shareGroupHeartbeat(ctx context.Context, c *call, req *kmsg.ShareGroupHeartbeatRequest) kmsg.Response {
	var result core.ConsumerAssignment
	var err error
	if req.RackID != nil && *req.RackID == "" {
		err = core.Invalid("heartbeat: the rack must not be empty")
	} else {
		result, err = c.cfg.Core.ShareGroups.Heartbeat(ctx, c.caller, core.ShareHeartbeat{
			Group: req.GroupID, MemberID: req.MemberID, Epoch: req.MemberEpoch, ClientID: c.clientID, ClientHost: c.clientHost(),
			Rack: emptyIfNull(req.RackID), Topics: req.SubscribedTopicNames,
		})
	}
	resp := &kmsg.ShareGroupHeartbeatResponse{}
	if resp.ErrorCode, resp.ErrorMessage = shareGroupErrors.describe(err); err != nil {
		return resp
	}
	resp.MemberID, resp.MemberEpoch, resp.HeartbeatIntervalMillis = &result.MemberID, result.Epoch, int32(result.HeartbeatInterval.Milliseconds())
	if result.Partitions != nil {
		resp.Assignment = &kmsg.ShareGroupHeartbeatResponseAssignment{}
	}
	for _, t := range result.Partitions {
		resp.Assignment.TopicPartitions = append(resp.Assignment.TopicPartitions,
			kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition{TopicID: t.TopicID, Partitions: t.Partitions})
	}
	return resp
}

func describeShareGroups(ctx context.Context, c *call, req *kmsg.ShareGroupDescribeRequest) kmsg.Response {
	resp, size := kmsg.NewPtrShareGroupDescribeResponse(), 0
	for _, name := range req.GroupIDs {
		out := kmsg.NewShareGroupDescribeResponseGroup()
		err := errResponseFull
		if size < maxGroupsBytes {
			err = describeShareGroup(ctx, c, name, &out)
		}
		out.GroupID = name
		if out.ErrorCode, out.ErrorMessage = shareGroupErrors.describe(err); req.IncludeAuthorizedOperations && err == nil {
			out.AuthorizedOperations = c.authorizedOperations(core.ResourceGroup, name)
		}
		size += encodedSize(reflect.ValueOf(out))
		resp.Groups = append(resp.Groups, out)
	}
	return resp
}

// describeShareGroup leaves out unchanged if it fails.
func describeShareGroup(ctx context.Context, c *call, name string, out *kmsg.ShareGroupDescribeResponseGroup) error {
	group, err := c.cfg.Core.ShareGroups.Describe(ctx, c.caller, name)
	if err != nil {
		return err
	}
	hidden := func(topic string) bool { return !c.permits(core.OpDescribe, core.ResourceTopic, topic) }
	var members []kmsg.ShareGroupDescribeResponseGroupMember
	for _, m := range group.Members {
		member := kmsg.ShareGroupDescribeResponseGroupMember{
			MemberID: m.MemberID, RackID: nullIfEmpty(m.Consumer.Rack), MemberEpoch: m.Consumer.Epoch, ClientID: m.ClientID, ClientHost: m.ClientHost,
			SubscribedTopicNames: slices.DeleteFunc(slices.Clone(m.Consumer.Topics), hidden),
		}
		for _, t := range m.Consumer.Assigned {
			if hidden(t.Topic) {
				return withCode(kerr.TopicAuthorizationFailed, fmt.Errorf("group %.255q consumes a topic that the client may not describe", name))
			}
			member.Assignment.TopicPartitions = append(member.Assignment.TopicPartitions,
				kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition{TopicID: t.TopicID, Topic: t.Topic, Partitions: t.Partitions})
		}
		members = append(members, member)
	}
	out.GroupState, out.GroupEpoch, out.AssignmentEpoch = string(group.State), group.Generation, group.Generation
	out.Assignor, out.Members = group.Protocol, members
	return nil
}
