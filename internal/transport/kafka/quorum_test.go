//go:build integration

package kafka_test

import (
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestQuorumAndFeatures(t *testing.T) {
	t.Parallel()
	b := startWithAuth(t) // which writes to the accounts log
	admin, app := newClient(t, b, asUser("admin")), newClient(t, b, asUser("app"))
	req := &kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{
		{Topic: "__cluster_metadata", Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)},
	}}
	if got := request[*kmsg.DescribeQuorumResponse](t, app, req); got.ErrorCode != kerr.ClusterAuthorizationFailed.Code {
		t.Errorf("without permission: got %+v", got)
	}
	p := request[*kmsg.DescribeQuorumResponse](t, admin, req).Topics[0].Partitions[0]
	if p.ErrorCode != 0 || p.HighWatermark < 1 || len(p.CurrentVoters) != 1 || p.CurrentVoters[0].ReplicaID != p.LeaderID || p.CurrentVoters[0].LogEndOffset != p.HighWatermark {
		t.Errorf("got %+v", p)
	}

	got := request[*kmsg.ApiVersionsResponse](t, app, kmsg.NewPtrApiVersionsRequest())
	if len(got.SupportedFeatures) != len(got.FinalizedFeatures) || got.FinalizedFeatures[0].MaxVersionLevel != int16(topology.LatestLevel) {
		t.Errorf("got features %+v and %+v", got.SupportedFeatures, got.FinalizedFeatures)
	}
}
