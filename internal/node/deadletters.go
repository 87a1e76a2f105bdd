package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/access"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues"
	"github.com/skeinmq/skein/internal/queues/dlq"
)

func (n *services) makeDeadLetters(retrier *queues.Retrier) {
	n.deadLetters = dlq.New(dlq.Config{
		Self: n.members.Self(), Cluster: &n.cluster,
		Topics: n.catalogue, Queues: n.queues, Retrier: retrier, Reads: n.reads, Appender: n.producer,
		SQSQueues: n.queues.Leader, IndexBytes: n.cfg.QueueMemory / 2, Registerer: n.registry,
		Groups: &n.groups, NativeGroups: n.consumers.Admin,
	})
	n.handleCalls(retrier.Calls())
	n.handleCalls(n.deadLetters.Calls())
}

// unlimited is the retention of a dead-letter topic that has none of its own. A letter is the last copy of
// its job, and nobody has decided yet that it may go.
const unlimited int64 = -1

// keepDeadLetters gives that retention to the dead-letter topics that the broker has not created with it,
// until ctx ends. Each broker looks at the queues and groups that it leads.
func (n *services) keepDeadLetters(ctx context.Context) error {
	intervals := wait.Backoff{Min: time.Second, Max: time.Minute}
	for wait.Sleep(ctx, intervals.Next(0)) {
		pass, cancel := context.WithTimeout(ctx, call.Timeout)
		names := n.consumers.Admin.DeadLetterTopics()
		coordinated, _ := n.queues.Coordinator.Coordinated(pass) // the next pass gets the others
		for _, q := range coordinated {
			names = append(names, q.DeadLetterTopic)
		}
		for _, name := range names {
			n.keepDeadLetterTopic(pass, name)
		}
		cancel()
	}
	return nil
}

func (n *services) keepDeadLetterTopic(ctx context.Context, name string) {
	followsBroker := func(t topology.Topic) bool { return t.Config.RetentionMS == nil && !t.Import.Closed() }
	cached, exists := n.catalogue.Lookup(name)
	if !exists || !followsBroker(cached) {
		return
	}
	current, err := n.catalogue.Current(ctx, name) // an operator may just have set a retention
	if err != nil || !followsBroker(current) {
		return
	}
	var patch topology.TopicPatch
	setting, _ := topology.FindTopicSetting("retentionMs")
	setting.Set(&patch, unlimited)
	_, err = n.catalogue.Update(ctx, name, patch)
	if err != nil {
		n.log.Warn().Err(err).Str("topic", name).Msg("cannot stop a dead-letter topic from expiring; will retry")
		return
	}
	n.log.Info().Str("topic", name).Msg("dead-letter topic has no retention of its own, and now keeps its records")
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
	config := topology.TopicConfig{RetentionMS: new(unlimited)}
	_, _, err := d.n.catalogue.Create(ctx, topic, 0, config)
	if d.forQueues && errors.Is(err, topology.ErrConflict) {
		if d.n.catalogue.CreateBeyondLimits(ctx, topic, config) == nil {
			return nil
		}
	}
	return err
}
