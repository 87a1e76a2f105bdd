package topology_test

import (
	"math"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

func withKafka(pairs ...string) topology.TopicConfig {
	values := map[string]string{}
	for i := 0; i < len(pairs); i += 2 {
		values[pairs[i]] = pairs[i+1]
	}
	return topology.TopicConfig{Kafka: &values}
}

func TestTimestampRange(t *testing.T) {
	const now, low, high = 1e12, math.MinInt64, math.MaxInt64
	both := withKafka(topology.ConfigTimestampBeforeMS, "10", topology.ConfigTimestampAfterMS, "0")
	appendTime := both
	appendTime.TimestampType = new(topology.LogAppendTime)
	for name, tc := range map[string]struct {
		config          topology.TopicConfig
		kafka           bool
		lowest, highest int64
	}{
		"default for Kafka clients": {withKafka(), true, low, now + 3600000},
		"default for others":        {withKafka(), false, low, high},
		"both limits":               {both, false, now - 10, now},
		"append time":               {appendTime, true, low, high},
		"no overflow":               {withKafka(topology.ConfigTimestampAfterMS, "9223372036854775806"), true, low, high},
		"Kafka 3's limit":           {withKafka(topology.ConfigTimestampDiffMS, "5", topology.ConfigTimestampAfterMS, "7"), true, now - 5, now + 7},
		"invalid stored value":      {withKafka(topology.ConfigTimestampBeforeMS, "-1"), false, low, high},
	} {
		if lowest, highest := tc.config.Rules().TimestampRange(now, tc.kafka); lowest != tc.lowest || highest != tc.highest {
			t.Errorf("%s: %d to %d, want %d to %d", name, lowest, highest, tc.lowest, tc.highest)
		}
	}
}

func TestRulesIgnoreInvalidValues(t *testing.T) {
	count := func(r topology.TopicRules) (n int) {
		_, hasRatio := r.MinDirtyRatio()
		for _, set := range []bool{hasRatio, r.CompressionType() != "", r.MinInSyncReplicas() > 0, r.MaxCompactionLagMS() > 0, r.MaxDecompressedRecordBytes() > 0} {
			if set {
				n++
			}
		}
		return n
	}
	valid := withKafka(topology.ConfigMinDirtyRatio, "0", topology.ConfigCompressionType, "lz4", topology.ConfigMinInSyncReplicas, "3",
		topology.ConfigMaxCompactionLagMS, "1", topology.ConfigMaxDecompressedBytes, "9")
	invalid := withKafka(topology.ConfigMinDirtyRatio, "NaN", topology.ConfigCompressionType, "producer", topology.ConfigMinInSyncReplicas, "-3",
		topology.ConfigMaxCompactionLagMS, "9223372036854775807", topology.ConfigMaxDecompressedBytes, "x")
	if a, b := count(valid.Rules()), count(invalid.Rules()); a != 5 || b != 0 {
		t.Errorf("rules in force: %d valid, %d invalid; want 5, 0", a, b)
	}
}

func TestInvalidStoredValuesBlockNoOtherChange(t *testing.T) {
	stored := withKafka(topology.ConfigMaxCompactionLagMS, "5", topology.ConfigMinInSyncReplicas, "0")
	stored.MinCompactionLagMS, stored.MaxRecordBytes = new(int64(9)), new(2000)
	change := func(p topology.TopicPatch) error { return topology.CheckTopicChange(stored, p.Apply(stored), 1000) }
	if err := change(topology.TopicPatch{RetentionMS: topology.Change[int64]{Set: true, Value: new(int64(7))}}); err != nil {
		t.Error(err)
	}
	if change(topology.TopicPatch{MinCompactionLagMS: topology.Change[int64]{Set: true, Value: new(int64(6))}}) == nil {
		t.Error("a new minimum lag above the maximum was accepted")
	}
}
