package groups

import (
	"cmp"
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// SeekGroup implements core.GroupAdmin.
func (d *Directory) SeekGroup(ctx context.Context, _ core.Caller, name string, r topology.SeekRequest) ([]topology.PositionChange, error) {
	switch isQueue, err := d.targetsQueue(ctx, name); {
	case err != nil:
		return nil, err
	case isQueue:
		return d.Queues.Seek(ctx, name, r)
	}
	switch isKafka, err := d.targetsKafka(ctx, name); {
	case err != nil:
		return nil, err
	case isKafka:
		return d.Kafka.Seek(ctx, name, r)
	}
	return d.Native.Seek(ctx, name, r)
}

// DeleteGroup implements core.GroupAdmin.
func (d *Directory) DeleteGroup(ctx context.Context, c core.Caller, name string) error {
	if err := d.CheckConnected(); err != nil {
		return err
	}
	switch isQueue, err := d.targetsQueue(ctx, name); {
	case err != nil:
		return err
	case isQueue:
		return d.Queues.DeleteQueue(ctx, c, name)
	}
	switch isKafka, err := d.targetsKafka(ctx, name); {
	case err != nil:
		return err
	case isKafka:
		return d.Kafka.DeleteGroup(ctx, name)
	}
	return d.Native.DeleteGroup(ctx, name)
}

// DeleteGroupTopic implements core.GroupAdmin.
func (d *Directory) DeleteGroupTopic(ctx context.Context, _ core.Caller, name, topic string) error {
	if err := d.CheckConnected(); err != nil {
		return err
	}
	switch isQueue, err := d.targetsQueue(ctx, name); {
	case err != nil:
		return err
	case isQueue:
		return fmt.Errorf("%w: %q is a queue; change its topics instead", topology.ErrConflict, name)
	}
	if err := cmp.Or(topology.CheckKafkaGroupID(name), topology.CheckTopicName(topic, false)); err != nil {
		return err
	}
	switch isKafka, err := d.targetsKafka(ctx, name); {
	case err != nil:
		return err
	case isKafka:
		return fmt.Errorf("%w: %q is a Kafka consumer group; use kafka-consumer-groups.sh --delete-offsets", topology.ErrConflict, name)
	}
	return d.Native.DeleteGroupTopic(ctx, name, topic)
}

// GroupSettings implements core.GroupAdmin. For a queue it returns the retry settings.
func (d *Directory) GroupSettings(ctx context.Context, c core.Caller, name string) (none topology.GroupSettings, _ error) {
	switch isQueue, err := d.targetsQueue(ctx, name); {
	case err != nil:
		return none, err
	case isQueue:
		q, err := d.Queues.FindQueue(ctx, c, name)
		return q.Retries(), err
	}
	return d.Native.GroupSettings(ctx, name)
}

// UpdateGroup implements core.GroupAdmin. Of a queue it changes only the retry settings, since the
// caller was authorized for no others.
func (d *Directory) UpdateGroup(ctx context.Context, c core.Caller, name string, patch []byte) (none topology.GroupSettings, _ error) {
	switch isQueue, err := d.targetsQueue(ctx, name); {
	case err != nil:
		return none, err
	case isQueue:
		if err := new(topology.GroupSettingsChange).Patch(patch); err != nil {
			return none, err
		}
		q, _, err := d.Queues.ChangeQueue(ctx, c, core.QueueChange{Name: name, Settings: patch})
		return q.Retries(), err
	}
	if err := d.checkNativeOnly(ctx, name, "settings"); err != nil {
		return none, err
	}
	return d.Native.PatchGroup(ctx, name, patch)
}

// Redeliver implements core.GroupAdmin.
func (d *Directory) Redeliver(ctx context.Context, _ core.Caller, name string, r topology.RedeliverRequest) error {
	switch isQueue, err := d.targetsQueue(ctx, name); {
	case err != nil:
		return err
	case isQueue:
		return d.Queues.Redeliver(ctx, name, r)
	}
	if err := d.checkNativeOnly(ctx, name, "redelivery"); err != nil {
		return err
	}
	return d.Native.Redeliver(ctx, name, r)
}

// checkNativeOnly returns an error unless a native group may have the name. Kafka groups lack feature.
func (d *Directory) checkNativeOnly(ctx context.Context, name, feature string) error {
	if err := topology.CheckName("group", name); err != nil {
		return err
	}
	if d.ServesKafka && d.isKnownKafka(ctx, name) {
		return fmt.Errorf("%w: %q is a Kafka consumer group, which does not support %s", topology.ErrConflict, name, feature)
	}
	return nil
}
