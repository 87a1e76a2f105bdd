package kafka

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func (c *call) findTopic(ctx context.Context, name string) (topology.Topic, error) {
	if err := topology.CheckTopicName(name, true); err != nil {
		return topology.Topic{}, withCode(kerr.InvalidTopicException, err)
	}
	if name == topology.GroupsTopic.Name {
		if t, visible := c.offsetsTopic(); visible {
			return t, nil
		}
	}
	t, err := c.cfg.Core.Fetcher.FindTopic(ctx, c.caller, name)
	if err == nil && topology.IsInternalTopic(name) { // the catalog cannot be fetched
		return topology.Topic{}, withCode(kerr.InvalidTopicException, topology.CheckTopicName(name, false))
	}
	return t, err
}

// findExistingTopic is findTopic for requests in which Kafka reports an invalid name as unknown.
func (c *call) findExistingTopic(ctx context.Context, name string) (topology.Topic, error) {
	if err := topology.CheckTopicName(name, true); err != nil {
		return topology.Topic{}, withCode(kerr.UnknownTopicOrPartition, err)
	}
	return c.findTopic(ctx, name)
}

// FindPartition implements core.PartitionFinder with the caller's permissions.
func (c *call) FindPartition(ctx context.Context, t topology.Topic, p topology.Partition) (topology.Topic, error) {
	return c.cfg.Core.Fetcher.FindPartition(ctx, c.caller, t, p)
}

// resolvePartition is lookup.Resolve for a topic that findTopic has returned to c.
func (c *call) resolvePartition(ctx context.Context, lookup *core.PartitionLookup, t *topology.Topic, p int32) error {
	err := lookup.Resolve(ctx, c, t, topology.Partition(p))
	if errors.Is(err, topology.ErrUnknownTopic) {
		return kerr.UnknownTopicOrPartition
	}
	return err
}

// offsetsTopic describes the coordinators' log, which Kafka clients expect to find as an internal
// topic. Snapshots keep its latest state regardless of retention, so it is reported as compacted.
func (c *call) offsetsTopic() (t topology.Topic, visible bool) {
	t = topology.GroupsTopic
	t.Config.CleanupPolicy = new(topology.CleanupCompact)
	return t, c.permits(core.OpDescribe, core.ResourceTopic, t.Name)
}

// listTopics returns the topics that the caller may describe. The offsets topic cannot be fetched, so
// it is listed only for libraries that keep internal topics out of pattern subscriptions. Others, such
// as KafkaJS and librdkafka, would subscribe to it.
func (c *call) listTopics(ctx context.Context) ([]core.TopicInfo, error) {
	topics, err := c.knownTopics(ctx)
	if t, visible := c.offsetsTopic(); visible && slices.Contains([]string{"apache-kafka-java", "kgo", "kafka-python"}, c.software) {
		topics = append(topics, core.TopicInfo{Topic: t})
	}
	return topics, err
}

// knownTopics accepts a list that may be incomplete. Clients expect stale metadata and refresh it, but
// without a response they could not reach the partitions that have a leader.
func (c *call) knownTopics(ctx context.Context) ([]core.TopicInfo, error) {
	topics, err := c.cfg.Core.Metadata.ListTopics(ctx, c.caller)
	if topics != nil {
		err = nil
	}
	return topics, err
}
