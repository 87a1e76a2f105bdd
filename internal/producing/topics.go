package producing

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Topics is the topic catalog.
type Topics interface {
	core.PartitionFinder
	// Lookup finds a live topic locally. It is on the hot path and must not block.
	Lookup(name string) (topology.Topic, bool)
	// Ensure finds a topic, or creates it if auto-creation is enabled. It may block. It returns
	// topology.ErrUnknownTopic, topology.ErrInvalid for the name, and append errors.
	Ensure(ctx context.Context, name string) (topology.Topic, error)
	// Find is like Ensure, but never creates the topic.
	Find(ctx context.Context, name string) (topology.Topic, error)
	// Current returns the topic as a quorum confirms it during the call, and updates what Lookup finds.
	Current(ctx context.Context, name string) (topology.Topic, error)
	// Renew resolves the name of a topic that another broker reports as deleted. It fails like
	// Ensure.
	Renew(ctx context.Context, t *topology.Topic) (topology.Topic, error)
	// DefaultPartitions returns the partition count of a topic that Ensure would create.
	DefaultPartitions() int
	// EffectiveConfig returns the topic's settings with the defaults applied.
	EffectiveConfig(t topology.Topic) topology.TopicConfig
	// EffectiveMaxRecordBytes returns the topic's limit on a record's key, value and headers
	// together.
	EffectiveMaxRecordBytes(t topology.Topic) int
	// MaxBatchBytes returns its limit on a Kafka client's batch, as sent.
	MaxBatchBytes(t topology.Topic) int
}

// ensureTimeout bounds how long a request waits for its topic to be created.
const ensureTimeout = 10 * time.Second

// lookupTopic validates the name and returns the topic. For an unknown name it returns a
// placeholder without an ID, which has the default limits.
func lookupTopic(topics Topics, name string) (topology.Topic, error) {
	if t, ok := topics.Lookup(name); ok && !topology.IsInternalTopic(name) {
		return t, nil
	}
	if err := topology.CheckTopicName(name, false); err != nil {
		return topology.Topic{}, err
	}
	return topology.Topic{Name: name}, nil
}

// checkTopicID rejects a request that expects another topic of the same name. This broker may be
// the one that is behind, so it asks its peers first. It never creates a topic.
func (p *Producer) checkTopicID(ctx context.Context, req *request) error {
	if req.in.TopicID == uuid.Nil || req.in.TopicID == req.topic.ID {
		return nil
	}
	err := p.cfg.Coalescer.requireTopic(ctx, &destination{log: topology.LogID{Topic: req.in.TopicID}, name: req.in.Topic})
	if err != nil && !errors.Is(err, topology.ErrUnknownTopic) {
		return err
	}
	t, ok := p.cfg.Topics.Lookup(req.in.Topic)
	switch {
	case !ok:
		return fmt.Errorf("topic %s: %w", req.in.Topic, topology.ErrUnknownTopic)
	case t.ID != req.in.TopicID:
		return fmt.Errorf("%w: %s has ID %s, not %s", core.ErrTopicChanged, t.Name, t.ID, req.in.TopicID)
	}
	req.topic = t
	return nil
}

// ensureTopic replaces a placeholder from lookupTopic with the fetched or created topic.
func ensureTopic(ctx context.Context, topics Topics, t *topology.Topic, mustExist bool) error {
	if t.ID != uuid.Nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, ensureTimeout)
	defer cancel()
	resolve := topics.Ensure
	if mustExist {
		resolve = topics.Find
	}
	made, err := resolve(ctx, t.Name)
	switch {
	case err == nil:
		*t = made
		return nil
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled), errors.Is(err, topology.ErrOutcomeUnknown):
		// The topic may have been created, but no record was written, so the cause is not wrapped.
		return fmt.Errorf("%w: topic %s could not be created in time: %s", topology.ErrUnavailable, t.Name, err.Error())
	default:
		return fmt.Errorf("topic %s: %w", t.Name, err)
	}
}

// checkRecreated handles err, a leader's report that t is deleted. This broker may have missed that
// the topic was recreated. In that case it returns a retryable error instead.
func checkRecreated(ctx context.Context, topics Topics, t *topology.Topic, err error) error {
	ctx, cancel := context.WithTimeout(ctx, ensureTimeout)
	defer cancel()
	if now, gone := topics.Renew(ctx, t); gone == nil && now.ID != t.ID {
		return fmt.Errorf("%w: topic %s was deleted and recreated; retry the request", topology.ErrUnavailable, t.Name)
	}
	return err
}

// errNoLeader wraps err with the text that published clients match on.
func errNoLeader(err error, token int64) error {
	//lint:ignore ST1005 clients match on the capital letter
	return fmt.Errorf("Leader for token %d could not be found%.0w", token, err)
}

// requireTopic fetches the topic from other brokers if it is unknown here.
func (c *Coalescer) requireTopic(ctx context.Context, at *destination) error {
	if c.cfg.Known(at.log.Topic) {
		return nil
	}
	return c.fetchTopics(ctx, []*destination{at})
}

// resolveTopics calls then once the topics of the batches are known: at once, or after fetching
// them from other brokers (T2, T3).
func (c *Coalescer) resolveTopics(batches []*batch, then func(error)) {
	var unknown []*destination
	for _, rb := range batches {
		at := rb.dest
		if c.cfg.Known(at.log.Topic) || len(unknown) > 0 && unknown[len(unknown)-1].log.Topic == at.log.Topic {
			continue
		}
		unknown = append(unknown, at)
	}
	switch {
	case len(unknown) == 0:
		then(nil)
	case !c.tasks.start(func(ctx context.Context) { then(c.fetchTopics(ctx, unknown)) }):
		then(topology.ErrBusy)
	}
}

// fetchTopics fetches topics from other brokers.
func (c *Coalescer) fetchTopics(ctx context.Context, topics []*destination) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.ProduceTimeout)
	defer cancel()
	asked := map[uuid.UUID]bool{}
	for _, at := range topics {
		if asked[at.log.Topic] {
			continue
		}
		asked[at.log.Topic] = true
		if err := c.cfg.Learn(ctx, at.log.Topic, at.name); err != nil {
			if errors.Is(err, topology.ErrUnknownTopic) {
				return topology.ErrUnknownTopic
			}
			return errLearning
		}
	}
	return nil
}
