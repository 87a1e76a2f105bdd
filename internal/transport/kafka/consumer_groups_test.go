//go:build integration

package kafka_test

import (
	"fmt"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestConsumerProtocolRespectsACLs(t *testing.T) {
	t.Parallel()
	b := startWithAuth(t)
	createOrders(t, b)
	app, admin := newClient(t, b, asUser("app")), newClient(t, b, asUser("admin"))
	allow := func(op core.Operation, resource core.ResourceType, name string) {
		if err := b.Core.SecurityAdmin.AddACLs(t.Context(), superuser, []core.ACL{{Principal: "User:app", Operation: op, Resource: resource, Name: name}}); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(step string, code int16, want error) {
		t.Helper()
		if got := kerr.ErrorForCode(code); got != want {
			t.Fatalf("%s: got %v, want %v", step, got, want)
		}
	}
	join := func(cl *kgo.Client, id string, regex *string, topics ...string) *kmsg.ConsumerGroupHeartbeatResponse {
		return request[*kmsg.ConsumerGroupHeartbeatResponse](t, cl, &kmsg.ConsumerGroupHeartbeatRequest{
			Group: "g", MemberID: id, RebalanceTimeoutMillis: 60_000, SubscribedTopicNames: topics, SubscribedTopicRegex: regex,
			Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
		})
	}
	describe := func() kmsg.ConsumerGroupDescribeResponseGroup {
		return request[*kmsg.ConsumerGroupDescribeResponse](t, app, &kmsg.ConsumerGroupDescribeRequest{Groups: []string{"g"}}).Groups[0]
	}
	configure := func() int16 {
		return request[*kmsg.IncrementalAlterConfigsResponse](t, app, &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "consumer.heartbeat.interval.ms", Value: new("700")}},
		}}}).Resources[0].ErrorCode
	}

	allow(core.OpDescribe, core.ResourceGroup, "g")
	expect("join without the group", join(app, "a", nil, "orders").ErrorCode, kerr.GroupAuthorizationFailed)
	allow(core.OpRead, core.ResourceGroup, "g")
	expect("join without the topic", join(app, "a", nil, "orders").ErrorCode, kerr.TopicAuthorizationFailed)
	matching := join(app, "a", new(".*"))
	if expect("join with a regex", matching.ErrorCode, nil); len(matching.Assignment.Topics) > 0 {
		t.Errorf("the regex matches the hidden topic: %+v", matching.Assignment)
	}
	expect("join as admin", join(admin, "b", nil, "orders").ErrorCode, nil)
	expect("describe without the topic", describe().ErrorCode, kerr.TopicAuthorizationFailed)
	expect("configure", configure(), kerr.GroupAuthorizationFailed)

	allow(core.OpAlterConfigs, core.ResourceGroup, "g")
	allow(core.OpDescribe, core.ResourceTopic, "orders")
	expect("configure with alter-configs", configure(), nil)
	brief := request[*kmsg.ConsumerGroupHeartbeatResponse](t, app, &kmsg.ConsumerGroupHeartbeatRequest{
		Group: "g", MemberID: "a", MemberEpoch: matching.MemberEpoch, RebalanceTimeoutMillis: -1,
	})
	if expect("describe", describe().ErrorCode, nil); brief.HeartbeatIntervalMillis != 700 {
		t.Errorf("got %+v, want an interval of 700 ms", brief)
	}

	withOperations := &kmsg.ConsumerGroupDescribeRequest{Groups: []string{"g"}, IncludeAuthorizedOperations: true}
	const operations = 1<<kmsg.ACLOperationRead | 1<<kmsg.ACLOperationDescribe | 1<<kmsg.ACLOperationDescribeConfigs | 1<<kmsg.ACLOperationAlterConfigs
	if got := request[*kmsg.ConsumerGroupDescribeResponse](t, app, withOperations).Groups[0].AuthorizedOperations; got != operations {
		t.Errorf("the authorized operations are %b, want %b", got, operations)
	}

	// The regex now matches.
	d, err := b.Core.GroupAdmin.DescribeGroup(t.Context(), superuser, "g")
	want := topology.KafkaGroupInfo{Type: "consumer", State: "Reconciling", ProtocolType: "consumer", Protocol: "uniform"}
	if err != nil || *d.Kafka != want || fmt.Sprint(d.Members[0].Topics) != "[orders]" || d.Partitions[0].Owner != "b" {
		t.Errorf("the admin API reports %+v, %v", d, err)
	}
}
