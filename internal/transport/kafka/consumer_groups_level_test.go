package kafka

import (
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestConsumerProtocolNeedsLevel4(t *testing.T) {
	for software, offered := range map[[2]string]bool{
		{"librdkafka", "2.12.0"}:                            true,
		{"confluent-kafka-python", "2.16.1-rdkafka-2.16.1"}: true,
		{"librdkafka", "2.0.2"}:                             false,
		{"apache-kafka-java", "4.0.0"}:                      false,
	} {
		s := &session{software: software[0], softwareVersion: software[1]}
		if s.hidesHeartbeat(topology.Level3) == offered || s.hidesHeartbeat(topology.Level4) {
			t.Errorf("%s: want the heartbeat offered at level 4, and at level 3 only if %t", software, offered)
		}
	}
	err := consumerGroupAPI{&Config{Cluster: upgradedCluster{}}}.checkHeartbeat(&kmsg.ConsumerGroupHeartbeatRequest{})
	if code := consumerHeartbeatErrors.code(err); code != kerr.UnsupportedVersion.Code {
		t.Errorf("got %v with code %d at level 3", err, code)
	}
}
