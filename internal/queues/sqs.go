package queues

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues/catalog"
)

// SQSTopics is what SQS needs of the topic catalog besides Topics.
type SQSTopics interface {
	EffectiveConfig(topology.Topic) topology.TopicConfig
	DeleteByID(ctx context.Context, name string, id uuid.UUID) error
}

// SQSGroups names the consumer groups that read a topic. It fails unless it knows all of them.
type SQSGroups interface {
	GroupsOf(ctx context.Context, topic string) ([]string, error)
}

// SQS implements core.SQSQueues.
type SQS struct {
	peers  *peers
	cached *catalog.Cache
	topics SQSTopics
	groups SQSGroups
}

// NewSQS returns the SQS queues of a Service.
func NewSQS(s *Service, topics SQSTopics, groups SQSGroups) *SQS {
	return &SQS{s.peers, s.cached, topics, groups}
}

// FindSQSQueue implements core.SQSQueues.
func (v *SQS) FindSQSQueue(ctx context.Context, _ core.Caller, name string) (core.SQSQueue, error) {
	q, err := v.definition(ctx, name)
	if err != nil {
		return core.SQSQueue{}, err
	}
	if err := v.learnOwnedTopic(ctx, q); err != nil {
		return core.SQSQueue{}, err
	}
	return v.withTopic(ctx, q)
}

// learnOwnedTopic updates this broker's catalog, which may still have an earlier topic of the name. The
// queue would then seem not to own its topic.
func (v *SQS) learnOwnedTopic(ctx context.Context, q *topology.Queue) error {
	if q.SQS == nil || q.SQS.OwnedTopic == uuid.Nil {
		return nil
	}
	err := v.peers.cfg.Topics.Fetch(ctx, q.SQS.OwnedTopic, q.Name)
	if errors.Is(err, topology.ErrUnknownTopic) {
		return nil
	}
	return err
}

// CachedSQSQueue implements core.SQSQueues.
func (v *SQS) CachedSQSQueue(ctx context.Context, _ core.Caller, name string) (core.SQSQueue, error) {
	q, err := v.cached.Get(ctx, name, v.definition)
	if err != nil {
		return core.SQSQueue{}, err
	}
	return v.withTopic(ctx, q)
}

func (v *SQS) definition(ctx context.Context, name string) (*topology.Queue, error) {
	d, err := v.peers.definition(ctx, name)
	if err != nil {
		return nil, err
	}
	if !readsOwnTopic(&d.Queue) {
		return nil, unknownQueue(name)
	}
	return &d.Queue, nil
}

func readsOwnTopic(q *topology.Queue) bool { return slices.Contains(q.Topics, q.Name) }

func (v *SQS) withTopic(ctx context.Context, q *topology.Queue) (core.SQSQueue, error) {
	t, err := v.peers.cfg.Topics.Find(ctx, q.Name)
	if errors.Is(err, topology.ErrUnknownTopic) {
		return core.SQSQueue{Queue: q}, nil
	}
	if err != nil {
		return core.SQSQueue{}, err
	}
	return core.SQSQueue{Queue: q, Topic: &t, RetentionMS: core.RetentionOf(v.topics.EffectiveConfig(t))}, nil
}

// CountSQSQueue implements core.SQSQueues.
func (v *SQS) CountSQSQueue(ctx context.Context, _ core.Caller, name string) (counts topology.QueueCounts, _ error) {
	status, err := v.peers.describe(ctx, name)
	if err != nil {
		return counts, err
	}
	for i := range status.Partitions {
		if p := &status.Partitions[i]; p.Topic == name {
			counts.Add(&p.QueueCounts)
		}
	}
	return counts, nil
}

// ListSQSQueues implements core.SQSQueues.
func (v *SQS) ListSQSQueues(ctx context.Context, _ core.Caller, deadLetterTopic string) (list []topology.Queue, _ error) {
	all, err := v.peers.list(ctx, inspectRequest{DefinitionsOnly: true, DeadLetterTopic: deadLetterTopic})
	if err != nil {
		return nil, err
	}
	for i := range all {
		q := &all[i].Queue
		if !readsOwnTopic(q) {
			continue
		}
		found, err := v.withTopic(ctx, q)
		if err != nil {
			return nil, err
		}
		if found.Topic != nil {
			list = append(list, *q)
		}
	}
	return list, nil
}

// DeleteSQSQueue implements core.SQSQueues. The topic goes first, so that repeating an interrupted
// request completes it.
//
// Both steps name the topic's ID, so they spare a topic and a queue that were created meanwhile.
func (v *SQS) DeleteSQSQueue(ctx context.Context, c core.Caller, name string) error {
	q, err := v.FindSQSQueue(ctx, c, name)
	if err != nil {
		return err
	}
	if q.OwnsTopic() {
		if err := v.deleteTopic(ctx, name, q.Topic.ID); err != nil {
			return err
		}
	}
	deletion := changeRequest{QueueChange: core.QueueChange{Name: name}, Delete: true}
	if q.SQS != nil {
		deletion.IfOwns = q.SQS.OwnedTopic
	}
	_, err = v.peers.submitChange(ctx, deletion)
	return err
}

// deleteTopic deletes the topic of a queue, unless another queue or a group reads it. It fails if the queue's
// deletion would.
func (v *SQS) deleteTopic(ctx context.Context, name string, id uuid.UUID) error {
	all, err := v.peers.QueuesOf(ctx, name)
	if err != nil {
		return err
	}
	for i := range all {
		q := &all[i]
		if q.Name == name && len(q.Members) > 0 {
			return fmt.Errorf("%w: it has Kafka members; stop them first", core.ErrQueueInUse)
		}
		if q.Name != name {
			return nil
		}
	}
	isRead, err := v.hasGroup(ctx, name)
	if isRead || err != nil {
		return err
	}
	err = v.topics.DeleteByID(ctx, name, id)
	if errors.Is(err, topology.ErrUnknownTopic) {
		return nil
	}
	return err
}

// hasGroup reports whether a consumer group keeps a topic.
func (v *SQS) hasGroup(ctx context.Context, topic string) (bool, error) {
	groups, err := v.groups.GroupsOf(ctx, topic)
	if err != nil {
		return false, fmt.Errorf("%w: cannot tell whether a group reads topic %s: %v", topology.ErrUnavailable, topic, err)
	}
	return len(groups) > 0, nil
}
