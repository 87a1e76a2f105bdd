package queues

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues/catalog"
)

// plan returns the definition that r makes of old, which may be nil or Deleted. That is old itself if
// nothing changes, and otherwise has the given revision.
func (co *Coordinator) plan(ctx context.Context, old *catalog.Definition, revision int64, r *changeRequest) (result changeResult, err error) {
	exists := old != nil && !old.Deleted
	d := &catalog.Definition{Queue: topology.Queue{
		Name: r.Name, ID: uuid.New(), Creator: r.Principal, Kafka: r.Kafka, ConfigOnly: true, QueueSettings: topology.DefaultQueueSettings(r.Name, r.Kafka),
	}}
	switch {
	case r.Delete && old != nil && old.Deleted && !old.Synced: // a repeat
		return changeResult{Definition: old}, nil
	case exists && isReplacement(old, r):
		return changeResult{Definition: old}, nil
	case exists && r.Restore != nil && old.Push != "" && !old.Paused:
		return changeResult{InUse: "it is pushing"}, nil
	case exists:
		*d = *old
	case r.Mode == core.QueueUpdate:
		return result, unknownQueue(r.Name)
	case old != nil:
		d.Dropped = old.Dropped
	}
	if q := r.Restore; q != nil && !exists {
		d.QueueSettings, d.Creator, d.Kafka, d.KafkaConfigs = q.QueueSettings, q.Creator, q.Kafka, q.KafkaConfigs
		d.SQS = q.SQS
		d.NoOrderingIsChosen = !q.ConfigOnly && q.Ordering == topology.OrderingNone // a copy cannot tell
		d.Paused = d.Paused || d.Push != ""
	}
	if r.Delete || len(r.Starts) > 0 && !r.Force && exists {
		if result.InUse, err = co.inUse(ctx, old, r.Starts); err != nil || result.InUse != "" {
			return result, err
		}
	}
	if r.Delete {
		err := co.leaveTombstone(ctx, d)
		if err != nil {
			return result, err
		}
		d.Deleted, d.Topics, d.Subscriptions, d.Dropped = true, nil, nil, slices.Concat(d.Dropped, d.Subscriptions)
	} else if err := co.edit(ctx, d, revision, r); err != nil {
		return result, err
	}
	if topic := co.deniedTopic(old, d, r); topic != "" {
		return changeResult{Denied: topic}, nil
	}
	followRestoredTopic(d, r)
	succeedTombstone(d, old, revision, r)
	if exists && reflect.DeepEqual(d, old) {
		return changeResult{Definition: old}, nil
	}
	if exists {
		if co.hasMemberOfRemovedTopic(old, d) {
			return changeResult{InUse: "Kafka members subscribe to a topic that would be removed; stop them first"}, nil
		}
		result.Subscribed = len(d.Topics) > len(old.Topics)
	}
	if err := co.checkDeadLetterTopic(ctx, old, d, r); err != nil {
		return changeResult{}, err
	}
	if changesOrdering(old, d) {
		result.InUse, err = co.checkReordering(ctx, old)
		if err != nil || result.InUse != "" {
			return result, err
		}
	}
	if result.Created = !d.ConfigOnly && (!exists || old.ConfigOnly); result.Created {
		err = co.cfg.CheckName(ctx, r.Name)
	}
	if err == nil && !r.Delete && r.Restore == nil && d.Push != "" && co.cfg.CheckPush != nil && (!exists || d.Push != old.Push || !slices.Equal(d.Topics, old.Topics)) {
		err = co.cfg.CheckPush(&d.Queue)
	}
	d.Revision, d.Synced, result.Definition = revision, false, d
	return result, err
}

// inUse returns why a queue must not be deleted or, if there are starts, reset. "" means that it may.
func (co *Coordinator) inUse(ctx context.Context, d *catalog.Definition, starts []core.PartitionOffset) (string, error) {
	if len(co.cfg.Members(d.Name)) > 0 {
		return "it has Kafka members; stop them first", nil
	} else if len(starts) == 0 {
		return "", nil
	}
	found, err := co.inspectQueue(ctx, d, inspectRequest{})
	for _, p := range found.Partitions {
		if p.Leased > 0 && slices.ContainsFunc(starts, func(o core.PartitionOffset) bool { return o.Topic == p.Topic && o.Partition == p.Partition }) {
			return "it has leased records; stop its workers first, or use force", nil
		}
	}
	return "", err
}

