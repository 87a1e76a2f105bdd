//go:build integration

package kafka_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func wantAdminError(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func TestTopicLifecycle(t *testing.T) {
	t.Parallel()
	b, ctx := nodetest.Start(t), t.Context()
	cl := newClient(t, b)
	admin := kadm.NewClient(cl)

	dry, err := admin.ValidateCreateTopics(ctx, -1, -1, nil, "t")
	if err != nil || dry["t"].NumPartitions != 12 || dry["t"].ReplicationFactor != 1 {
		t.Errorf("dry run: %+v, %v", dry, err)
	}
	for _, tc := range []struct {
		name       string
		partitions int32
		factor     int16
		configs    map[string]*string
		want       error
	}{
		{"a b", 1, 1, nil, kerr.InvalidTopicException},
		{"t", 0, 1, nil, kerr.InvalidPartitions},
		{"t", 12289, 1, nil, kerr.InvalidPartitions},
		{"t", 1, 4, nil, kerr.InvalidReplicationFactor},
		{"t", 1, 1, map[string]*string{"retention": new("1")}, kerr.InvalidConfig},
		{"t", 1, 1, map[string]*string{"retention.ms": new("-5")}, kerr.InvalidConfig},
		{"t", 1, 1, map[string]*string{"preallocate": new("maybe")}, kerr.InvalidConfig},
		{"t", 7, 3, nil, nil},
		{"t", 7, 3, nil, kerr.TopicAlreadyExists},
		{"t", 5, 3, nil, kerr.TopicAlreadyExists},
	} {
		_, err := admin.CreateTopic(ctx, tc.partitions, tc.factor, tc.configs, tc.name)
		wantAdminError(t, fmt.Sprint("create ", tc), err, tc.want)
	}

	grow := func(count int, names ...string) error {
		got, err := admin.UpdatePartitions(ctx, count, names...)
		return cmp.Or(err, got.Error())
	}
	checked, err := admin.ValidateUpdatePartitions(ctx, 20, "t")
	wantAdminError(t, "dry run", cmp.Or(err, checked.Error()), nil)
	wantAdminError(t, "same count", grow(7, "t"), kerr.InvalidPartitions)
	wantAdminError(t, "too many", grow(20000, "t"), kerr.InvalidPartitions)
	wantAdminError(t, "missing topic", grow(9, "u"), kerr.UnknownTopicOrPartition)
	wantAdminError(t, "repeated topic", grow(9, "t", "t"), kerr.InvalidRequest)
	wantAdminError(t, "grow", grow(11, "t"), nil)

	var auto, topic core.TopicInfo
	request[*kmsg.MetadataResponse](t, cl, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("auto")}}, AllowAutoTopicCreation: true})
	b.Do("GET /v1/topics/auto", "", &auto)
	b.Do("GET /v1/topics/t", "", &topic)
	if topic.Partitions != 11 || topic.Partitioner() != topology.PartitionerMurmur2 || auto.Partitioner() != topology.PartitionerMurmur2 {
		t.Errorf("%d partitions, partitioners %s and %s", topic.Partitions, topic.Partitioner(), auto.Partitioner())
	}

	b.Add("t", 10, client.Record{Value: []byte("1")})
	dirs, err := admin.DescribeBrokerLogDirs(ctx, 0, nil)
	if log, _ := dirs.LookupPartition("t", 10); err != nil || log.Size == 0 || log.Size != dirs.Size() {
		t.Errorf("log dirs: %+v, %v", dirs, err)
	}
	named, err := admin.DescribeBrokerLogDirs(ctx, 0, kadm.TopicsSet{"t": {9: {}, 10: {}}, "absent": {0: {}}})
	if err != nil || named.Size() != dirs.Size() {
		t.Errorf("log dirs of some partitions: %+v, %v", named, err)
	}

	for _, want := range []error{nil, kerr.UnknownTopicID} {
		got := request[*kmsg.DeleteTopicsResponse](t, cl, &kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: topic.ID}}})
		wantAdminError(t, "delete by ID", kerr.ErrorForCode(got.Topics[0].ErrorCode), want)
	}
	for _, want := range []error{nil, kerr.UnknownTopicOrPartition} {
		_, err := admin.DeleteTopic(ctx, "auto")
		wantAdminError(t, "delete by name", err, want)
	}
}

