package kafka

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/twmb/franz-go/pkg/kerr"
)

// listTopics returns the topics that the caller may describe.
func (cfg *Config) listTopics(ctx context.Context, c *call) ([]core.TopicInfo, error) {
	topics, err := cfg.Core.Metadata.ListTopics(ctx, c.caller)
	if t, visible := cfg.offsetsTopic(c); visible {
		topics = append(topics, core.TopicInfo{Topic: t})
	}
	return topics, err
}

func (cfg *Config) findTopic(ctx context.Context, c *call, name string) (topology.Topic, error) {
	if err := topology.CheckTopicName(name, true); err != nil {
		return topology.Topic{}, withCode(kerr.InvalidTopicException, err)
	}
	if name == topology.GroupsTopic.Name {
		if t, visible := cfg.offsetsTopic(c); visible {
			return t, nil
		}
	}
	return cfg.Core.Fetcher.FindTopic(ctx, c.caller, name)
}

// offsetsTopic describes the coordinators' log, which Kafka clients expect to find as an internal
// topic. Snapshots keep its latest state regardless of retention, so it is reported as compacted.
func (cfg *Config) offsetsTopic(c *call) (t topology.Topic, visible bool) {
	t = topology.GroupsTopic
	t.Config.CleanupPolicy = new(topology.CleanupCompact)
	return t, cfg.Guard == nil || cfg.Guard.Authorizer.Permits(c.caller, core.OpDescribe, core.ResourceTopic, t.Name)
}
