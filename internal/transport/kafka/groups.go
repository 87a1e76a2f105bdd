package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var groupErrors = errorMap{
	{core.ErrInvalidGroupID, kerr.InvalidGroupID},
	{core.ErrSessionTimeout, kerr.InvalidSessionTimeout},
	{core.ErrInconsistentProtocol, kerr.InconsistentGroupProtocol},
	{core.ErrMemberIDRequired, kerr.MemberIDRequired},
	{core.ErrUnknownMember, kerr.UnknownMemberID},
	{core.ErrFencedInstance, kerr.FencedInstanceID},
	{core.ErrIllegalGeneration, kerr.IllegalGeneration},
	{core.ErrStaleMember, kerr.StaleMemberEpoch},
	{core.ErrLegacyCommit, kerr.UnsupportedVersion},
	{core.ErrRebalancing, kerr.RebalanceInProgress},
	{core.ErrGroupNotEmpty, kerr.NonEmptyGroup},
	{core.ErrGroupFull, kerr.GroupMaxSizeReached},
	{topology.ErrUnknownGroup, kerr.GroupIDNotFound},
	{topology.ErrForbidden, kerr.GroupAuthorizationFailed},
	{topology.ErrUnauthenticated, kerr.GroupAuthorizationFailed},
	// Every client handles NOT_COORDINATOR in every response by finding the coordinator again.
	{topology.ErrNotLeader, kerr.NotCoordinator},
	{topology.ErrUnavailable, kerr.NotCoordinator},
	{errOverShare, kerr.NotCoordinator},
	{errResponseFull, kerr.CoordinatorLoadInProgress},
}

// anyCoordinatorErrors suits group requests that any broker may receive.
var anyCoordinatorErrors = append(errorMap{
	{core.ErrTxnForbidden, kerr.TransactionalIDAuthorizationFailed},
	{topology.ErrUnavailable, kerr.CoordinatorNotAvailable},
}, groupErrors...)

// Key types of FindCoordinator.
const (
	groupKey       = 0
	transactionKey = 1
)

func findCoordinator(ctx context.Context, c *call, req *kmsg.FindCoordinatorRequest) kmsg.Response {
	brokers := c.cfg.Cluster.Brokers()
	find := func(key string) kmsg.FindCoordinatorResponseCoordinator {
		out := kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: -1, Port: -1}
		leader, err := coordinatorOf(ctx, c, req, key)
		if i := slices.IndexFunc(brokers, func(b Broker) bool { return b.Ordinal == leader }); err == nil && i >= 0 {
			out.NodeID, out.Host, out.Port = int32(leader), brokers[i].Host, brokers[i].Port
		} else if err == nil {
			err = fmt.Errorf("%w: broker %d is down or has no Kafka listener", topology.ErrUnavailable, leader)
		}
		out.ErrorCode, out.ErrorMessage = anyCoordinatorErrors.describe(err)
		return out
	}
	resp := kmsg.NewPtrFindCoordinatorResponse()
	for _, key := range req.CoordinatorKeys {
		resp.Coordinators = append(resp.Coordinators, find(key))
	}
	if req.Version < 4 {
		one := find(req.CoordinatorKey)
		resp.ErrorCode, resp.ErrorMessage, resp.NodeID, resp.Host, resp.Port = one.ErrorCode, one.ErrorMessage, one.NodeID, one.Host, one.Port
	}
	return resp
}

// coordinatorOf returns the broker that coordinates a group or a transactional id.
func coordinatorOf(ctx context.Context, c *call, req *kmsg.FindCoordinatorRequest, key string) (topology.Ordinal, error) {
	switch req.CoordinatorType {
	case groupKey:
		return c.cfg.Core.KafkaGroups.FindCoordinator(ctx, c.caller, key)
	case transactionKey:
		return c.cfg.Core.Transactions.FindCoordinator(ctx, c.caller, key)
	}
	return 0, withCode(kerr.InvalidRequest, errors.New("only groups and transactions have a coordinator"))
}

