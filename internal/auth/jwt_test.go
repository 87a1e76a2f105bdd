package auth

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// fixedIssuer accepts the tokens that it lists.
type fixedIssuer map[string]core.VerifiedJWT

func (i fixedIssuer) Verify(_ context.Context, jwt string) (core.VerifiedJWT, error) {
	verified, ok := i[jwt]
	if !ok {
		return verified, topology.ErrUnauthenticated
	}
	verified.Groups, verified.Expires = slices.Clone(verified.Groups), time.Now().Add(time.Hour)
	return verified, nil
}

func (fixedIssuer) Run(context.Context) {}

func TestGroupsOfAJWT(t *testing.T) {
	issuer := fixedIssuer{"a.b.c": {Subject: "ann", Groups: []string{"b", "/a", "b", "", "x\nadmins", strings.Repeat("g", maxNameBytes+1)}}}
	a := newCluster(t, func(c *Config) { c.Issuer = issuer }).withAlice(t)
	cr := core.Credentials{Token: "a.b.c"}
	wantPrincipal(t, a, cr, "OIDC:ann")
	if got := a.Groups(cr).Names(); !slices.Equal(got, []string{"/a", "b"}) {
		t.Errorf("the groups are %q", got)
	}
	for _, altered := range []string{"a.x.c", "x.b.c", "a.b.x", "c"} {
		wantRejected(t, a, core.Credentials{Token: altered}, topology.ErrUnauthenticated)
	}
}

func TestPodNeedsAnACLOfItsOwn(t *testing.T) {
	const subject = "system:serviceaccount:prod:shop"
	a := newCluster(t, func(c *Config) { c.Issuer = fixedIssuer{"a.b.c": {Subject: subject, NeedsACL: true}} }).withAlice(t)
	pod, ctx := core.Credentials{Token: "a.b.c"}, t.Context()
	own := []core.ACL{{Principal: "OIDC:" + subject, Resource: "topic", Name: "t", Operation: "write"}}
	wantErr(t, a.AddACLs(ctx, root, []core.ACL{
		{Principal: core.AnyPrincipal, Resource: "topic", Name: "*", Operation: "all"},
		{Principal: "OIDC:" + subject, Resource: "topic", Name: "secret", Operation: "all", Deny: true},
	}), nil)
	wantRejected(t, a, pod, topology.ErrUnauthenticated)
	wantErr(t, a.AddACLs(ctx, root, own), nil)
	wantPrincipal(t, a, pod, "OIDC:"+subject)
	feed := createFeedToken(t, a, pod).Secret
	_, err := a.AuthenticateFeed(feed)
	wantErr(t, err, nil)

	wantErr(t, a.RemoveACLs(ctx, root, own), nil)
	_, err = a.AuthenticateFeed(feed)
	wantErr(t, err, topology.ErrUnauthenticated)
	wantRejected(t, a, pod, topology.ErrUnauthenticated) // although the token is cached
}

func TestGroupsOnlyAllow(t *testing.T) {
	a, ctx := newCluster(t).withAlice(t), t.Context()
	acl := core.ACL{Principal: "group:/sales/Analysts", Resource: "topic", Name: "t", Operation: "read"}
	wantErr(t, a.AddACLs(ctx, root, []core.ACL{acl}), nil)
	if stored, _ := a.ListACLs(ctx, root); len(stored) != 1 || stored[0].Principal != "Group:/sales/Analysts" {
		t.Errorf("the ACLs are %v", stored)
	}

	acl.Deny = true
	wantErr(t, a.AddACLs(ctx, root, []core.ACL{acl}), topology.ErrInvalid)
	wantErr(t, a.AddKafkaACLs(ctx, root, []core.ACL{acl}), topology.ErrInvalid)
	_, err := CheckACL(acl)
	wantErr(t, err, topology.ErrInvalid)
	wantErr(t, a.PutQuota(ctx, root, core.Quota{Principal: acl.Principal, Connections: 1}), topology.ErrInvalid)
	wantErr(t, a.ChangeQuota(ctx, root, core.QuotaChange{Principal: acl.Principal}), topology.ErrInvalid)
}
