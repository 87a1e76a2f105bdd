package kafka

import (
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

// An older broker would reject the fields, and earlier releases accepted the configs.
func TestTieringConfigsAreOnlyTextBelowLevel4(t *testing.T) {
	cfg := Config{Cluster: upgradedCluster{}}
	written := map[string]string{localRetentionMSConfig: "1000", localRetentionBytesConfig: "-2", remoteStorageConfig: "false"}
	var changes []configChange
	for name, value := range written {
		changes = append(changes, configChange{name, &value})
	}
	patch, err := cfg.configPatch(topology.TopicConfig{}, changes)
	if err != nil || patch.RemoteStorage.Set || patch.LocalRetentionMS.Set || patch.LocalRetentionBytes.Set {
		t.Fatalf("patch %+v, %v", patch, err)
	}
	for name, value := range written {
		tc, _ := topicConfigNamed(name)
		if got := tc.override(patch.Apply(topology.TopicConfig{})); got == nil || *got != value {
			t.Errorf("%s reads back as %v", name, got)
		}
	}
}