// hasMemberOfRemovedTopic reports whether a Kafka member's next heartbeat would add a topic again that d
// removes from old.
func (co *Coordinator) hasMemberOfRemovedTopic(old, d *catalog.Definition) bool {
	for _, topic := range old.Topics {
		subscribes := func(m topology.GroupMember) bool { return slices.Contains(m.Topics, topic) }
		if !slices.Contains(d.Topics, topic) && slices.ContainsFunc(co.cfg.Members(d.Name), subscribes) {
			return true
		}
	}
	return false
}

// formerDeliveries is in stored definitions whose creation gave no maxDeliveries. Repeating such a
// creation is no conflict.
const formerDeliveries = 5

// edit applies r to d. It modifies nothing that d shares with the stored definition.
func (co *Coordinator) edit(ctx context.Context, d *catalog.Definition, revision int64, r *changeRequest) (err error) {
	before, defaults := d.QueueSettings, topology.DefaultQueueSettings(d.Name, d.Kafka)
	mustMatch := r.Mode == core.QueueCreate && !d.ConfigOnly
	if mustMatch && r.SQS != nil {
		return fmt.Errorf("%w: queue %q exists", topology.ErrConflict, d.Name)
	}
	if mustMatch {
		d.QueueSettings = defaults
		if before.MaxDeliveries == formerDeliveries {
			d.MaxDeliveries = formerDeliveries
		}
	}
	if d.QueueSettings, err = d.Patched(r.Settings, defaults); err != nil {
		return err
	}
	var given struct{ From, Ordering json.RawMessage }
	_ = json.Unmarshal(r.Settings, &given) // Patched has validated them
	if given.From != nil {
		// A declaration repeats its from, which was chosen for the queue's earlier topics.
		isRepeated := len(d.Topics) > 0 && d.From == before.From && d.From != topology.SeekEarliest
		d.FromIsGiven = string(given.From) != "null" && !isRepeated
	}
	if given.Ordering != nil {
		if err := chooseOrdering(d, before.Ordering, given.Ordering, r); err != nil {
			return err
		}
	}
	if err := editSQS(d, &before, r.SQS); err != nil {
		return err
	}
	if r.Move != nil {
		d.Moves, err = r.Move.applyTo(d.Moves)
		if err != nil {
			return err
		}
	}
	if r.PushOwner != nil || d.Push != before.Push {
		d.PushOwner = r.PushOwner
	}
	topics := d.Topics
	if r.Topics != nil {
		topics = *r.Topics
	}
	topics = slices.Concat(topics, r.AddTopics)
	for _, start := range r.Starts {
		topics = append(topics, start.Topic)
	}
	slices.Sort(topics)
	topics = slices.DeleteFunc(slices.Compact(topics), func(name string) bool { return slices.Contains(r.RemoveTopics, name) })
	takesSameJobs := d.Delays == before.Delays && slices.Equal(d.Filter, before.Filter)
	switch {
	case len(topics) > core.MaxQueueTopics:
		return fmt.Errorf("%w topics: got %d; the limit is %d", topology.ErrInvalid, len(topics), core.MaxQueueTopics)
	case mustMatch && (!reflect.DeepEqual(d.QueueSettings, before) || !slices.Equal(topics, d.Topics)):
		return fmt.Errorf("%w: queue %q exists with other topics or settings; update it instead", topology.ErrConflict, d.Name)
	case len(d.Topics) > 0 && !takesSameJobs:
		return fmt.Errorf("%w: delays and filter are fixed once a queue has a topic; create another queue with from=latest once this one is empty", topology.ErrConflict)
	}
	d.ConfigOnly = d.ConfigOnly && r.ConfigOnly && len(topics) == 0
	if err := editKafkaConfigs(d, r.KafkaConfigs); err != nil {
		return err
	}
	return co.editTopics(ctx, d, revision, topics, r)
}

func editKafkaConfigs(d *catalog.Definition, patch map[string]*string) error {
	configs, size := map[string]string{}, 0
	maps.Copy(configs, d.KafkaConfigs)
	for name, value := range patch {
		if delete(configs, name); value != nil {
			configs[name] = *value
		}
	}
	for name, value := range configs {
		size += len(name) + len(value)
	}
	if d.KafkaConfigs = nil; size > core.MaxQueueKafkaBytes {
		return fmt.Errorf("%w group configs: %d bytes long; the limit is %d", topology.ErrInvalid, size, core.MaxQueueKafkaBytes)
	} else if len(configs) > 0 {
		d.KafkaConfigs = configs
	}
	return nil
}