func joinGroup(ctx context.Context, c *call, req *kmsg.JoinGroupRequest) kmsg.Response {
	if c.overShare {
		resp := kmsg.NewPtrJoinGroupResponse()
		resp.ErrorCode, resp.MemberID, c.pause = groupErrors.code(errOverShare), req.MemberID, overSharePause
		return resp
	}
	r := core.KafkaJoin{
		Group: req.Group, KafkaIdentity: groupIdentity(req.MemberID, req.InstanceID), ProtocolType: req.ProtocolType,
		ClientID: c.clientID, ClientHost: c.clientHost(),
		SessionTimeout:   time.Duration(req.SessionTimeoutMillis) * time.Millisecond,
		RebalanceTimeout: time.Duration(cmp.Or(max(0, req.RebalanceTimeoutMillis), req.SessionTimeoutMillis)) * time.Millisecond,
		RequireMemberID:  req.Version >= 4, CanSkipAssignment: req.Version >= 9,
	}
	for _, p := range req.Protocols {
		r.Protocols = append(r.Protocols, core.KafkaProtocol{Name: p.Name, Metadata: p.Metadata})
	}
	joined, err := c.cfg.Core.KafkaGroups.Join(ctx, c.caller, r)
	resp := kmsg.NewPtrJoinGroupResponse()
	resp.ErrorCode, resp.MemberID = groupErrors.code(err), cmp.Or(joined.MemberID, req.MemberID)
	if err != nil {
		return resp
	}
	resp.Generation, resp.LeaderID, resp.SkipAssignment = joined.Generation, joined.Leader, joined.SkipAssignment
	resp.ProtocolType, resp.Protocol = &joined.ProtocolType, &joined.Protocol
	for _, m := range joined.Members {
		resp.Members = append(resp.Members, kmsg.JoinGroupResponseMember{MemberID: m.MemberID, InstanceID: nullIfEmpty(m.InstanceID), ProtocolMetadata: m.Metadata})
	}
	return resp
}

func syncGroup(ctx context.Context, c *call, req *kmsg.SyncGroupRequest) kmsg.Response {
	if c.overShare {
		c.pause = overSharePause
		return &kmsg.SyncGroupResponse{ErrorCode: groupErrors.code(errOverShare)}
	}
	r := core.KafkaSync{
		KafkaSession: groupSession(req.Group, req.Generation, req.MemberID, req.InstanceID),
		ProtocolType: emptyIfNull(req.ProtocolType), Protocol: emptyIfNull(req.Protocol), Assignments: map[string][]byte{},
	}
	for _, a := range req.GroupAssignment {
		r.Assignments[a.MemberID] = a.MemberAssignment
	}
	synced, err := c.cfg.Core.KafkaGroups.Sync(ctx, c.caller, r)
	return &kmsg.SyncGroupResponse{
		ErrorCode: groupErrors.code(err), MemberAssignment: synced.Assignment,
		ProtocolType: nullIfEmpty(synced.ProtocolType), Protocol: nullIfEmpty(synced.Protocol),
	}
}

func heartbeat(ctx context.Context, c *call, req *kmsg.HeartbeatRequest) kmsg.Response {
	err := c.cfg.Core.KafkaGroups.Heartbeat(ctx, c.caller, groupSession(req.Group, req.Generation, req.MemberID, req.InstanceID))
	return &kmsg.HeartbeatResponse{ErrorCode: groupErrors.code(err)}
}

func leaveGroup(ctx context.Context, c *call, req *kmsg.LeaveGroupRequest) kmsg.Response {
	if req.Version < 3 {
		req.Members = []kmsg.LeaveGroupRequestMember{{MemberID: req.MemberID}}
	}
	var members []core.KafkaIdentity
	for _, m := range req.Members {
		members = append(members, groupIdentity(m.MemberID, m.InstanceID))
	}
	results, err := c.cfg.Core.KafkaGroups.Leave(ctx, c.caller, req.Group, members)
	if err == nil && req.Version < 3 {
		err = results[0]
	}
	resp := &kmsg.LeaveGroupResponse{ErrorCode: groupErrors.code(err)}
	for i, result := range results {
		m := req.Members[i]
		resp.Members = append(resp.Members, kmsg.LeaveGroupResponseMember{MemberID: m.MemberID, InstanceID: m.InstanceID, ErrorCode: groupErrors.code(result)})
	}
	return resp
}

func groupIdentity(member string, instance *string) core.KafkaIdentity {
	return core.KafkaIdentity{MemberID: member, InstanceID: emptyIfNull(instance)}
}

func groupSession(group string, generation int32, member string, instance *string) core.KafkaSession {
	return core.KafkaSession{Group: group, Generation: generation, KafkaIdentity: groupIdentity(member, instance)}
}

func emptyIfNull(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

func nullIfEmpty(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}
