package kafka_test

import (
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

func TestACLRequests(t *testing.T) {
	t.Parallel()
	b, ctx := startWithAuth(t), t.Context()
	admin, app := kadm.NewClient(newClient(t, b, asUser("admin"))), kadm.NewClient(newClient(t, b, asUser("app")))
	create := func(cl *kadm.Client, acl *kadm.ACLBuilder, want error) {
		t.Helper()
		if got, err := cl.CreateACLs(ctx, acl); err != nil || got[0].Err != want {
			t.Fatalf("got %+v, %v; want %v", got, err, want)
		}
	}
	read := func() *kadm.ACLBuilder {
		return kadm.NewACLs().Topics("ord").ResourcePatternType(kadm.ACLPatternPrefixed).Allow("User:app").Operations(kadm.OpRead)
	}
	wantStored := func(want ...core.ACL) {
		t.Helper()
		if got, err := b.Core.SecurityAdmin.ListACLs(ctx, superuser); err != nil || !slices.Equal(got, want) {
			t.Fatalf("got %+v, %v; want %+v", got, err, want)
		}
	}

	create(app, read(), kerr.ClusterAuthorizationFailed)
	create(admin, read().AllowHosts("192.0.2.1"), kerr.InvalidRequest)
	create(admin, read().Operations(kadm.OpAlterConfigs), kerr.InvalidRequest)
	create(admin, read(), nil)
	create(admin, kadm.NewACLs().Clusters().ResourcePatternType(kadm.ACLPatternLiteral).Deny("User:*").Operations(kadm.OpAlter), nil)
	denial := core.ACL{Principal: "*", Resource: "cluster", Operation: "alter", Deny: true}
	wantStored(core.ACL{Principal: "User:app", Resource: "topic", Name: "ord", Prefix: true, Operation: "read"}, denial)

	filter := kadm.NewACLs().AnyResource("orders").Allow().AllowHosts().Deny().DenyHosts().Operations()
	for want, pattern := range []kadm.ACLPattern{kadm.ACLPatternAny, kadm.ACLPatternMatch} {
		if got, err := admin.DescribeACLs(ctx, filter.ResourcePatternType(pattern)); err != nil || len(got[0].Described) != want {
			t.Errorf("%s: got %+v, %v; want %d ACLs", pattern, got, err, want)
		}
	}
	if got, err := admin.DeleteACLs(ctx, filter); err != nil || len(got[0].Deleted) != 1 {
		t.Errorf("got %+v, %v", got, err)
	}
	wantStored(denial)
}
