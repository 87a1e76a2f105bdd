// Package groups presents native groups, Kafka groups and work queues as one namespace, so that the
// routes, commands and console pages of groups serve all three.
//
// Each kind is stored elsewhere, so a name is looked up in the order native, Kafka, queue. The first
// match wins, and an existing native group therefore never depends on the other coordinators.
package groups

import (
	"context"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// nameCheckTimeout limits how long an unavailable coordinator delays a native consumer.
const nameCheckTimeout = 500 * time.Millisecond

// Directory decides which kind of group has a name. It implements core.GroupAdmin, without access checks.
type Directory struct {
	Native Native
	Kafka  Kafka
	Queues Queues // nil hides the queues
	// ServesKafka is false without a Kafka listener. Kafka groups are then hidden.
	ServesKafka bool

	LookUpTopic func(name string) (topology.Topic, bool)
	// CheckConnected returns an error while this broker is cut off from the cluster.
	CheckConnected func() error
	// AwaitTopics returns an error while this broker may lack topics, as after a start.
	AwaitTopics func(context.Context) error
}

// Native is implemented by *groupadmin.Admin.
type Native interface {
	Groups(ctx context.Context) ([]topology.GroupSummary, error)
	GroupsOf(ctx context.Context, t topology.Topic) ([]string, error)
	Group(ctx context.Context, name string) (topology.GroupDetail, error)
	HasGroup(ctx context.Context, name string) bool
	ConfirmAbsent(ctx context.Context, group, topic string) error
	Seek(ctx context.Context, group string, r topology.SeekRequest) ([]topology.PositionChange, error)
	DeleteGroup(ctx context.Context, group string) error
	DeleteGroupTopic(ctx context.Context, group, topic string) error
	GroupSettings(ctx context.Context, group string) (topology.GroupSettings, error)
	PatchGroup(ctx context.Context, group string, patch []byte) (topology.GroupSettings, error)
	Redeliver(ctx context.Context, group string, r topology.RedeliverRequest) error
}

// Kafka is implemented by kafkagroups.Admin.
type Kafka interface {
	Groups(ctx context.Context, patience time.Duration) ([]topology.GroupSummary, error)
	GroupsOf(ctx context.Context, topic string, patience time.Duration) ([]string, error)
	Group(ctx context.Context, name string) (topology.GroupDetail, error)
	Exists(ctx context.Context, name string) (bool, error)
	Seek(ctx context.Context, group string, r topology.SeekRequest) ([]topology.PositionChange, error)
	DeleteGroup(ctx context.Context, group string) error
}

// Queues is implemented by *queues.Service.
type Queues interface {
	core.Queues
	Exists(ctx context.Context, name string) (bool, error)
	Seek(ctx context.Context, queue string, r topology.SeekRequest) ([]topology.PositionChange, error)
	Redeliver(ctx context.Context, queue string, r topology.RedeliverRequest) error
}

// WithoutQueues returns a Directory of the consumer groups alone.
func (d Directory) WithoutQueues() *Directory {
	d.Queues = nil
	return &d
}

func (d *Directory) hasQueues() bool { return d.Queues != nil }

// targetsQueue reports whether a request for name goes to a queue.
func (d *Directory) targetsQueue(ctx context.Context, name string) (bool, error) {
	if !d.hasQueues() {
		return false, nil
	}
	_, err := d.Group(ctx, name)
	return d.isQueue(ctx, name, err)
}

// isQueue reports whether name is a queue, given the error that Group returned for it.
func (d *Directory) isQueue(ctx context.Context, name string, lookup error) (bool, error) {
	if !core.IsGroupNotFound(lookup) || !d.hasQueues() {
		return false, nil
	}
	exists, err := d.Queues.Exists(ctx, name)
	if err != nil {
		return false, fmt.Errorf("cannot tell whether %.255q is a queue: %w", name, err)
	}
	return exists, nil
}

// targetsKafka reports whether a request for a name that is not a queue goes to a Kafka group.
func (d *Directory) targetsKafka(ctx context.Context, name string) (bool, error) {
	if err := topology.CheckKafkaGroupID(name); err != nil {
		return false, err
	}
	if !d.ServesKafka || d.Native.HasGroup(ctx, name) {
		return false, nil
	}
	return d.Kafka.Exists(ctx, name)
}

// isKnownKafka reports whether a Kafka group has the name. It is false while the coordinator is unavailable.
func (d *Directory) isKnownKafka(ctx context.Context, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, nameCheckTimeout)
	defer cancel()
	exists, _ := d.Kafka.Exists(ctx, name)
	return exists
}

// CheckNativeName returns topology.ErrConflict if a queue or a Kafka group has the name. It permits
// the name while their coordinators are unavailable, so that native consumers do not depend on them.
func (d *Directory) CheckNativeName(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, nameCheckTimeout)
	defer cancel()
	if isQueue, _ := d.Queues.Exists(ctx, name); isQueue {
		return errNameTaken(name, "queue", "queue")
	}
	if d.ServesKafka && d.isKnownKafka(ctx, name) {
		return errNameTaken(name, "Kafka consumer group", "group")
	}
	return nil
}

// CheckQueueName returns topology.ErrConflict if a consumer group has the name, even a hidden one.
func (d *Directory) CheckQueueName(ctx context.Context, name string) error {
	if d.Native.HasGroup(ctx, name) {
		return errNameTaken(name, "consumer group", "group")
	}
	if d.isKnownKafka(ctx, name) {
		return errNameTaken(name, "Kafka consumer group", "group")
	}
	return nil
}

// CheckKafkaName returns core.ErrInconsistentProtocol if a native group or a queue has the name.
func (d *Directory) CheckKafkaName(ctx context.Context, name string) error {
	if d.Native.HasGroup(ctx, name) {
		return fmt.Errorf("%w: %q is a group of the HTTP consumer API", core.ErrInconsistentProtocol, name)
	}
	isQueue, err := d.Queues.Exists(ctx, name)
	if isQueue {
		return fmt.Errorf("%w: %q is a queue or share group", core.ErrInconsistentProtocol, name)
	}
	return err
}

func errNameTaken(name, kind, noun string) error {
	return fmt.Errorf("%w: %q is a %s; use another name, or delete the %s first", topology.ErrConflict, name, kind, noun)
}
