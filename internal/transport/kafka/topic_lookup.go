package kafka

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func (cfg *Config) findTopic(ctx context.Context, c *call, name string) (topology.Topic, error) {
	if err := topology.CheckTopicName(name, true); err != nil {
		return topology.Topic{}, withCode(kerr.InvalidTopicException, err)
	}
	if name == topology.GroupsTopic.Name {
		if t, visible := cfg.offsetsTopic(c); visible {
			return t, nil
		}
	}
	t, err := cfg.Core.Fetcher.FindTopic(ctx, c.caller, name)
	if err == nil && topology.IsInternalTopic(name) { // the catalog cannot be fetched
		return topology.Topic{}, withCode(kerr.InvalidTopicException, topology.CheckTopicName(name, false))
	}
	return t, err
}

// findExistingTopic is findTopic for requests in which Kafka reports an invalid name as unknown.
func (cfg *Config) findExistingTopic(ctx context.Context, c *call, name string) (topology.Topic, error) {
	if err := topology.CheckTopicName(name, true); err != nil {
		return topology.Topic{}, withCode(kerr.UnknownTopicOrPartition, err)
	}
	return cfg.findTopic(ctx, c, name)
}

// partitionFinder is a core.PartitionFinder with the permissions of one caller.
type partitionFinder struct {
	fetcher core.Fetcher
	caller  core.Caller
}

func (f partitionFinder) FindPartition(ctx context.Context, t topology.Topic, p topology.Partition) (topology.Topic, error) {
	return f.fetcher.FindPartition(ctx, f.caller, t, p)
}

// resolvePartition is lookup.Resolve for a topic that findTopic has returned to c.
func (cfg *Config) resolvePartition(ctx context.Context, c *call, lookup *core.PartitionLookup, t *topology.Topic, p int32) error {
	err := lookup.Resolve(ctx, partitionFinder{cfg.Core.Fetcher, c.caller}, t, topology.Partition(p))
	if errors.Is(err, topology.ErrUnknownTopic) {
		return kerr.UnknownTopicOrPartition
	}
	return err
}

// offsetsTopic describes the coordinators' log, which Kafka clients expect to find as an internal
// topic. Snapshots keep its latest state regardless of retention, so it is reported as compacted.
func (cfg *Config) offsetsTopic(c *call) (t topology.Topic, visible bool) {
	t = topology.GroupsTopic
	t.Config.CleanupPolicy = new(topology.CleanupCompact)
	return t, cfg.permits(c, core.OpDescribe, core.ResourceTopic, t.Name)
}

// listTopics returns the topics that the caller may describe. The offsets topic cannot be fetched, so
// it is listed only for libraries that keep internal topics out of pattern subscriptions. Others, such
// as KafkaJS and librdkafka, would subscribe to it.
func (cfg *Config) listTopics(ctx context.Context, c *call) ([]core.TopicInfo, error) {
	topics, err := cfg.knownTopics(ctx, c)
	if t, visible := cfg.offsetsTopic(c); visible && slices.Contains([]string{"apache-kafka-java", "kgo", "kafka-python"}, c.software) {
		topics = append(topics, core.TopicInfo{Topic: t})
	}
	return topics, err
}

// knownTopics accepts a list that may be incomplete. Clients expect stale metadata and refresh it, but
// without a response they could not reach the partitions that have a leader.
func (cfg *Config) knownTopics(ctx context.Context, c *call) ([]core.TopicInfo, error) {
	topics, err := cfg.Core.Metadata.ListTopics(ctx, c.caller)
	if topics != nil {
		err = nil
	}
	return topics, err
}
