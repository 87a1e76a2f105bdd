package topics_test

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestKafkaConfigsSetThePolicy(t *testing.T) {
	c := open(t, newDisk())
	topic, _, err := c.Create(bg(t), "t", 1, topology.TopicConfig{
		CleanupPolicy: new(topology.CleanupCompact),
		Kafka:         &map[string]string{topology.ConfigMaxCompactionLagMS: "3000", topology.ConfigMinDirtyRatio: "0.25"},
	})
	if p, _ := c.Policy(topic.ID); err != nil || p.MaxCompactionLag != 3*time.Second || p.MinDirtyRatio != 0.25 {
		t.Errorf("got %+v, %v", p, err)
	}
	patches := []topology.TopicPatch{
		{CleanupPolicy: topology.Change[topology.CleanupPolicy]{Set: true, Value: new(topology.CleanupNone)}},
		{MaxRecordBytes: topology.Change[int]{Set: true, Value: new(1 << 30)}, Kafka: map[string]*string{topology.ConfigMaxMessageBytes: new("1073741824")}},
	}
	for _, patch := range patches {
		if _, err := c.Update(bg(t), "t", patch); err != nil {
			t.Error(err)
		}
	}
	if p, _ := c.Policy(topic.ID); p.Compact || p.RetentionAge != 0 {
		t.Errorf("without a cleanup policy: %+v", p)
	}
}
