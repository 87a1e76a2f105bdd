//go:build integration

package kafka_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// groupClient sends the requests of one member, who consumes partition 0 of "orders".
type groupClient struct {
	t          *testing.T
	cl         *kgo.Client
	group, id  string
	generation int32
}

func newGroupClient(t *testing.T, b *nodetest.Broker, group string, opts ...kgo.Opt) *groupClient {
	return &groupClient{t: t, cl: newClient(t, b, opts...), group: group, generation: -1}
}

func createOrders(t *testing.T, b *nodetest.Broker) {
	t.Helper()
	if _, _, err := b.Core.TopicAdmin.CreateTopic(t.Context(), superuser, "orders", 1, topology.TopicConfig{}); err != nil {
		t.Fatal(err)
	}
}

func (g *groupClient) expect(step string, code int16, want error) {
	g.t.Helper()
	if got := kerr.ErrorForCode(code); !errors.Is(got, want) {
		g.t.Fatalf("%s: got %v, want %v", step, got, want)
	}
}

// join joins and syncs as the only member.
func (g *groupClient) join() int16 {
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{"orders"}}
	joined := request[*kmsg.JoinGroupResponse](g.t, g.cl, &kmsg.JoinGroupRequest{
		Group: g.group, MemberID: g.id, SessionTimeoutMillis: 60_000, RebalanceTimeoutMillis: 60_000, ProtocolType: "consumer",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}},
	})
	if g.id, g.generation = joined.MemberID, joined.Generation; joined.ErrorCode == kerr.MemberIDRequired.Code && joined.Version >= 4 {
		return g.join()
	} else if joined.ErrorCode != 0 {
		return joined.ErrorCode
	}
	assignment := (&kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "orders", Partitions: []int32{0}}}}).AppendTo(nil)
	synced := request[*kmsg.SyncGroupResponse](g.t, g.cl, &kmsg.SyncGroupRequest{
		Group: g.group, MemberID: g.id, Generation: g.generation,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: joined.Members[0].MemberID, MemberAssignment: assignment}},
	})
	if !slices.Equal(synced.MemberAssignment, assignment) {
		g.t.Errorf("assignment = %x, want %x", synced.MemberAssignment, assignment)
	}
	return synced.ErrorCode
}

func (g *groupClient) heartbeat() int16 {
	return request[*kmsg.HeartbeatResponse](g.t, g.cl, &kmsg.HeartbeatRequest{Group: g.group, MemberID: g.id, Generation: g.generation}).ErrorCode
}

func (g *groupClient) leave() int16 {
	resp := request[*kmsg.LeaveGroupResponse](g.t, g.cl, &kmsg.LeaveGroupRequest{Group: g.group, MemberID: g.id, Members: []kmsg.LeaveGroupRequestMember{{MemberID: g.id}}})
	if len(resp.Members) > 0 {
		return resp.Members[0].ErrorCode
	}
	return resp.ErrorCode
}

func (g *groupClient) commit(partition int32, offset int64, metadata string) int16 {
	return request[*kmsg.OffsetCommitResponse](g.t, g.cl, &kmsg.OffsetCommitRequest{
		Group: g.group, MemberID: g.id, Generation: g.generation,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "orders", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: partition, Offset: offset, Metadata: &metadata}}}},
	}).Topics[0].Partitions[0].ErrorCode
}

func (g *groupClient) expectOffset(offset int64, metadata string, err error) {
	g.t.Helper()
	resp := request[*kmsg.OffsetFetchResponse](g.t, g.cl, &kmsg.OffsetFetchRequest{
		Group: g.group, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "orders", Partitions: []int32{0}}},
		Groups: []kmsg.OffsetFetchRequestGroup{{Group: g.group, Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: "orders", Partitions: []int32{0}}}}},
	})
	var got kmsg.OffsetFetchResponseTopicPartition
	if resp.Version < 8 {
		got = resp.Topics[0].Partitions[0]
	} else {
		got = kmsg.OffsetFetchResponseTopicPartition(resp.Groups[0].Topics[0].Partitions[0])
	}
	if g.expect("fetch", got.ErrorCode, err); got.Offset != offset || *got.Metadata != metadata {
		g.t.Fatalf("committed %d %.20q, want %d %.20q", got.Offset, *got.Metadata, offset, metadata)
	}
}

func (g *groupClient) deleteOffset() int16 {
	return request[*kmsg.OffsetDeleteResponse](g.t, g.cl, &kmsg.OffsetDeleteRequest{
		Group: g.group, Topics: []kmsg.OffsetDeleteRequestTopic{{Topic: "orders", Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}}},
	}).Topics[0].Partitions[0].ErrorCode
}

