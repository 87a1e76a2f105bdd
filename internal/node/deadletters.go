package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/access"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues"
	"github.com/skeinmq/skein/internal/queues/dlq"
)

func (n *services) makeDeadLetters(retrier *queues.Retrier) {
	n.deadLetters = dlq.New(dlq.Config{
		Self: n.members.Self(), Cluster: &n.cluster,
		Topics: n.catalogue, Queues: n.queues, Retrier: retrier, Reads: n.reads, Appender: n.producer,
		SQSQueues: n.queues.Leader, IndexBytes: n.cfg.QueueMemory / 2, Registerer: n.registry,
	})
	n.handleCalls(retrier.Calls())
	n.handleCalls(n.deadLetters.Calls())
}

// deadLetterWriter implements deadletter.Writer.
type deadLetterWriter struct {
	n         *services
	forQueues bool // their topics may exceed the limits, because retention can wait for their letters
}

// Write creates a missing topic regardless of topic-auto-create, which applies to producers.
func (d deadLetterWriter) Write(ctx context.Context, group, topic, key string, record recordbatch.Record) error {
	_, err := d.n.catalogue.Find(ctx, topic) // first, because writing could auto-create it unchecked
	if errors.Is(err, topology.ErrUnknownTopic) {
		err = d.create(ctx, group, topic)
	}
	if err != nil {
		return fmt.Errorf("find or create dead-letter topic %q: %w", topic, err)
	}
	return d.n.producer.Write(ctx, topic, key, record)
}

// create acts for the group's owner, so that the topic counts toward that principal's partition limit.
func (d deadLetterWriter) create(ctx context.Context, group, topic string) error {
	var owner core.Caller
	if d.n.cfg.Auth.Enabled() && topic != topology.DeadLetterCycleTopic {
		policy, err := d.n.accounts.Policy()
		if err != nil {
			return err
		}
		if owner.Principal, err = access.DeadLetterOwner(policy, group, topic); err != nil {
			return err
		}
	}
	ctx = core.WithCaller(ctx, owner)
	_, _, err := d.n.catalogue.Create(ctx, topic, 0, topology.TopicConfig{})
	if d.forQueues && errors.Is(err, topology.ErrConflict) {
		if d.n.catalogue.CreateBeyondLimits(ctx, topic) == nil {
			return nil
		}
	}
	return err
}
