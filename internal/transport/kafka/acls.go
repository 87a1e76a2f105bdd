package kafka

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Kafka's spellings of the cluster resource and of core.AnyPrincipal.
const (
	clusterResource = "kafka-cluster"
	anyUser         = "User:*"
)

var aclErrors = errorMap{
	{topology.ErrForbidden, kerr.ClusterAuthorizationFailed},
	{topology.ErrUnauthenticated, kerr.ClusterAuthorizationFailed},
	{topology.ErrUnavailable, kerr.RequestTimedOut},
}

var errAuthOff = fmt.Errorf("users, ACLs and quotas need the auth setting: %w", kerr.SecurityDisabled)

// The ACL requests repeat the same fields in different types. These two stand for all of them.
type (
	aclBinding = kmsg.CreateACLsRequestCreation
	aclFilter  = kmsg.DeleteACLsRequestFilter
)

func createACLs(ctx context.Context, c *call, req *kmsg.CreateACLsRequest) kmsg.Response {
	resp := &kmsg.CreateACLsResponse{Results: make([]kmsg.CreateACLsResponseResult, len(req.Creations))}
	for i, binding := range req.Creations {
		acl, err := aclOf(binding)
		acl.ExcludeConfigs = true
		if c.cfg.Guard == nil {
			err = errAuthOff
		} else if err == nil {
			err = c.cfg.Core.SecurityAdmin.AddKafkaACLs(ctx, c.caller, []core.ACL{acl})
		}
		resp.Results[i].ErrorCode, resp.Results[i].ErrorMessage = aclErrors.describe(err)
	}
	return resp
}

func describeACLs(ctx context.Context, c *call, req *kmsg.DescribeACLsRequest) kmsg.Response {
	acls, err := findACLs(ctx, c, aclFilter{
		ResourceType: req.ResourceType, ResourceName: req.ResourceName, ResourcePatternType: req.ResourcePatternType,
		Principal: req.Principal, Host: req.Host, Operation: req.Operation, PermissionType: req.PermissionType,
	})
	resp := kmsg.NewPtrDescribeACLsResponse()
	resp.ErrorCode, resp.ErrorMessage = aclErrors.describe(err)
	index := map[core.ACL]int{}
	for _, acl := range acls {
		b, pattern := bindingOf(acl), core.ACL{Resource: acl.Resource, Name: acl.Name, Prefix: acl.Prefix}
		if _, ok := index[pattern]; !ok {
			index[pattern] = len(resp.Resources)
			resp.Resources = append(resp.Resources, kmsg.DescribeACLsResponseResource{
				ResourceType: b.ResourceType, ResourceName: b.ResourceName, ResourcePatternType: b.ResourcePatternType,
			})
		}
		r := &resp.Resources[index[pattern]]
		r.ACLs = append(r.ACLs, kmsg.DescribeACLsResponseResourceACL{
			Principal: b.Principal, Host: b.Host, Operation: b.Operation, PermissionType: b.PermissionType,
		})
	}
	return resp
}

func deleteACLs(ctx context.Context, c *call, req *kmsg.DeleteACLsRequest) kmsg.Response {
	resp := &kmsg.DeleteACLsResponse{Results: make([]kmsg.DeleteACLsResponseResult, len(req.Filters))}
	denied := c.authorizeAccountChange(core.OpAlter) // also if nothing matches
	for i, filter := range req.Filters {
		var acls []core.ACL
		err := denied
		if err == nil {
			acls, err = findACLs(ctx, c, filter)
		}
		if len(acls) > 0 {
			err = c.cfg.Core.SecurityAdmin.RemoveACLs(ctx, c.caller, acls)
		}
		result := &resp.Results[i]
		if result.ErrorCode, result.ErrorMessage = aclErrors.describe(err); err != nil {
			continue
		}
		for _, acl := range acls {
			b := bindingOf(acl)
			result.MatchingACLs = append(result.MatchingACLs, kmsg.DeleteACLsResponseResultMatchingACL{
				ResourceType: b.ResourceType, ResourceName: b.ResourceName, ResourcePatternType: b.ResourcePatternType,
				Principal: b.Principal, Host: b.Host, Operation: b.Operation, PermissionType: b.PermissionType,
			})
		}
	}
	return resp
}

