package kafka

import (
	"encoding/json"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestTieringConfigsStoredAsTextReadBack(t *testing.T) {
	const stored = `{"kafka":{"local.retention.bytes":"-2","local.retention.ms":"1000","remote.storage.enable":"false"}}`
	var config topology.TopicConfig
	if err := json.Unmarshal([]byte(stored), &config); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{localRetentionMSConfig: "1000", localRetentionBytesConfig: "-2", remoteStorageConfig: "false"} {
		tc, _ := topicConfigNamed(name)
		if got := tc.override(config); got == nil || *got != want {
			t.Errorf("%s reads back as %v, want %s", name, got, want)
		}
	}
}

func TestStaleConfigTextYieldsToItsSetting(t *testing.T) {
	const stored = `{"retentionMs":2000,"kafka":{"retention.ms":"+1000"}}`
	var config topology.TopicConfig
	if err := json.Unmarshal([]byte(stored), &config); err != nil {
		t.Fatal(err)
	}
	tc, _ := topicConfigNamed("retention.ms")
	if got := tc.override(config); got == nil || *got != "2000" {
		t.Errorf("retention.ms reads back as %v, want 2000", got)
	}
}
