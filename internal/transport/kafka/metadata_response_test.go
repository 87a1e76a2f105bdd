package kafka

import (
	"bytes"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestMetadataEncodingMatchesKmsg(t *testing.T) {
	id, p := uuid.New(), kmsg.MetadataResponseTopicPartition{Leader: 2, LeaderEpoch: 7, Replicas: []int32{2, 0, 1}, ISR: []int32{2, 0}, OfflineReplicas: []int32{1}}
	second := p
	second.Partition = 1
	for version := range int16(14) {
		want := kmsg.MetadataResponse{
			Version: version, ClusterID: new("c"), ControllerID: 1, AuthorizedOperations: 5,
			Brokers: []kmsg.MetadataResponseBroker{{NodeID: 1, Host: "h", Port: 9092, Rack: new("z")}},
		}
		got := &metadataResponse{want, []*resolvedTopic{
			{Topic: topology.Topic{Name: "__skein.t", ID: id, Partitions: 2}, operations: 3},
			{Topic: topology.Topic{Name: "missing"}, err: topology.ErrUnknownTopic},
		}, func(*topology.Topic, topology.Partition) *kmsg.MetadataResponseTopicPartition { return &p }}
		want.Topics = []kmsg.MetadataResponseTopic{
			{Topic: new("__skein.t"), TopicID: id, IsInternal: true, AuthorizedOperations: 3, Partitions: []kmsg.MetadataResponseTopicPartition{p, second}},
			{Topic: new("missing"), ErrorCode: kerr.UnknownTopicOrPartition.Code},
		}
		encoded := want.AppendTo(nil)
		if !bytes.Equal(got.AppendTo(nil), encoded) {
			t.Errorf("version %d differs", version)
		}
		if size := min(responseSize(got), responseSize(&want)); size < len(encoded) {
			t.Errorf("version %d has %d bytes, but is estimated at %d", version, len(encoded), size)
		}
	}
}