func (g *groupClient) describe() kmsg.DescribeGroupsResponseGroup {
	return request[*kmsg.DescribeGroupsResponse](g.t, g.cl, &kmsg.DescribeGroupsRequest{Groups: []string{g.group}}).Groups[0]
}

func (g *groupClient) isListed(states ...string) bool {
	groups := request[*kmsg.ListGroupsResponse](g.t, g.cl, &kmsg.ListGroupsRequest{StatesFilter: states}).Groups
	return slices.ContainsFunc(groups, func(l kmsg.ListGroupsResponseGroup) bool { return l.Group == g.group })
}

func (g *groupClient) delete() int16 {
	return request[*kmsg.DeleteGroupsResponse](g.t, g.cl, &kmsg.DeleteGroupsRequest{Groups: []string{g.group}}).Groups[0].ErrorCode
}

func TestGroupLifecycleInEveryVersion(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	createOrders(t, b)
	var wg sync.WaitGroup // not t.Parallel, whose limit would add up the initial rebalance delays
	defer wg.Wait()
	for version := range int16(10) {
		wg.Go(func() { t.Run(fmt.Sprint(version), func(t *testing.T) { testGroupLifecycle(t, b, version) }) })
	}
}

func testGroupLifecycle(t *testing.T, b *nodetest.Broker, version int16) {
	versions := kversion.Stable()
	for key, oldest := range map[kmsg.Key]int16{
		kmsg.OffsetCommit: 2, kmsg.OffsetFetch: 1, kmsg.FindCoordinator: 0, kmsg.JoinGroup: 0, kmsg.Heartbeat: 0,
		kmsg.LeaveGroup: 0, kmsg.SyncGroup: 0, kmsg.DescribeGroups: 0, kmsg.ListGroups: 0, kmsg.DeleteGroups: 0,
	} {
		versions.SetMaxKeyVersion(key.Int16(), max(oldest, version))
	}
	g := newGroupClient(t, b, t.Name(), kgo.MaxVersions(versions))
	if c := kadm.NewClient(g.cl).FindGroupCoordinators(t.Context(), g.group)[g.group]; fmt.Sprint(c.Host, ":", c.Port) != b.KafkaAddr {
		t.Errorf("coordinator = %+v, want %s", c, b.KafkaAddr)
	}
	g.expectOffset(-1, "", nil)
	g.expect("join", g.join(), nil)
	g.expect("heartbeat", g.heartbeat(), nil)
	g.expect("commit", g.commit(0, 7, "note"), nil)
	g.expect("commit to a missing partition", g.commit(1, 8, ""), kerr.UnknownTopicOrPartition)
	g.expect("commit with large metadata", g.commit(0, 8, strings.Repeat("x", 4097)), kerr.OffsetMetadataTooLarge)
	g.expect("delete a subscribed offset", g.deleteOffset(), kerr.GroupSubscribedToTopic)
	g.expect("delete with a member", g.delete(), kerr.NonEmptyGroup)
	g.expectOffset(7, "note", nil)
	if d := g.describe(); d.State != "Stable" || d.Protocol != "range" || len(d.Members) != 1 || d.Members[0].ClientHost != "/127.0.0.1" {
		t.Errorf("description = %+v", d)
	}
	if !g.isListed("stable") || version >= 4 && g.isListed("Empty") {
		t.Error("the group is not listed as stable only")
	}
	g.expect("leave", g.leave(), nil)
	g.expect("leave again", g.leave(), kerr.UnknownMemberID)
	g.expect("delete the offset", g.deleteOffset(), nil)
	g.expectOffset(-1, "", nil)
	g.expect("delete", g.delete(), nil)
	g.expect("delete again", g.delete(), kerr.GroupIDNotFound)
	var deadCode int16
	if version >= 6 {
		deadCode = kerr.GroupIDNotFound.Code
	}
	if d := g.describe(); d.State != "Dead" || d.ErrorCode != deadCode {
		t.Errorf("description after deletion = %+v", d)
	}
	want := kerr.IllegalGeneration
	if version >= 9 {
		want = kerr.GroupIDNotFound
	}
	g.expect("commit after deletion", g.commit(0, 9, ""), want)
}

func TestGroupSurvivesSnapshotAndRestart(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	dir := "--data-dir=" + t.TempDir()
	b := nodetest.Start(t, dir)
	createOrders(t, b)
	g := newGroupClient(t, b, "billing")
	g.expect("join", g.join(), nil)
	metadata := strings.Repeat("\xff", 4096)
	for offset := range int64(400) {
		g.expect("commit", g.commit(0, offset, metadata), nil)
	}
	held, err := b.Core.ClusterAdmin.ListLogs(t.Context(), superuser, nil, 100)
	if !slices.ContainsFunc(held.Logs, func(h topology.Holding) bool { return h.Log.Topic == topology.GroupsTopic.ID && h.Start > 0 }) {
		t.Errorf("the group log was not truncated: %+v, %v", held, err)
	}
	b.Stop()

	b = nodetest.Start(t, dir)
	g.cl = newClient(t, b)
	g.expect("heartbeat after the restart", g.heartbeat(), nil)
	g.expectOffset(399, metadata, nil)
	b.Do("DELETE /v1/topics/orders", "", nil)
	createOrders(t, b)
	g.expectOffset(-1, "", nil)
}

