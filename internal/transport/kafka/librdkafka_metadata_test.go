package kafka

import (
	"context"
	"slices"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// degradedCluster has lost broker 0, which still leads every range.
type degradedCluster struct{ Cluster }

func (degradedCluster) ID() uuid.UUID         { return uuid.Nil }
func (degradedCluster) CutOff() bool          { return false }
func (degradedCluster) Brokers() []Broker     { return []Broker{{Ordinal: 1}, {Ordinal: 2}} }
func (degradedCluster) DownBrokers() []Broker { return []Broker{{Ordinal: 0}} }

func (degradedCluster) CatchUp(context.Context) error { return topology.ErrUnavailable }

func (degradedCluster) InSync() map[topology.GenerationID][]topology.Ordinal { return nil }

func (degradedCluster) Route(token.Token) (r topology.Route, _ bool) {
	r.Generation.Version = 1
	return r, true
}

func TestDownBrokerIsListedOnlyForLibrdkafka(t *testing.T) {
	named := []kmsg.MetadataRequestTopic{{Topic: new(topology.GroupsTopic.Name)}}
	for _, tc := range []struct {
		software, version string
		topics            []kmsg.MetadataRequestTopic
		want              []int32
	}{
		{"librdkafka", "2.10.0", named, []int32{1, 2, 0}},
		{"confluent-kafka-python", "2.16.0-rdkafka-2.16.0", named, []int32{1, 2, 0}},
		{"librdkafka", "2.16.0", named[:0], []int32{1, 2}},
		{"librdkafka", "2.8.0", named, []int32{1, 2}},
		{"apache-kafka-java", "4.4.0", named, []int32{1, 2}},
	} {
		c := &call{session: &session{software: tc.software, softwareVersion: tc.version}, cfg: &Config{Cluster: degradedCluster{}}}
		resp := serveMetadata(t.Context(), c, &kmsg.MetadataRequest{Version: 13, Topics: tc.topics}).(*metadataResponse)
		var got []int32
		for _, b := range resp.Brokers {
			got = append(got, b.NodeID)
		}
		if leader := resp.partition(&topology.GroupsTopic, 0).Leader; !slices.Equal(got, tc.want) || resp.ControllerID != 1 || leader != -1 {
			t.Errorf("%s %s, %d topics: brokers %v, controller %d, leader %d; want %v, 1 and -1",
				tc.software, tc.version, len(tc.topics), got, resp.ControllerID, leader, tc.want)
		}
	}
}
