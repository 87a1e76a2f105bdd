package preview

import (
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func wantLoss(t *testing.T, loss RecordLoss, want string) {
	t.Helper()
	got := strings.Join(loss.Sentences("would delete"), " ")
	if !loss.MayDelete() || !strings.Contains(got, want) {
		t.Errorf("may delete: %v, %q; want %q", loss.MayDelete(), got, want)
	}
}

func TestUnknownLossIsNotZero(t *testing.T) {
	unreachable := core.TopicInfo{Logs: []core.PartitionInfo{{EndUnknown: true}}}
	after := core.TopicInfo{Topic: topology.Topic{Name: "t"}}

	after.EffectiveConfig = topology.TopicConfig{RetentionMS: new(int64(1))}
	loss := TopicChange(unreachable, after, map[string]any{"retentionMs": 1})
	wantLoss(t, loss, "could not count how many of its 0 or more records")

	after.EffectiveConfig = topology.TopicConfig{CleanupPolicy: new(topology.CleanupCompact)}
	loss = TopicChange(unreachable, after, map[string]any{"cleanupPolicy": "compact"})
	wantLoss(t, loss, "Compaction would delete an unknown number of records")
}

func TestRetentionOfAMirrorDeletesNothingYet(t *testing.T) {
	mirror := topology.Topic{Name: "t", Import: topology.TopicImport{State: topology.ImportFollowing}}
	after := core.TopicInfo{Topic: mirror, EffectiveConfig: topology.TopicConfig{RetentionMS: new(int64(1))}, RecordsToDelete: new(int64(5))}
	wantLoss(t, TopicChange(core.TopicInfo{Topic: mirror}, after, map[string]any{"retentionMs": 1}),
		"would delete nothing while the topic is a mirror, and the link restores the source's settings. If the mirror is opened first, it loses up to 5 of its 5 records")
}