func TestGroupInNativeAdministration(t *testing.T) {
	t.Parallel()
	b, ctx := nodetest.Start(t), t.Context()
	createOrders(t, b)
	for range 5 {
		b.Do("POST /v1/topic/orders/messages", "{}", nil)
	}
	g := newGroupClient(t, b, "billing")
	g.expect("join", g.join(), nil)
	g.expect("commit", g.commit(0, 3, ""), nil)

	admin := b.Core.GroupAdmin
	if list, err := admin.ListGroups(ctx, superuser, ""); len(list) != 1 || list[0].Lag != 2 || list[0].Members != 1 {
		t.Errorf("list = %+v, %v", list, err)
	}
	var d topology.GroupDetail
	if b.Do("GET /v1/groups/billing", "", &d); d.Kafka.Protocol != "range" || d.Partitions[0].Owner != g.id || d.Members[0].Topics[0] != "orders" {
		t.Errorf("description = %+v", d)
	}
	var verdict struct {
		Status       string
		Lag, Members int
	}
	if b.Do("GET /v1/groups/billing/lag", "", &verdict); verdict.Status != "OK" || verdict.Lag != 2 || verdict.Members != 1 {
		t.Errorf("verdict = %+v", verdict)
	}

	rewind := topology.SeekRequest{Topic: "orders", To: topology.SeekShift, Shift: new(int64(-2)), Force: true}
	native := core.JoinRequest{ID: "worker", Group: "billing", Topics: []string{"orders"}}
	_, seekErr := admin.SeekGroup(ctx, superuser, "billing", rewind)
	_, joinErr := b.Core.Groups.Join(ctx, superuser, native)
	_, patchErr := admin.UpdateGroup(ctx, superuser, "billing", []byte(`{"maxDeliveries":3}`))
	for i, err := range []error{seekErr, joinErr, patchErr, admin.DeleteGroup(ctx, superuser, "billing")} {
		if !errors.Is(err, topology.ErrConflict) || !strings.Contains(err.Error(), "Kafka") {
			t.Errorf("operation %d: got %v, want a conflict", i, err)
		}
	}
	g.expect("leave", g.leave(), nil)
	if _, err := admin.SeekGroup(ctx, superuser, "billing", rewind); err != nil {
		t.Fatal(err)
	}
	g.expectOffset(1, "", nil)

	b.Do("DELETE /v1/groups/billing", "", nil)
	if _, err := b.Core.Groups.Join(ctx, superuser, native); err != nil {
		t.Fatal(err)
	}
	g = newGroupClient(t, b, "billing")
	g.expect("join a native group", g.join(), kerr.InconsistentGroupProtocol)
	g.expect("commit to a native group", g.commit(0, 1, ""), kerr.InconsistentGroupProtocol)
}

func TestGroupPermissions(t *testing.T) {
	t.Parallel()
	b := startWithAuth(t)
	createOrders(t, b)
	owner, g := newGroupClient(t, b, "billing", asUser("admin")), newGroupClient(t, b, "billing", asUser("app"))
	owner.expect("commit", owner.commit(0, 3, "secret"), nil)
	g.expect("join", g.join(), kerr.GroupAuthorizationFailed)
	g.expect("commit", g.commit(0, 1, ""), kerr.GroupAuthorizationFailed)
	if g.isListed() {
		t.Error("the group is listed without permission")
	}

	acl := core.ACL{Principal: "app", Resource: core.ResourceGroup, Name: "billing", Operation: core.OpRead}
	if err := b.Core.SecurityAdmin.AddACLs(t.Context(), superuser, []core.ACL{acl}); err != nil {
		t.Fatal(err)
	}
	g.expect("commit without the topic", g.commit(0, 1, ""), kerr.TopicAuthorizationFailed)
	g.expectOffset(-1, "", kerr.TopicAuthorizationFailed)
	if all, err := kadm.NewClient(g.cl).FetchOffsets(t.Context(), "billing"); len(all) > 0 || err != nil {
		t.Errorf("all offsets = %v, %v; want none", all, err)
	}
	g.expect("delete", g.delete(), kerr.GroupAuthorizationFailed)
	owner.expectOffset(3, "secret", nil)
}
