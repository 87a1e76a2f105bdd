package kafka

import (
	"encoding/json"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var keepKeyOrderConfig = topicConfig{
	name:     topology.KeepKeyOrderConfig,
	values:   boolean,
	fallback: "true",
	doc:      "Whether each key keeps its order for HTTP consumers when partitions are added.",
	field:    settingField("keepKeyOrder"),
}

// keyOrderEntries describes the setting if the topic has it. Only a link sees it as an override, so that other
// tools do not copy it to a Kafka cluster. A link also gets the boundaries.
func keyOrderEntries(t *topology.Topic, isLink bool) []configEntry {
	if t.Config.KeepKeyOrder == nil {
		return nil
	}
	tc := &keepKeyOrderConfig
	setting := configEntry{Name: tc.name, Value: tc.field.get(t.Config), ConfigType: tc.values.kind, Source: kmsg.ConfigSourceDefaultConfig, IsDefault: true, Documentation: &tc.doc}
	if !isLink {
		return []configEntry{setting}
	}
	setting.Source = kmsg.ConfigSourceDynamicTopicConfig
	setting.IsDefault = false
	encoded, _ := json.Marshal(t.Boundaries()) // numbers and times always encode
	return []configEntry{setting, {Name: topology.BoundariesConfig, Value: new(string(encoded)), ReadOnly: true, Source: kmsg.ConfigSourceDefaultConfig}}
}
