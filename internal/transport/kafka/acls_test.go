//go:build integration

package kafka_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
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
	create(admin, read().AllowHosts("app.example.com"), kerr.InvalidRequest)
	create(admin, read().Allow("User:CN=app, O=example"), kerr.InvalidRequest)
	create(admin, read(), nil)
	create(admin, kadm.NewACLs().Clusters().ResourcePatternType(kadm.ACLPatternLiteral).Deny("User:*").Operations(kadm.OpAlter), nil)
	denial := core.ACL{Principal: "*", Resource: "cluster", Operation: "alter", Deny: true, ExcludeConfigs: true}
	wantStored(core.ACL{Principal: "User:app", Resource: "topic", Name: "ord", Prefix: true, Operation: "read", ExcludeConfigs: true}, denial)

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

func TestConfigOperations(t *testing.T) {
	t.Parallel()
	b, ctx := startWithAuth(t), t.Context()
	admin, app := kadm.NewClient(newClient(t, b, asUser("admin"))), kadm.NewClient(newClient(t, b, asUser("app")))
	for _, tc := range []struct {
		op                    kadm.ACLOperation
		native                bool // added as by the HTTP API
		describe, alter, grow bool
	}{
		{op: kadm.OpRead},
		{op: kadm.OpAlter, grow: true},
		{op: kadm.OpDescribeConfigs, describe: true},
		{op: kadm.OpAlterConfigs, describe: true, alter: true},
		{op: kadm.OpAll, describe: true, alter: true, grow: true},
		{op: kadm.OpWrite, native: true, describe: true},
		{op: kadm.OpAlter, native: true, describe: true, alter: true, grow: true},
	} {
		topic := tc.op.String()
		if tc.native {
			topic = strings.ToLower(topic)
			if err := b.Core.SecurityAdmin.AddACLs(ctx, superuser, []core.ACL{{Principal: "app", Resource: "topic", Name: topic, Operation: core.Operation(topic)}}); err != nil {
				t.Fatal(err)
			}
		} else {
			acl := kadm.NewACLs().Topics(topic).ResourcePatternType(kadm.ACLPatternLiteral).Allow("User:app").AllowHosts("*").Operations(tc.op)
			if got, err := admin.CreateACLs(ctx, acl); err != nil || got[0].Err != nil {
				t.Fatalf("got %+v, %v", got, err)
			}
			if got, err := admin.DescribeACLs(ctx, acl); err != nil || len(got[0].Described) != 1 {
				t.Errorf("%s: described %+v, %v", topic, got, err)
			}
		}
		if _, _, err := b.Core.TopicAdmin.CreateTopic(ctx, superuser, topic, 1, topology.TopicConfig{}); err != nil {
			t.Fatal(err)
		}
		check := func(request string, allowed bool, err error) {
			t.Helper()
			if allowed && err != nil || !allowed && !errors.Is(err, kerr.TopicAuthorizationFailed) {
				t.Errorf("%s: %s got %v, want allowed %t", topic, request, err, allowed)
			}
		}
		described, err := app.DescribeTopicConfigs(ctx, topic)
		if err == nil {
			err = described[0].Err
		}
		check("DescribeConfigs", tc.describe, err)
		altered, err := app.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: new("1000")}}, topic)
		if err == nil {
			err = altered[0].Err
		}
		check("IncrementalAlterConfigs", tc.alter, err)
		grown, err := app.UpdatePartitions(ctx, 2, topic)
		check("CreatePartitions", tc.grow, errors.Join(err, grown[topic].Err))
		if info, _ := b.Core.Metadata.DescribeTopic(ctx, core.Caller{Principal: "User:app"}, topic); !tc.describe && info.EffectiveConfig.RetentionMS != nil {
			t.Errorf("%s: the description reveals the retention", topic)
		}
	}
}

func TestEveryACLThatKafkaStoresReadsBack(t *testing.T) {
	t.Parallel()
	admin := newClient(t, startWithAuth(t), asUser("admin"))
	type binding = kmsg.CreateACLsRequestCreation
	for _, b := range []binding{
		{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: "t", Principal: "User:later", Host: "*", Operation: kmsg.ACLOperationRead},
		{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: "t", Principal: "User:admin", Host: "0:0:0:0:0:0:0:1", Operation: kmsg.ACLOperationAll},
		{ResourceType: kmsg.ACLResourceTypeGroup, ResourceName: "g", Principal: `User:CN=a\,b,O=example`, Host: "*", Operation: kmsg.ACLOperationDescribeConfigs},
		{ResourceType: kmsg.ACLResourceTypeCluster, ResourceName: "kafka-cluster", Principal: "User:app", Host: "*", Operation: kmsg.ACLOperationClusterAction},
		{ResourceType: kmsg.ACLResourceTypeTransactionalId, ResourceName: "x", Principal: "User:app", Host: "*", Operation: kmsg.ACLOperationWrite},
	} {
		b.ResourcePatternType, b.PermissionType = kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLPermissionTypeAllow
		created := request[*kmsg.CreateACLsResponse](t, admin, &kmsg.CreateACLsRequest{Creations: []binding{b}})
		deleted := request[*kmsg.DeleteACLsResponse](t, admin, &kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{
			ResourceType: b.ResourceType, ResourceName: &b.ResourceName, ResourcePatternType: b.ResourcePatternType,
			Principal: &b.Principal, Host: &b.Host, Operation: b.Operation, PermissionType: b.PermissionType,
		}}})
		if created.Results[0].ErrorCode != 0 || len(deleted.Results[0].MatchingACLs) != 1 {
			t.Errorf("%+v: got %+v and %+v", b, created, deleted)
		}
	}
}
