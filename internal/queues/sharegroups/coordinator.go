// Package sharegroups coordinates the members of Kafka's share groups (KIP-932).
//
// The partitions' leaders lease the records, and an assignment only tells a member where to ask for them.
// Membership is therefore kept only in the coordinator's memory. A new coordinator learns of each member
// from its next heartbeat.
package sharegroups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Catalog is implemented by *queues.Coordinator.
type Catalog interface {
	// Coordinates returns nil if this broker is the coordinator of a name.
	Coordinates(ctx context.Context, name string) error
	// Coordinated returns the queues whose coordinator is this broker.
	Coordinated(ctx context.Context) ([]topology.Queue, error)
}

// Queues is implemented by *queues.Service.
type Queues interface {
	FindQueue(ctx context.Context, c core.Caller, name string) (topology.Queue, error)
	ChangeQueue(ctx context.Context, c core.Caller, r core.QueueChange) (_ topology.Queue, created bool, _ error)
	DeleteQueue(ctx context.Context, c core.Caller, name string) error
}

// Config configures a Coordinator. All fields are required.
type Config struct {
	Queues      Queues
	Catalog     Catalog
	LookUpTopic func(name string) (topology.Topic, bool)
	Partitions  core.PartitionFinder
	Leader      func(token.Token) (topology.Ordinal, error)
	Members     *fair.Pool // in bytes
	// ActiveWorkers returns the names of the workers that hold jobs or have recently asked for some.
	ActiveWorkers func(ctx context.Context, queue string) map[string]bool
}

// Coordinator implements core.ShareGroups. It is safe for concurrent use.
type Coordinator struct {
	cfg Config

	mu     sync.Mutex
	groups map[string]map[string]*member // by name and member id; no inner map is empty
}

// New returns a Coordinator. It needs no goroutine of its own.
func New(cfg Config) *Coordinator {
	return &Coordinator{cfg: cfg, groups: map[string]map[string]*member{}}
}

// HasMembers reports whether this broker knows a member of the group.
func (co *Coordinator) HasMembers(group string) bool { return len(co.Members(group)) > 0 }

// Members returns the members of the group that this broker knows, sorted by id.
func (co *Coordinator) Members(group string) (list []topology.GroupMember) {
	co.mu.Lock()
	defer co.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(co.groups[group])) {
		m := co.groups[group][id]
		list = append(list, topology.GroupMember{ID: id, Topics: slices.Clone(m.Topics), Registered: m.joined, LastSeen: m.seen})
	}
	return list
}

// find returns the definition of a group that this broker coordinates.
func (co *Coordinator) find(ctx context.Context, c core.Caller, group string) (topology.Queue, error) {
	if err := topology.CheckKafkaGroupID(group); err != nil {
		return topology.Queue{}, fmt.Errorf("%w: %w", core.ErrInvalidGroupID, err)
	}
	if err := co.cfg.Catalog.Coordinates(ctx, group); err != nil {
		return topology.Queue{}, err
	}
	q, err := co.cfg.Queues.FindQueue(ctx, c, group)
	if err == nil && q.ConfigOnly {
		err = fmt.Errorf("%w: no share group has this id", topology.ErrUnknownGroup)
	}
	return q, err
}

// lookUp finds a topic that a queue can consume.
func (co *Coordinator) lookUp(name string) (topology.Topic, bool) {
	t, ok := co.cfg.LookUpTopic(name)
	return t, ok && !topology.IsInternalTopic(name)
}

func summary(name string, hasMembers bool) core.KafkaGroup {
	g := core.KafkaGroup{Name: name, Type: core.ShareGroup, State: core.GroupEmpty, Generation: 1, ProtocolType: "share", Protocol: "simple"}
	if hasMembers {
		g.State = core.GroupStable
	}
	return g
}