// editTopics gives d the sorted topics, and moves it to r.Starts.
func (co *Coordinator) editTopics(ctx context.Context, d *catalog.Definition, revision int64, topics []string, r *changeRequest) error {
	var subscriptions []catalog.Subscription
	for _, name := range topics {
		var sub catalog.Subscription
		if i, had := slices.BinarySearch(d.Topics, name); had {
			sub = d.Subscriptions[i]
			co.follow(&sub, revision)
		} else if err := co.subscribe(ctx, &sub, d, name, revision, r); err != nil {
			return err
		} else {
			d.Dropped = slices.DeleteFunc(slices.Clone(d.Dropped), func(old catalog.Subscription) bool { return old.ID == sub.ID })
		}
		moved := map[topology.Partition]catalog.Start{}
		for _, start := range r.Starts {
			if start.Topic != name {
				continue
			}
			if err := co.checkStart(ctx, &sub, start, revision); err != nil {
				return err
			}
			if len(moved) == 0 {
				maps.Copy(moved, sub.Starts)
			}
			to := catalog.Start{Offset: start.Offset, Reset: revision}
			if slices.Contains(r.Forward, start.Partition) {
				to.Reset = sub.StartOf(start.Partition).Reset
				to.Skip = revision
			}
			moved[start.Partition] = to
			sub.Starts = moved
		}
		subscriptions = append(subscriptions, sub)
	}
	for _, sub := range d.Subscriptions {
		if !slices.Contains(topics, sub.Topic) {
			d.Dropped = append(slices.Clip(d.Dropped), sub)
		}
	}
	d.Topics, d.Subscriptions = append([]string{}, topics...), subscriptions
	if len(topics) > 0 {
		d.FromIsGiven = false
	}
	return nil
}

// subscribe decides where d starts in a topic that it did not have.
func (co *Coordinator) subscribe(ctx context.Context, sub *catalog.Subscription, d *catalog.Definition, name string, revision int64, r *changeRequest) error {
	if err := topology.CheckTopicName(name, false); err != nil {
		return fmt.Errorf("topics: %w", err)
	}
	t, err := co.cfg.Topics.Find(ctx, name)
	if r.AllowMissing && errors.Is(err, topology.ErrUnknownTopic) {
		*sub = catalog.Subscription{Topic: name, Reset: revision} // follow completes it
		if r.choosesStart(d, name) {
			return nil
		}
		return co.checkOnlyReader(ctx, d, name)
	}
	if err != nil {
		return err
	}
	if err := co.checkSubscription(ctx, d, &t, r); err != nil {
		return err
	}
	*sub = catalog.Subscription{Topic: name, ID: t.ID, Created: t.Created, Partitions: t.Partitions, Reset: revision}
	seek, err := d.Start(time.Now())
	if seek.Topic = name; err != nil || seek.To == topology.SeekEarliest || isRestoring(&t) {
		return err
	}
	changes, err := co.cfg.PlanSeek(ctx, d.Name, seek, nil)
	sub.Starts = map[topology.Partition]catalog.Start{}
	for _, c := range changes {
		if c.To > 0 && !r.choosesStart(d, name) {
			return fmt.Errorf("%w from: queue %q must change it, because %q would skip records of topic %s; %s",
				topology.ErrInvalid, d.Name, d.From, name, startChoices(d))
		}
		sub.Starts[c.Partition] = catalog.Start{Offset: c.To, Reset: revision}
	}
	return err
}

// checkStart validates a start, and extends sub if it names a partition that was just added.
func (co *Coordinator) checkStart(ctx context.Context, sub *catalog.Subscription, start core.PartitionOffset, revision int64) error {
	if int(start.Partition) >= sub.Partitions {
		t, err := co.cfg.Topics.Find(ctx, sub.Topic)
		if err != nil {
			return err
		}
		if _, err := co.cfg.Topics.FindPartition(ctx, t, start.Partition); err != nil {
			return err
		}
		co.follow(sub, revision)
	}
	if start.Partition < 0 || int(start.Partition) >= sub.Partitions || start.Offset < 0 {
		return fmt.Errorf("%w start: %s has no offset %d in partition %d", topology.ErrInvalid, sub.Topic, start.Offset, start.Partition)
	}
	return nil
}

// follow updates sub if its topic has grown or was created again, and reports whether it has. The
// queue starts at the beginning of those partitions.
func (co *Coordinator) follow(sub *catalog.Subscription, revision int64) bool {
	switch t, ok := co.cfg.Topics.Lookup(sub.Topic); {
	case ok && t.ID == sub.ID && t.Partitions > sub.Partitions:
		sub.Partitions = t.Partitions
	case ok && t.ID != sub.ID && (co.cfg.TopicDeleted(sub.ID) || t.Created.After(sub.Created)): // or this broker's catalog is behind
		*sub = catalog.Subscription{Topic: t.Name, ID: t.ID, Created: t.Created, Partitions: t.Partitions, Reset: revision}
	default:
		return false
	}
	return true
}
