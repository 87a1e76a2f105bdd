package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type binding = kmsg.CreateACLsRequestCreation

// DescribeACLs returns the Accounts that belong to a result of DescribeTopics.
func (s *Source) DescribeACLs(ctx context.Context, topics *Description) *Description {
	d := topics.part()
	if !s.ACLs {
		d.note(`ACLs, because the link has "acls: false"`)
	} else if len(d.found) > 0 {
		s.describeACLs(ctx, d)
	}
	return d
}

func (s *Source) describeACLs(ctx context.Context, d *Description) {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType, req.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
	req.Operation, req.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	resp, err := req.RequestWith(ctx, s.Client)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	switch {
	case errors.Is(err, kerr.SecurityDisabled): // the source has no authorizer, and so no ACLs
		return
	case d.lacks(kmsg.DescribeACLs) || errors.Is(err, kerr.UnsupportedVersion):
		d.note("the source cannot list ACLs, so none are copied; grant its users their rights here")
		return
	case errors.Is(err, kerr.ClusterAuthorizationFailed):
		remedy := "Describe on the source cluster"
		if d.skein {
			remedy += " with a Kafka client (or Alter with \"broker acls add\")"
		}
		d.problem(`read ACLs: not authorized; grant the link's principal %s, or set "acls: false" in the link to go without them`, remedy)
		return
	case err != nil:
		d.problem("read ACLs: %v", err)
		return
	}
	var all []binding
	for _, r := range resp.Resources {
		for _, a := range r.ACLs {
			all = append(all, binding{
				ResourceType: r.ResourceType, ResourceName: r.ResourceName, ResourcePatternType: r.ResourcePatternType,
				Principal: a.Principal, Host: a.Host, Operation: a.Operation, PermissionType: a.PermissionType,
			})
		}
	}
	slices.SortFunc(all, func(a, b binding) int { return cmp.Compare(describe(a), describe(b)) })
	d.selectACLs(all, s.convert.ACL)
	if s.http != nil {
		s.describeNativeACLs(ctx, d)
	} else if d.skein {
		d.note("the ACLs of schema subjects are not copied: the source is Skein, which lists them only in its HTTP API; set http-servers in the link")
	}
}

// describeNativeACLs adds all ACLs of subjects and schedules, which the Kafka protocol cannot list.
func (s *Source) describeNativeACLs(ctx context.Context, d *Description) {
	client, err := s.connectHTTP(ctx)
	var acls []core.ACL
	if err == nil {
		defer client.Close()
		acls, _, err = client.ACLs(ctx)
	}
	for _, acl := range acls {
		if acl.Resource == core.ResourceSchedule && s.Jobs {
			d.Accounts.ACLs = append(d.Accounts.ACLs, acl)
		}
	}
	acls = slices.DeleteFunc(acls, func(acl core.ACL) bool { return acl.Resource != core.ResourceSubject })
	switch {
	case err != nil:
		d.problem("read the ACLs of schema subjects at http-servers: %v", err)
	case s.Schemas:
		d.Accounts.ACLs = append(d.Accounts.ACLs, acls...)
	case len(acls) > 0:
		d.note("%d ACLs of schema subjects are not copied, because the link follows no registry", len(acls))
	}
}

func describe(b binding) string {
	return fmt.Sprintf("%s %s to %s %s %s %q from host %s", b.PermissionType, b.Principal, b.Operation, b.ResourcePatternType, b.ResourceType, b.ResourceName, b.Host)
}

// selectACLs adds the ACLs of the principals that may use a mirrored topic. It never grants more than
// the source does: a deny that cannot be expressed removes the allows that it may limit. Nor does it
// let the source's administrators manage this cluster.
func (d *Description) selectACLs(all []binding, convert func(binding) (core.ACL, error)) {
	topics := d.topicNames()
	mirrored := func(b binding) bool {
		if b.ResourceType != kmsg.ACLResourceTypeTopic || len(topics) == 0 {
			return false
		}
		next, isName := slices.BinarySearch(topics, b.ResourceName)
		isPrefixed := b.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed
		isPrefix := isPrefixed && next < len(topics) && strings.HasPrefix(topics[next], b.ResourceName)
		return b.ResourceName == "*" || isName || isPrefix
	}
	const anyone = "User:*"
	users, distrusted := map[string]bool{}, map[string]bool{}
	hasGroups := false
	for _, b := range all {
		if b.PermissionType == kmsg.ACLPermissionTypeAllow {
			users[b.Principal] = users[b.Principal] || mirrored(b)
			hasGroups = hasGroups || d.skein && isUserGroup(b.Principal)
		} else if _, err := convert(b); err != nil {
			distrusted[b.Principal] = true
			distrusted[anyone] = true // its allows include this principal
			// A role or a group may contain any user.
			distrusted[""] = distrusted[""] || b.Principal == anyone || !strings.HasPrefix(b.Principal, "User:")
		}
	}
	_, public := users[anyone] // an allow for everyone needs every deny that limits it
	for _, b := range all {
		allow := b.PermissionType == kmsg.ACLPermissionTypeAllow
		// A person has the ACLs of several principals, and only tokens show which belong together.
		mayCombine := hasGroups && (isUserGroup(b.Principal) || strings.HasPrefix(b.Principal, core.OIDCPrefix))
		relevant := users[b.Principal] || users[anyone] || b.Principal == anyone || mayCombine
		if allow && (!relevant || b.ResourceType == kmsg.ACLResourceTypeTopic && !mirrored(b)) {
			continue
		}
		acl, err := convert(b)
		switch {
		case err == nil && !allow && !relevant && !public:
			continue
		case err != nil || !allow:
		case isUserGroup(b.Principal) && !d.skein:
			err = errors.New("the group may have other members here")
		case distrusted[b.Principal] || distrusted[""]:
			err = errors.New("a deny that may apply to the principal cannot be copied")
		case b.ResourceType == kmsg.ACLResourceTypeCluster && b.Operation != kmsg.ACLOperationIdempotentWrite:
			err = errors.New("a link grants no rights on the cluster")
		}
		if err != nil {
			d.note("ACL %s is not copied: %v", describe(b), err)
		} else {
			d.Accounts.ACLs = append(d.Accounts.ACLs, acl)
		}
	}
}

func isUserGroup(principal string) bool { return strings.HasPrefix(principal, core.GroupPrefix) }
