//go:build kafka

package kafkadiff

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// accountCases cover SCRAM users, quotas, the quorum and the permissions for them.
func accountCases(t *target) {
	scramCases(t)
	quotaCases(t)
	for name, req := range map[string]*kmsg.DescribeQuorumRequest{"another topic": describeQuorum("t", 0), "another partition": describeQuorum("__cluster_metadata", 1)} {
		t.check("quorum of "+name, 2, req)
	}
	for version := range int16(3) {
		p := t.send(version, describeQuorum("__cluster_metadata", 0)).(*kmsg.DescribeQuorumResponse).Topics[0].Partitions[0]
		t.note(fmt.Sprint("quorum v", version), fmt.Sprint(errorName(p.ErrorCode), len(p.CurrentVoters), p.CurrentVoters[0].ReplicaID == p.LeaderID, p.HighWatermark > 0))
	}
	accountPermissionCases(t)
}

func describeQuorum(topic string, partition int32) *kmsg.DescribeQuorumRequest {
	return &kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{
		{Topic: topic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{Partition: partition}}},
	}}
}

// change sends a request, and gives Kafka's broker time to learn of it from the controller.
func (t *target) change(name string, version int16, req kmsg.Request) {
	t.check(name, version, req)
	time.Sleep(time.Second)
}

func upsertSCRAM(user string, iterations int32, mechanisms ...int8) *kmsg.AlterUserSCRAMCredentialsRequest {
	req := &kmsg.AlterUserSCRAMCredentialsRequest{}
	for _, m := range mechanisms {
		req.Upsertions = append(req.Upsertions, kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
			Name: user, Mechanism: m, Iterations: iterations, Salt: []byte("salt"), SaltedPassword: make([]byte, 32*int(m)),
		})
	}
	return req
}

func describeSCRAM(users ...string) *kmsg.DescribeUserSCRAMCredentialsRequest {
	req := &kmsg.DescribeUserSCRAMCredentialsRequest{}
	for _, u := range users {
		req.Users = append(req.Users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: u})
	}
	return req
}

func scramCases(t *target) {
	remove := func(mechanism int8) kmsg.Request {
		return &kmsg.AlterUserSCRAMCredentialsRequest{Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "ann", Mechanism: mechanism}}}
	}
	t.check("SCRAM of an unknown user", 0, describeSCRAM("ann"))
	t.check("too few iterations", 0, upsertSCRAM("ann", 4095, 1))
	t.check("too many iterations", 0, upsertSCRAM("ann", 16385, 1))
	t.check("unknown mechanism", 0, upsertSCRAM("ann", 4096, 3))
	t.check("empty user name", 0, upsertSCRAM("", 4096, 1))
	t.check("one mechanism twice", 0, upsertSCRAM("ann", 4096, 1, 1))
	t.check("both mechanisms at once", 0, upsertSCRAM("bob", 4096, 1, 2))
	t.change("first credential", 0, upsertSCRAM("ann", 4096, 2))
	t.check("SCRAM with one credential", 0, describeSCRAM("ann", "nobody"))
	t.check("delete a missing credential", 0, remove(1))
	t.change("second credential", 0, upsertSCRAM("ann", 8192, 1))
	t.check("SCRAM with two credentials", 0, describeSCRAM("ann"))
	t.check("SCRAM of a user twice", 0, describeSCRAM("ann", "ann"))
	t.check("delete a credential", 0, remove(1))
	t.change("delete the last credential", 0, remove(2))
	t.check("SCRAM of a deleted user", 0, describeSCRAM("ann"))
}

type quotaOp = kmsg.AlterClientQuotasRequestEntryOp

func alterQuota(kind string, name *string, ops ...quotaOp) *kmsg.AlterClientQuotasRequest {
	return &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{
		{Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: kind, Name: name}}, Ops: ops},
	}}
}