// ListGroups implements core.ShareGroups.
func (co *Coordinator) ListGroups(ctx context.Context, _ core.Caller) (list []core.KafkaGroup, _ error) {
	queues, err := co.cfg.Catalog.Coordinated(ctx)
	for _, q := range queues {
		list = append(list, summary(q.Name, co.HasMembers(q.Name)))
	}
	return list, err
}

// Describe implements core.ShareGroups. The group's epoch is the highest of its members'.
func (co *Coordinator) Describe(ctx context.Context, c core.Caller, group string) (core.KafkaGroup, error) {
	if _, err := co.find(ctx, c, group); err != nil {
		return core.KafkaGroup{}, err
	}
	co.mu.Lock()
	defer co.mu.Unlock()
	g := summary(group, co.groups[group] != nil)
	for id, m := range co.groups[group] {
		g.Generation = max(g.Generation, m.Epoch)
		g.Members = append(g.Members, core.KafkaMember{
			KafkaIdentity: core.KafkaIdentity{MemberID: id}, ClientID: m.clientID, ClientHost: m.clientHost, Consumer: new(m.ConsumerMember),
		})
	}
	slices.SortFunc(g.Members, func(a, b core.KafkaMember) int { return cmp.Compare(a.MemberID, b.MemberID) })
	return g, nil
}

// Delete implements core.ShareGroups.
func (co *Coordinator) Delete(ctx context.Context, c core.Caller, group string) error {
	if _, err := co.find(ctx, c, group); err != nil {
		return err
	}
	return co.cfg.Queues.DeleteQueue(ctx, c, group)
}

var errHasMembers = fmt.Errorf("%w: the share group has members", core.ErrQueueInUse)

// AlterOffsets implements core.ShareGroups.
func (co *Coordinator) AlterOffsets(ctx context.Context, c core.Caller, group string, offsets []core.KafkaOffset) error {
	if _, err := co.find(ctx, c, group); err != nil && !errors.Is(err, topology.ErrUnknownGroup) {
		return err
	} else if co.HasMembers(group) {
		return errHasMembers
	}
	change := core.QueueChange{Name: group, Mode: core.QueueEnsure, Kafka: true}
	var lookup core.PartitionLookup
	for i := range offsets {
		o := &offsets[i]
		if o.Err != nil {
			continue
		}
		err := topology.ErrUnknownTopic
		if t, ok := co.lookUp(o.Topic); ok {
			err = lookup.Resolve(ctx, co.cfg.Partitions, &t, o.Partition)
		}
		switch {
		case errors.Is(err, topology.ErrUnknownTopic):
			o.Err = topology.ErrUnknownTopic
		case err != nil:
			return err
		case o.Offset < 0:
			o.Err = core.Invalid("start offset %d: must not be negative", o.Offset)
		default:
			change.Starts = append(change.Starts, core.PartitionOffset{Topic: o.Topic, Partition: o.Partition, Offset: o.Offset})
		}
	}
	if change.Starts == nil {
		return nil
	}
	_, _, err := co.cfg.Queues.ChangeQueue(ctx, c, change)
	return err
}

// DeleteOffsets implements core.ShareGroups.
func (co *Coordinator) DeleteOffsets(ctx context.Context, c core.Caller, group string, topics []core.KafkaOffset) error {
	q, err := co.find(ctx, c, group)
	if err != nil {
		return err
	} else if co.HasMembers(group) {
		return errHasMembers
	}
	change := core.QueueChange{Name: group}
	for i := range topics {
		if t := &topics[i]; t.Err == nil && slices.Contains(q.Topics, t.Topic) {
			change.RemoveTopics = append(change.RemoveTopics, t.Topic)
		} else if t.Err == nil {
			t.Err = fmt.Errorf("%w: the share group has no offsets for it", topology.ErrUnknownTopic)
		}
	}
	if change.RemoveTopics != nil {
		_, _, err = co.cfg.Queues.ChangeQueue(ctx, c, change)
	}
	return err
}
