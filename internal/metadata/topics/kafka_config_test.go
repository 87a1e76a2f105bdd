package topics_test

import (
	"errors"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/topics"
)

func TestKafkaConfigsApplyFromLevel4(t *testing.T) {
	level := topology.Level3
	c := open(t, newDisk(), func(cfg *topics.Config) { cfg.FeatureLevel = func() topology.FeatureLevel { return level } })
	topic, _, err := c.Create(bg(t), "t", 1, topology.TopicConfig{
		CleanupPolicy: new(topology.CleanupCompact),
		Kafka:         &map[string]string{topology.ConfigMaxCompactionLagMS: "3000", topology.ConfigMinDirtyRatio: "0.25"},
	})
	if p, _ := c.Policy(topic.ID); err != nil || p.MaxCompactionLag != 0 || p.MinDirtyRatio != 0 {
		t.Errorf("level 3: %+v, %v", p, err)
	}
	level4Only := []topology.TopicPatch{
		{CleanupPolicy: topology.Change[topology.CleanupPolicy]{Set: true, Value: new(topology.CleanupNone)}},
		{MaxRecordBytes: topology.Change[int]{Set: true, Value: new(1 << 30)}, Kafka: map[string]*string{topology.ConfigMaxMessageBytes: new("1073741824")}},
	}
	for _, patch := range level4Only {
		if _, err := c.Update(bg(t), "t", patch); !errors.Is(err, topology.ErrConflict) {
			t.Errorf("level 3: %v, want a feature level error", err)
		}
	}

	level = topology.Level4
	if p, _ := c.Policy(topic.ID); p.MaxCompactionLag != 3*time.Second || p.MinDirtyRatio != 0.25 {
		t.Errorf("level 4: %+v", p)
	}
	for _, patch := range level4Only {
		if _, err := c.Update(bg(t), "t", patch); err != nil {
			t.Error(err)
		}
	}
	if p, _ := c.Policy(topic.ID); p.Compact || p.RetentionAge != 0 {
		t.Errorf("without a cleanup policy: %+v", p)
	}
}