func findACLs(ctx context.Context, c *call, f aclFilter) ([]core.ACL, error) {
	if c.cfg.Guard == nil {
		return nil, errAuthOff
	}
	acls, err := c.cfg.Core.SecurityAdmin.ListACLs(ctx, c.caller)
	return slices.DeleteFunc(slices.Clone(acls), func(acl core.ACL) bool {
		isUnknownToKafka := acl.Resource == core.ResourceSubject || acl.Resource == core.ResourceSchedule
		return isUnknownToKafka || !filterMatches(f, bindingOf(acl))
	}), err
}

func filterMatches(f aclFilter, b aclBinding) bool {
	is := func(want *string, got string) bool { return want == nil || *want == got }
	resource := is(f.ResourceName, b.ResourceName)
	switch f.ResourcePatternType {
	case kmsg.ACLResourcePatternTypeAny:
	case kmsg.ACLResourcePatternTypeMatch: // every pattern that applies to the name
		resource = resource || b.ResourceName == "*" ||
			b.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed && strings.HasPrefix(*f.ResourceName, b.ResourceName)
	default:
		resource = resource && f.ResourcePatternType == b.ResourcePatternType
	}
	return resource && is(f.Principal, b.Principal) && is(f.Host, b.Host) &&
		(f.ResourceType == kmsg.ACLResourceTypeAny || f.ResourceType == b.ResourceType) &&
		(f.Operation == kmsg.ACLOperationAny || f.Operation == b.Operation) &&
		(f.PermissionType == kmsg.ACLPermissionTypeAny || f.PermissionType == b.PermissionType)
}

// aclOf rejects what Skein cannot express, because an approximation could grant more than intended.
// Resource types and operations have Kafka's names, and AddKafkaACLs validates them.
func aclOf(b aclBinding) (core.ACL, error) {
	acl := core.ACL{
		Principal: b.Principal, Name: b.ResourceName, Host: b.Host,
		Resource:  core.ResourceType(strings.ToLower(b.ResourceType.String())),
		Operation: core.Operation(strings.ToLower(b.Operation.String())),
		Prefix:    b.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed,
		Deny:      b.PermissionType == kmsg.ACLPermissionTypeDeny,
	}
	if acl.Principal == anyUser {
		acl.Principal = core.AnyPrincipal
	}
	if acl.Resource == core.ResourceCluster && acl.Name == clusterResource {
		acl.Name = ""
	}
	switch {
	case b.Host == "":
		return acl, core.Invalid("host: must not be empty; use * for all hosts")
	case !acl.Prefix && b.ResourcePatternType != kmsg.ACLResourcePatternTypeLiteral:
		return acl, core.Invalid("pattern type %s: must be LITERAL or PREFIXED", b.ResourcePatternType)
	case !acl.Deny && b.PermissionType != kmsg.ACLPermissionTypeAllow:
		return acl, core.Invalid("permission %s: must be ALLOW or DENY", b.PermissionType)
	}
	return acl, nil
}

func bindingOf(acl core.ACL) aclBinding {
	b := aclBinding{
		Principal: acl.Principal, ResourceName: acl.Name, Host: cmp.Or(acl.Host, "*"),
		ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, PermissionType: kmsg.ACLPermissionTypeAllow,
	}
	b.ResourceType, _ = kmsg.ParseACLResourceType(string(acl.Resource))
	b.Operation, _ = kmsg.ParseACLOperation(string(acl.Operation))
	if acl.Principal == core.AnyPrincipal {
		b.Principal = anyUser
	}
	if acl.Resource == core.ResourceCluster {
		b.ResourceName = clusterResource
	}
	if acl.Prefix {
		b.ResourcePatternType = kmsg.ACLResourcePatternTypePrefixed
	}
	if acl.Deny {
		b.PermissionType = kmsg.ACLPermissionTypeDeny
	}
	return b
}
