package kafka

import (
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ImportConfigs converts the topic configs of another cluster. unused says, by name, why a config is
// left out.
func ImportConfigs(configs map[string]string) (_ topology.TopicConfig, unused map[string]string) {
	var patch topology.TopicPatch
	unused = map[string]string{}
	for name, value := range configs {
		value = strings.TrimSpace(value)
		switch tc, known := topicConfigNamed(name); {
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
