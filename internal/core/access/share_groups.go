package access

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/core"
)

// shareGroups wraps core.ShareGroups with the permissions that Kafka requires.
type shareGroups struct {
	g      *Guard
	next   core.ShareGroups
	queues core.Queues
}

func (w shareGroups) Heartbeat(ctx context.Context, c core.Caller, r core.ShareHeartbeat) (core.ConsumerAssignment, error) {
	gr, err := w.g.require(c, core.OpRead, core.ResourceGroup, r.Group)
	if err != nil {
		return core.ConsumerAssignment{}, err
	}
	// A queue copies records to its dead-letter topic or webhook, so describe must not suffice to add a topic.
	r.MayRead = func(topic string) bool { return gr.on(core.ResourceTopic, topic).has(core.OpRead) }
	for _, topic := range r.Topics {
		if gr.hidesTopic(topic) {
			return core.ConsumerAssignment{}, fmt.Errorf("%w: %w", core.ErrHiddenTopic, w.g.deny(c, core.OpDescribe, core.ResourceTopic, topic))
		}
	}
	if err := w.g.authorizeAddedTopics(ctx, c, w.queues, r.Group, r.Topics); err != nil {
		return core.ConsumerAssignment{}, err
	}
	return w.next.Heartbeat(ctx, c, r)
}

func (w shareGroups) ListGroups(ctx context.Context, c core.Caller) ([]core.KafkaGroup, error) {
	gr, err := w.g.requireList(c, core.ResourceGroup)
	if err != nil {
		return nil, err
	}
	list, err := w.next.ListGroups(ctx, c)
	return without(list, func(g core.KafkaGroup) bool { return !gr.on(core.ResourceGroup, g.Name).has(core.OpDescribe) }), err
}

func (w shareGroups) Describe(ctx context.Context, c core.Caller, group string) (core.KafkaGroup, error) {
	if err := w.g.Authorize(c, core.OpDescribe, core.ResourceGroup, group); err != nil {
		return core.KafkaGroup{}, err
	}
	return w.next.Describe(ctx, c, group)
}

func (w shareGroups) Delete(ctx context.Context, c core.Caller, group string) error {
	return w.g.delete(c, "delete-queue", core.ResourceGroup, group, func() error { return w.next.Delete(ctx, c, group) })
}

func (w shareGroups) AlterOffsets(ctx context.Context, c core.Caller, group string, offsets []core.KafkaOffset) error {
	gr, err := w.g.require(c, core.OpRead, core.ResourceGroup, group)
	if err != nil {
		return err
	}
	kafkaGroups{g: w.g}.markDenied(c, gr, core.OpRead, offsets)
	err = w.next.AlterOffsets(ctx, c, group, offsets)
	w.g.audit.changed(c, "change-queue", group, nil, err)
	return err
}

func (w shareGroups) DeleteOffsets(ctx context.Context, c core.Caller, group string, topics []core.KafkaOffset) error {
	gr, err := w.g.require(c, core.OpDelete, core.ResourceGroup, group)
	if err != nil {
		return err
	}
	kafkaGroups{g: w.g}.markDenied(c, gr, core.OpRead, topics)
	err = w.next.DeleteOffsets(ctx, c, group, topics)
	w.g.audit.changed(c, "delete-offsets", group, nil, err)
	return err
}
