package access

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

type kafkaGroups struct {
	g    *Guard
	next core.KafkaGroups
}

func (w kafkaGroups) FindCoordinator(ctx context.Context, c core.Caller, group string) (topology.Ordinal, error) {
	if err := w.g.Authorize(c, core.OpDescribe, core.ResourceGroup, group); err != nil {
		return 0, err
	}
	return w.next.FindCoordinator(ctx, c, group)
}

func (w kafkaGroups) Join(ctx context.Context, c core.Caller, r core.KafkaJoin) (core.KafkaJoined, error) {
	if err := w.g.authorizeConsume(c, r.Group); err != nil {
		return core.KafkaJoined{}, err
	}
	return w.next.Join(ctx, c, r)
}

func (w kafkaGroups) Sync(ctx context.Context, c core.Caller, r core.KafkaSync) (core.KafkaSynced, error) {
	if err := w.g.authorizeConsume(c, r.Group); err != nil {
		return core.KafkaSynced{}, err
	}
	return w.next.Sync(ctx, c, r)
}

func (w kafkaGroups) Heartbeat(ctx context.Context, c core.Caller, s core.KafkaSession) error {
	if err := w.g.authorizeConsume(c, s.Group); err != nil {
		return err
	}
	return w.next.Heartbeat(ctx, c, s)
}

func (w kafkaGroups) Leave(ctx context.Context, c core.Caller, group string, members []core.KafkaIdentity) ([]error, error) {
	if err := w.g.authorizeConsume(c, group); err != nil {
		return nil, err
	}
	return w.next.Leave(ctx, c, group, members)
}

func (w kafkaGroups) ConsumerHeartbeat(ctx context.Context, c core.Caller, r core.ConsumerHeartbeat) (core.ConsumerAssignment, error) {
	gr, err := w.g.require(c, core.OpRead, core.ResourceGroup, r.Group)
	if err != nil {
		return core.ConsumerAssignment{}, err
	}
	// The group keeps this function until the member's next heartbeat, so it follows changes of ACLs.
	r.MayDescribe = func(topic string) bool {
		if current, err := w.g.grantsOf(c); err == nil {
			return !current.hidesTopic(topic)
		}
		return !gr.hidesTopic(topic)
	}
	for _, topic := range r.Topics {
		if gr.hidesTopic(topic) {
			return core.ConsumerAssignment{}, fmt.Errorf("%w: %w", core.ErrHiddenTopic, w.g.deny(c, core.OpDescribe, core.ResourceTopic, topic))
		}
	}
	return w.next.ConsumerHeartbeat(ctx, c, r)
}

func (w kafkaGroups) CommitOffsets(ctx context.Context, c core.Caller, s core.KafkaSession, offsets []core.KafkaOffset) error {
	gr, err := w.g.require(c, core.OpRead, core.ResourceGroup, s.Group)
	if err != nil {
		return err
	}
	w.markDenied(c, gr, core.OpRead, offsets)
	return w.next.CommitOffsets(ctx, c, s, offsets)
}

func (w kafkaGroups) CommitTxnOffsets(ctx context.Context, c core.Caller, s core.KafkaSession, txn core.KafkaTxn, offsets []core.KafkaOffset) error {
	gr, err := w.g.require(c, core.OpRead, core.ResourceGroup, s.Group)
	if err != nil {
		return err
	}
	w.markDenied(c, gr, core.OpRead, offsets)
	return w.next.CommitTxnOffsets(ctx, c, s, txn, offsets)
}

func (w kafkaGroups) FetchOffsets(ctx context.Context, c core.Caller, q core.KafkaOffsetQuery, offsets []core.KafkaOffset) ([]core.KafkaOffset, error) {
	gr, err := w.g.require(c, core.OpDescribe, core.ResourceGroup, q.Group)
	if err != nil {
		return nil, err
	}
	w.markDenied(c, gr, core.OpDescribe, offsets)
	list, err := w.next.FetchOffsets(ctx, c, q, offsets)
	if offsets == nil {
		list = without(list, func(o core.KafkaOffset) bool { return gr.hidesTopic(o.Topic) })
	}
	return list, err
}

func (w kafkaGroups) DeleteOffsets(ctx context.Context, c core.Caller, group string, offsets []core.KafkaOffset) error {
	gr, err := w.g.require(c, core.OpDelete, core.ResourceGroup, group)
	if err != nil {
		return err
	}
	w.markDenied(c, gr, core.OpRead, offsets)
	err = w.next.DeleteOffsets(ctx, c, group, offsets)
	w.g.audit.changed(c, "delete-offsets", group, nil, err)
	return err
}

// markDenied fails the entries on whose topic the caller lacks op.
func (w kafkaGroups) markDenied(c core.Caller, gr grants, op core.Operation, offsets []core.KafkaOffset) {
	for i, o := range offsets {
		if !gr.on(core.ResourceTopic, o.Topic).has(op) {
			offsets[i].Err = w.g.deny(c, op, core.ResourceTopic, o.Topic)
		}
	}
}

func (w kafkaGroups) ListGroups(ctx context.Context, c core.Caller) ([]core.KafkaGroup, error) {
	gr, err := w.g.requireList(c, core.ResourceGroup)
	if err != nil {
		return nil, err
	}
	list, err := w.next.ListGroups(ctx, c)
	return without(list, func(g core.KafkaGroup) bool { return !gr.on(core.ResourceGroup, g.Name).has(core.OpDescribe) }), err
}

func (w kafkaGroups) Describe(ctx context.Context, c core.Caller, group string) (core.KafkaGroup, error) {
	if err := w.g.Authorize(c, core.OpDescribe, core.ResourceGroup, group); err != nil {
		return core.KafkaGroup{}, err
	}
	return w.next.Describe(ctx, c, group)
}

func (w kafkaGroups) Delete(ctx context.Context, c core.Caller, group string) error {
	return w.g.delete(c, "delete-group", core.ResourceGroup, group, func() error { return w.next.Delete(ctx, c, group) })
}

func (w kafkaGroups) GroupConfig(ctx context.Context, c core.Caller, group string) (core.KafkaGroupConfig, error) {
	if err := w.g.Authorize(c, core.OpDescribeConfigs, core.ResourceGroup, group); err != nil {
		return core.KafkaGroupConfig{}, err
	}
	return w.next.GroupConfig(ctx, c, group)
}

func (w kafkaGroups) AlterGroupConfig(ctx context.Context, c core.Caller, group string, patch core.KafkaGroupConfigPatch) error {
	if err := w.g.Authorize(c, core.OpAlterConfigs, core.ResourceGroup, group); err != nil {
		return err
	}
	err := w.next.AlterGroupConfig(ctx, c, group, patch)
	if !patch.ValidateOnly {
		w.g.audit.changed(c, "alter-group-config", group, patch, err)
	}
	return err
}