func quotaCases(t *target) {
	type filter = kmsg.DescribeClientQuotasRequestComponent
	const exact, fallback, anyName = kmsg.QuotasMatchTypeExact, kmsg.QuotasMatchTypeDefault, kmsg.QuotasMatchTypeAny
	describe := func(name string, strict bool, filters ...filter) {
		t.check("quotas: "+name, 1, &kmsg.DescribeClientQuotasRequest{Components: filters, Strict: strict})
	}
	ann, produce, fetch := new("ann"), quotaOp{Key: "producer_byte_rate", Value: 1e9}, quotaOp{Key: "consumer_byte_rate", Value: 2e9}
	t.check("quota of zero", 1, alterQuota("user", ann, quotaOp{Key: produce.Key}))
	t.check("fractional quota", 1, alterQuota("user", ann, quotaOp{Key: produce.Key, Value: 1.5}))
	t.check("unknown quota", 1, alterQuota("user", ann, quotaOp{Key: "x", Value: 1}))
	t.check("quota twice", 1, alterQuota("user", ann, produce, produce))
	t.check("quota of an unknown entity", 1, alterQuota("x", ann, produce))
	t.check("validate a quota", 1, with(alterQuota("user", new("bob"), produce), func(r *kmsg.AlterClientQuotasRequest) { r.ValidateOnly = true }))
	t.check("set a quota", 0, alterQuota("user", ann, produce))
	t.check("add to a quota", 1, alterQuota("user", ann, fetch))
	t.change("default quota", 1, alterQuota("user", nil, fetch))
	describe("all", false)
	describe("strictly nothing", true)
	describe("one user", true, filter{EntityType: "user", MatchType: exact, Match: ann})
	describe("default user", true, filter{EntityType: "user", MatchType: fallback})
	describe("any user", true, filter{EntityType: "user", MatchType: anyName})
	describe("any client", false, filter{EntityType: "client-id", MatchType: anyName})
	describe("user and client", false, filter{EntityType: "user", MatchType: anyName}, filter{EntityType: "client-id", MatchType: anyName})
	describe("user and address", false, filter{EntityType: "user", MatchType: anyName}, filter{EntityType: "ip", MatchType: anyName})
	describe("exact without a name", false, filter{EntityType: "user", MatchType: exact})
	describe("unknown entity", false, filter{EntityType: "x", MatchType: anyName})
	produce.Remove, fetch.Remove = true, true
	t.check("remove a quota", 1, alterQuota("user", ann, produce, fetch))
	t.change("remove the default quota", 1, alterQuota("user", nil, fetch))
	describe("none left", false)
}

// accountPermissionCases grant the user app one operation on the cluster at a time.
func accountPermissionCases(t *target) {
	requests := []kmsg.Request{
		describeSCRAM("app"), upsertSCRAM("eve", 4096, 1), &kmsg.DescribeClientQuotasRequest{},
		describeQuorum("__cluster_metadata", 0), &kmsg.InitProducerIDRequest{ProducerID: -1, ProducerEpoch: -1},
		alterQuota("user", new("eve"), quotaOp{Key: "producer_byte_rate", Remove: true}),
		&kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{ResourceType: 1, ResourceName: new("none"), ResourcePatternType: 1, Operation: 1, PermissionType: 1}}},
	}
	until(20*time.Second, func() bool { // Kafka first has to reserve producer IDs
		return t.send(0, &kmsg.InitProducerIDRequest{}).(*kmsg.InitProducerIDResponse).ErrorCode == 0
	})
	for _, op := range []kmsg.ACLOperation{kmsg.ACLOperationDescribe, kmsg.ACLOperationDescribeConfigs, kmsg.ACLOperationAlterConfigs, kmsg.ACLOperationIdempotentWrite} {
		t.change("grant cluster "+op.String(), 3, acl(kmsg.ACLResourceTypeCluster, "kafka-cluster", op))
		t.user = "app"
		for _, req := range requests {
			all := fields{}
			t.flatten(all, t.send(min(1, req.MaxVersion()), req))
			var codes []string
			for path, text := range all {
				if strings.HasSuffix(path, "ErrorCode") {
					codes = append(codes, path+"="+text)
				}
			}
			slices.Sort(codes)
			t.note(fmt.Sprintf("cluster %s: %s", op, kmsg.NameForKey(req.Key())), fmt.Sprint(codes))
		}
		t.user = "admin"
		t.send(3, &kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1}}})
	}
}
