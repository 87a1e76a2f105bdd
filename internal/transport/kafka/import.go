package kafka

import (
	"cmp"
	"maps"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ImportConfigs converts the configs that a topic of another cluster has, and those that it inherits.
// unused says, by name, why a config is left out.
func ImportConfigs(own, inherited map[string]string) (_ topology.TopicConfig, unused map[string]string) {
	configs := map[string]string{}
	maps.Copy(configs, inherited)
	maps.Copy(configs, own)
	// Before Kafka 4, one config was the default of both timestamp limits, and was itself unlimited.
	for _, name := range []string{topology.ConfigTimestampAfterMS, topology.ConfigTimestampBeforeMS} {
		if own[name] == "" && cmp.Or(inherited[name], maxLong) == maxLong {
			configs[name] = cmp.Or(configs[topology.ConfigTimestampDiffMS], maxLong)
		}
	}
	if _, isOwn := own[topology.ConfigTimestampDiffMS]; !isOwn {
		delete(configs, topology.ConfigTimestampDiffMS)
	}
	var patch topology.TopicPatch
	unused = map[string]string{}
	for name, value := range configs {
		_, isOwn := own[name]
		value = strings.TrimSpace(value)
		switch tc, known := topicConfigNamed(name); {
		case !isOwn && value == tc.fallback && (tc.field == nil || strings.HasPrefix(name, "segment.")):
			// Skein has the same default, or one that only changes its files.
		case !known:
			unused[name] = "unknown to Skein"
		case strings.HasPrefix(name, "remote.") || strings.HasPrefix(name, "local.retention.") || strings.HasPrefix(name, "flush."):
			unused[name] = "describes the source's storage, and is not copied"
		case strings.HasPrefix(tc.doc, "Has no effect"):
			unused[name] = "has no effect in Skein"
		case len(value) > maxConfigBytes || !tc.values.allows(value):
			unused[name] = "must be " + tc.values.allowed
		default:
			tc.put(&patch, &value)
		}
	}
	return patch.Apply(topology.TopicConfig{}), unused
}

// ImportACL converts an ACL of another cluster, with Kafka's meaning.
func ImportACL(b kmsg.CreateACLsRequestCreation) (core.ACL, error) {
	acl, err := aclOf(b)
	acl.ExcludeConfigs = true
	return acl, err
}
