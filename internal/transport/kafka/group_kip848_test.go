package kafka_test

import (
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestKIP848IsRejectedOrHidden(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	for software, advertised := range map[[2]string]bool{
		{"librdkafka", "2.12.0"}:                            true,
		{"confluent-kafka-python", "2.16.1-rdkafka-2.16.1"}: true,
		{"librdkafka", "2.0.2"}:                             false,
		{"apache-kafka-java", "4.0.0"}:                      false,
	} {
		cl := newClient(t, b, kgo.SoftwareNameAndVersion(software[0], software[1]))
		resp, err := kmsg.NewPtrConsumerGroupHeartbeatRequest().RequestWith(t.Context(), cl.SeedBrokers()[0])
		if sent := err == nil; sent != advertised || sent && resp.ErrorCode != kerr.UnsupportedVersion.Code {
			t.Errorf("%s: got %+v, %v", software, resp, err)
		}
	}
}