func TestTopicConfigs(t *testing.T) {
	t.Parallel()
	admin, ctx := kadm.NewClient(newClient(t, nodetest.Start(t))), t.Context()
	if _, err := admin.CreateTopic(ctx, 1, 1, map[string]*string{"retention.ms": new("0"), "file.delete.delay.ms": new("5")}, "t"); err != nil {
		t.Fatal(err)
	}
	incremental := admin.AlterTopicConfigs
	for _, step := range []struct {
		alter       func(context.Context, []kadm.AlterConfig, ...string) (kadm.AlterConfigsResponses, error)
		op          kadm.IncrementalOp
		name, value string
		err         error
		overrides   string
	}{
		{admin.ValidateAlterTopicConfigs, kadm.SetConfig, "segment.ms", "5000", nil, "retention.ms=0 file.delete.delay.ms=5"},
		{incremental, kadm.DeleteConfig, "retention.ms", "", nil, "file.delete.delay.ms=5"},
		{incremental, kadm.SetConfig, "partitioner", "crc32", kerr.InvalidConfig, "file.delete.delay.ms=5"},
		{incremental, kadm.AppendConfig, "file.delete.delay.ms", "1", kerr.InvalidConfig, "file.delete.delay.ms=5"},
		{incremental, kadm.AppendConfig, "cleanup.policy", "compact", nil, "cleanup.policy=delete,compact file.delete.delay.ms=5"},
		{incremental, kadm.SubtractConfig, "cleanup.policy", "delete", nil, "cleanup.policy=compact file.delete.delay.ms=5"},
		{admin.AlterTopicConfigsState, kadm.SetConfig, "max.message.bytes", "2000", nil, "max.message.bytes=2000"},
	} {
		altered, err := step.alter(ctx, []kadm.AlterConfig{{Op: step.op, Name: step.name, Value: &step.value}}, "t")
		described, describeErr := admin.DescribeTopicConfigs(ctx, "t")
		if err != nil || describeErr != nil {
			t.Fatal(err, describeErr)
		}
		wantAdminError(t, step.name, altered[0].Err, step.err)
		var overrides []string
		for _, c := range described[0].Configs {
			if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
				overrides = append(overrides, c.Key+"="+c.MaybeValue())
				if len(c.Synonyms) == 0 || c.Synonyms[0].Source != c.Source || *c.Synonyms[0].Value != *c.Value {
					t.Errorf("synonyms of %s: %+v", c.Key, c.Synonyms)
				}
			}
		}
		if got := strings.Join(overrides, " "); got != step.overrides {
			t.Errorf("after changing %s: got %q, want %q", step.name, got, step.overrides)
		}
	}
	broker, err := admin.DescribeBrokerConfigs(ctx, 0)
	if err != nil || !slices.ContainsFunc(broker[0].Configs, func(c kadm.Config) bool { return c.Key == "log.retention.ms" && *c.Value == "604800000" }) {
		t.Errorf("broker configs: %+v, %v", broker, err)
	}
}

func TestAdvertisedListenersConfig(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	got, err := kadm.NewClient(newClient(t, b)).DescribeBrokerConfigs(t.Context(), 0)
	if err != nil || !slices.ContainsFunc(got[0].Configs, func(c kadm.Config) bool {
		return c.Key == "advertised.listeners" && *c.Value == "PLAINTEXT://"+b.KafkaAddr
	}) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestTopicAdminNeedsPermissions(t *testing.T) {
	t.Parallel()
	cl := newClient(t, startWithAuth(t), asUser("app"))
	created := request[*kmsg.CreateTopicsResponse](t, cl, &kmsg.CreateTopicsRequest{
		ValidateOnly: true, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "t", NumPartitions: 1, ReplicationFactor: 1}},
	})
	altered := request[*kmsg.AlterConfigsResponse](t, cl, &kmsg.AlterConfigsRequest{
		ValidateOnly: true, Resources: []kmsg.AlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t"}},
	})
	described := request[*kmsg.DescribeConfigsResponse](t, cl, &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t"}, {ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "0"},
	}})
	got := []int16{
		created.Topics[0].ErrorCode, altered.Resources[0].ErrorCode, described.Resources[0].ErrorCode, described.Resources[1].ErrorCode,
		request[*kmsg.DescribeLogDirsResponse](t, cl, &kmsg.DescribeLogDirsRequest{}).ErrorCode,
		request[*kmsg.ListPartitionReassignmentsResponse](t, cl, &kmsg.ListPartitionReassignmentsRequest{}).ErrorCode,
	}
	topic, cluster := kerr.TopicAuthorizationFailed.Code, kerr.ClusterAuthorizationFailed.Code
	if want := []int16{topic, topic, topic, cluster, cluster, cluster}; !slices.Equal(got, want) {
		t.Errorf("got codes %v, want %v", got, want)
	}
}
