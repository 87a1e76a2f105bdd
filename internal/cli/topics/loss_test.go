package topics

import (
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestUnknownLossIsNotZero(t *testing.T) {
	unreachable := core.TopicInfo{Logs: []core.PartitionInfo{{EndUnknown: true}}}
	for want, config := range map[string]topology.TopicConfig{
		"could not count how many of its 0 or more records":    {RetentionMS: new(int64(1))},
		"Compaction would delete an unknown number of records": {CleanupPolicy: new(topology.CleanupCompact)},
	} {
		c := Change{Name: "t", Action: "change", Config: configValues(config), existing: unreachable}
		c.assessLoss(core.TopicInfo{Topic: topology.Topic{Name: "t"}, EffectiveConfig: config})
		env := &command.Env{Terminal: func(any) bool { return false }}
		err := ConfirmLoss(t.Context(), env, []Change{c}, false)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestRetentionOfAMirrorDeletesNothingYet(t *testing.T) {
	mirror := topology.Topic{Name: "t", Import: topology.TopicImport{State: topology.ImportFollowing}}
	config := topology.TopicConfig{RetentionMS: new(int64(1))}
	c := Change{Name: "t", Action: "change", Config: configValues(config), existing: core.TopicInfo{Topic: mirror}}
	c.assessLoss(core.TopicInfo{Topic: mirror, EffectiveConfig: config, RecordsToDelete: new(int64(5))})
	const want = "would delete nothing while the topic is a mirror, and the link restores the source's settings. If the mirror is opened first, it loses up to 5 of its 5 records"
	if got := c.Preview(); !strings.Contains(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
