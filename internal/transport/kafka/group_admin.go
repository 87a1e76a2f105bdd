package kafka

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func listGroups(ctx context.Context, c *call, req *kmsg.ListGroupsRequest) kmsg.Response {
	groups, err := c.cfg.Core.KafkaGroups.ListGroups(ctx, c.caller)
	shares, sharesErr := c.cfg.Core.ShareGroups.ListGroups(ctx, c.caller)
	groups = append(groups, shares...)
	err = cmp.Or(err, sharesErr)
	// As in Kafka, an error comes with the groups that could be read.
	resp := &kmsg.ListGroupsResponse{ErrorCode: anyCoordinatorErrors.code(err)}
	wantsState, wantsType := nameFilter(req.StatesFilter), nameFilter(req.TypesFilter)
	for _, group := range groups {
		if state := string(group.State); wantsState(state) && wantsType(string(group.Type)) {
			resp.Groups = append(resp.Groups, kmsg.ListGroupsResponseGroup{
				Group: group.Name, ProtocolType: group.ProtocolType, GroupState: state, GroupType: string(group.Type),
			})
		}
	}
	return resp
}

// nameFilter matches the given names in any case, or everything if there are none.
func nameFilter(names []string) func(string) bool {
	set := map[string]bool{}
	for _, name := range names {
		set[strings.ToLower(strings.TrimSpace(name))] = true
	}
	return func(name string) bool { return len(set) == 0 || set[strings.ToLower(name)] }
}

func describeGroups(ctx context.Context, c *call, req *kmsg.DescribeGroupsRequest) kmsg.Response {
	resp := kmsg.NewPtrDescribeGroupsResponse()
	size := 0
	for _, name := range req.Groups {
		out := kmsg.NewDescribeGroupsResponseGroup()
		if size >= maxGroupsBytes {
			out.Group, out.ErrorCode = name, groupErrors.code(errResponseFull)
			resp.Groups = append(resp.Groups, out)
			continue
		}
		group, err := c.cfg.Core.KafkaGroups.Describe(ctx, c.caller, name)
		if group.Type == core.ConsumerGroup { // as in Kafka, only ConsumerGroupDescribe finds it
			group = core.KafkaGroup{State: core.GroupDead}
		}
		if err == nil && group.State == core.GroupDead && req.Version >= 6 {
			err, out.ErrorMessage = topology.ErrUnknownGroup, new("no classic group has this id")
		}
		out.Group, out.ErrorCode, out.State, out.ProtocolType = name, groupErrors.code(err), string(group.State), group.ProtocolType
		for _, m := range group.Members {
			member := kmsg.DescribeGroupsResponseGroupMember{MemberID: m.MemberID, InstanceID: nullIfEmpty(m.InstanceID), ClientID: m.ClientID, ClientHost: m.ClientHost}
			member.ProtocolMetadata, member.MemberAssignment = c.withoutHiddenTopics(group.ProtocolType, m)
			if group.State == core.GroupStable {
				out.Protocol = group.Protocol
			} else { // Kafka still reports the previous assignment
				member.ProtocolMetadata = nil
			}
			out.Members = append(out.Members, member)
		}
		if req.IncludeAuthorizedOperations && err == nil {
			out.AuthorizedOperations = c.authorizedOperations(core.ResourceGroup, name)
		}
		size += encodedSize(reflect.ValueOf(out))
		resp.Groups = append(resp.Groups, out)
	}
	return resp
}

func deleteGroups(ctx context.Context, c *call, req *kmsg.DeleteGroupsRequest) kmsg.Response {
	resp := kmsg.NewPtrDeleteGroupsResponse()
	for _, name := range slices.DeleteFunc(req.Groups, seenBefore[string]()) {
		err := c.cfg.Core.KafkaGroups.Delete(ctx, c.caller, name)
		code := groupErrors.code(err)
		if errors.Is(err, topology.ErrUnknownGroup) {
			code = shareGroupErrors.code(c.cfg.Core.ShareGroups.Delete(ctx, c.caller, name))
		}
		resp.Groups = append(resp.Groups, kmsg.DeleteGroupsResponseGroup{Group: name, ErrorCode: code})
	}
	return resp
}

// seenBefore returns a function that reports whether it was already called with its argument.
// Handlers drop repeated entries, which would multiply the size of a response.
func seenBefore[T comparable]() func(T) bool {
	seen := map[T]bool{}
	return func(v T) bool {
		before := seen[v]
		seen[v] = true
		return before
	}
}
