package preview

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestKeptSettings(t *testing.T) {
	parse := func(fields string) (c topology.TopicConfig) {
		if err := json.Unmarshal([]byte("{"+fields+"}"), &c); err != nil {
			t.Fatal(err)
		}
		return c
	}
	defaults := parse(`"retentionMs":700,"cleanupPolicy":"delete","deleteRetentionMs":100,"minCompactionLagMs":0`)
	var unused core.PartitionInfo
	used := core.PartitionInfo{End: 1, HighWatermark: 1}
	for _, c := range []struct {
		own, declared string
		log           core.PartitionInfo
		want          string
		conflicts     bool
	}{
		{``, `"retentionMs":1,"cleanupPolicy":"compact"`, unused, "", false},
		{``, `"retentionMs":1`, used, "retentionMs", false},
		{``, `"retentionMs":1`, core.PartitionInfo{EndUnknown: true}, "retentionMs", false},
		{`"retentionMs":2`, `"retentionMs":1`, unused, "retentionMs", false},
		{`"retentionMs":-1`, ``, used, "retentionMs", false},
		{`"retentionMs":2`, `"retentionMs":-1,"retentionBytes":9`, used, "retentionBytes", false},
		{`"minCompactionLagMs":5`, `"deleteRetentionMs":0`, used, "deleteRetentionMs minCompactionLagMs", false},
		{`"retainUnsettled":true`, ``, used, "retainUnsettled", false},
		{``, `"retainUnsettled":false`, used, "retainUnsettled", false},
		{`"retainUnsettled":false`, `"segmentMs":1000,"localRetentionMs":1`, used, "", false},
		{`"cleanupPolicy":"none"`, ``, used, "cleanupPolicy", false},
		{`"cleanupPolicy":"compact"`, `"cleanupPolicy":"compact,delete"`, used, "cleanupPolicy", false},
		{`"cleanupPolicy":"compact"`, `"retentionMs":-1`, used, "", false},
		{`"cleanupPolicy":"compact,delete"`, `"cleanupPolicy":"compact"`, used, "", false},
		{`"retentionMs":-1`, `"retentionMs":-1,"cleanupPolicy":"compact"`, used, "cleanupPolicy", false},
		{``, `"cleanupPolicy":"compact"`, used, "cleanupPolicy", true},
		{`"cleanupPolicy":"compact"`, ``, used, "cleanupPolicy", true},
	} {
		topic := core.TopicInfo{Logs: []core.PartitionInfo{c.log}}
		topic.Config = parse(c.own)
		topic.EffectiveConfig = topic.Config.Over(defaults)
		names, err := KeptSettings(topic, parse(c.declared).Over(defaults))
		if strings.Join(names, " ") != c.want || errors.Is(err, topology.ErrConflict) != c.conflicts {
			t.Errorf("{%s} over {%s} keeps %q with the error %v, want %q", c.declared, c.own, names, err, c.want)
		}
	}
}
