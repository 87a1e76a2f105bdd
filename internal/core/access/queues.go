package access

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// queues wraps core.Queues. A queue has the ACLs of the group with its name.
type queues struct {
	g      *Guard
	next   core.Queues
	topics core.Fetcher
}

// receiveLookupTimeout bounds how long a receive waits for its queue's definition.
const receiveLookupTimeout = time.Second

func (w queues) Receive(ctx context.Context, c core.Caller, r core.ReceiveRequest, respond core.Responder[core.ReceiveResult]) error {
	check := func() error { return w.g.authorizeConsume(c, r.Queue, r.Topics...) }
	return whilePermitted(ctx, check, func(ctx context.Context) error {
		if err := w.authorizeSubscribing(ctx, c, &r); err != nil {
			return err
		}
		respond, err := meterFetch(w.g, c, &r.FetchLimits, respond)
		if err != nil {
			return err
		}
		return w.next.Receive(ctx, c, r, respond)
	})
}

// authorizeSubscribing checks the topics that a receive would add. Delivery must not depend on the
// queue's coordinator, so a receive that cannot reach it goes on and adds nothing.
func (w queues) authorizeSubscribing(ctx context.Context, c core.Caller, r *core.ReceiveRequest) error {
	if r.MustExist || c.Origin.Groups.IsZero() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, receiveLookupTimeout)
	defer cancel()
	err := w.g.authorizeAddedTopics(ctx, c, w.next, r.Queue, r.Topics)
	if errors.Is(err, topology.ErrForbidden) {
		return err
	}
	r.MustExist = err != nil
	return nil
}

// Settle checks no topic. A receipt cannot be guessed, and only a reader of its topic has received it.
func (w queues) Settle(ctx context.Context, c core.Caller, r core.SettleRequest) ([]string, error) {
	if err := w.g.authorizeConsume(c, r.Queue); err != nil {
		return nil, err
	}
	// AnyDelivery ignores the part of a receipt that cannot be guessed.
	r.AnyDelivery = r.AnyDelivery && w.g.Permits(c, core.OpRead, core.ResourceTopic, r.Queue)
	return w.next.Settle(ctx, c, r)
}

// ChangeQueue needs alter for settings. Otherwise it needs what a group does: read to subscribe or seek,
// and delete to drop a topic's state.
func (w queues) ChangeQueue(ctx context.Context, c core.Caller, r core.QueueChange) (topology.Queue, bool, error) {
	op := core.OpRead
	switch {
	case r.SQS != nil:
		op = core.OpAlter
	case len(r.KafkaConfigs) > 0 && r.Topics == nil:
		op = core.OpAlterConfigs // alter includes it
	case len(r.Settings) > 0 || r.Topics != nil:
		op = core.OpAlter
	case len(r.RemoveTopics) > 0:
		op = core.OpDelete
	}
	gr, err := w.g.require(c, op, core.ResourceGroup, r.Name)
	if err == nil {
		err = w.authorizeTopics(ctx, c, &r)
	}
	if err != nil {
		return topology.Queue{}, false, err
	}
	q, created, err := w.next.ChangeQueue(ctx, c, r)
	if !r.ValidateOnly && (op != core.OpRead || len(r.Starts) > 0) {
		w.g.audit.changed(c, "change-queue", r.Name, r, err)
	}
	q.Topics = without(q.Topics, gr.hidesTopic)
	return q, created, err
}

// authorizeTopics requires read on the topics that a change names. One that replaces the queue's topics,
// sends their records elsewhere or resumes a push requires it on all of them. It sets r.PushOwner.
func (w queues) authorizeTopics(ctx context.Context, c core.Caller, r *core.QueueChange) error {
	wanted := slices.Clone(r.AddTopics)
	if r.Topics != nil {
		wanted = append(wanted, *r.Topics...)
	}
	for _, start := range r.Starts {
		wanted = append(wanted, start.Topic)
	}
	if err := w.g.authorizeRead(c, slices.Concat(wanted, r.RemoveTopics)...); err != nil {
		return err
	}
	if err := w.g.authorizeAddedTopics(ctx, c, w.next, r.Name, wanted); err != nil {
		return err
	}
	var targets map[string]any               // a struct would also match other spellings, and the last would win
	_ = json.Unmarshal(r.Settings, &targets) // the service rejects malformed settings
	letters, _ := targets["deadLetterTopic"].(string)
	push, _ := targets["push"].(string)
	if letters != "" {
		if err := w.g.authorizeDeadLetters(ctx, c, w.topics, r.Name, letters); err != nil {
			return err
		}
	}
	if push != "" {
		r.PushOwner = w.g.pushOwner(c)
	}
	redirects := letters != "" || push != "" || r.Topics != nil
	paused, setsPaused := targets["paused"]
	resumes := setsPaused && paused != true // null resumes too
	if !redirects && !resumes {
		return nil
	}
	q, err := w.next.FindQueue(ctx, c, r.Name)
	if err != nil && !errors.Is(err, topology.ErrUnknownGroup) {
		return err
	}
	if !redirects && q.Push == "" {
		return nil // each worker needs read itself
	}
	if err := w.g.authorizeSources(c, r.Name, q.Topics); err != nil {
		return err
	}
	sources := slices.Concat(wanted, q.Topics)
	if err := w.g.requireOwnDeadLetters(c, r.Name, letters, sources); err != nil || push == "" {
		return err
	}
	return w.g.authorizePushOwner(c, r.Name, sources)
}

func (w queues) DeleteQueue(ctx context.Context, c core.Caller, name string) error {
	return w.g.delete(c, "delete-queue", core.ResourceGroup, name, func() error { return w.next.DeleteQueue(ctx, c, name) })
}

func (w queues) FindQueue(ctx context.Context, c core.Caller, name string) (topology.Queue, error) {
	gr, err := w.g.require(c, core.OpDescribeConfigs, core.ResourceGroup, name)
	if err != nil {
		return topology.Queue{}, err
	}
	q, err := w.next.FindQueue(ctx, c, name)
	q.Topics = without(q.Topics, gr.hidesTopic)
	return q, err
}

func (w queues) DescribeQueue(ctx context.Context, c core.Caller, name string) (topology.QueueStatus, error) {
	gr, err := w.g.require(c, core.OpDescribe, core.ResourceGroup, name)
	if err != nil {
		return topology.QueueStatus{}, err
	}
	s, err := w.next.DescribeQueue(ctx, c, name)
	if slices.ContainsFunc(s.Topics, gr.hidesTopic) {
		s.Topics, s.QueueCounts = without(s.Topics, gr.hidesTopic), topology.QueueCounts{}
		s.Incomplete = true
		s.Partitions = without(s.Partitions, func(p topology.QueuePartition) bool { return gr.hidesTopic(p.Topic) })
		for i := range s.Partitions {
			s.Add(&s.Partitions[i].QueueCounts)
		}
	}
	return s, err
}

func (w queues) ListQueues(ctx context.Context, c core.Caller, topic string) ([]topology.QueueStatus, error) {
	gr, err := w.g.requireList(c, core.ResourceGroup)
	if err != nil {
		return nil, err
	}
	if topic != "" && gr.hidesTopic(topic) {
		return nil, nil
	}
	list, err := w.next.ListQueues(ctx, c, topic)
	list = without(list, func(s topology.QueueStatus) bool { return !gr.on(core.ResourceGroup, s.Name).has(core.OpDescribe) })
	for i := range list {
		s := &list[i]
		if !slices.ContainsFunc(s.Topics, gr.hidesTopic) {
			continue
		}
		s.Topics, s.QueueCounts = without(s.Topics, gr.hidesTopic), topology.QueueCounts{}
		s.Incomplete = true
		if len(s.Topics) > 0 && topic == "" {
			visible, _ := w.DescribeQueue(ctx, c, s.Name) // after an error, the counts omit these topics too
			s.QueueCounts = visible.QueueCounts
		}
	}
	return list, err
}

// QueueEntries shows why a job has failed only to a reader of its topic, because errors often quote the record.
func (w queues) QueueEntries(ctx context.Context, c core.Caller, name string, state topology.QueueState, limit int) ([]topology.QueueEntry, error) {
	gr, err := w.g.require(c, core.OpDescribe, core.ResourceGroup, name)
	if err != nil {
		return nil, err
	}
	q, err := w.next.FindQueue(ctx, c, name)
	if err != nil {
		return nil, err
	}
	if _, err := w.g.visibleTopics(c, gr, name, q.Topics); err != nil {
		return nil, err
	}
	list, err := w.next.QueueEntries(ctx, c, name, state, limit)
	for i := range list {
		if !gr.on(core.ResourceTopic, list[i].Topic).has(core.OpRead) {
			list[i].Reason = ""
			list[i].Failure = nil
		}
	}
	return without(list, func(e topology.QueueEntry) bool { return gr.hidesTopic(e.Topic) }), err
}

// visibleTopics returns the topics of a queue that the caller may describe. It fails if all are hidden,
// because an empty result would claim that the queue is idle.
func (g *Guard) visibleTopics(c core.Caller, gr grants, queue string, topics []string) ([]string, error) {
	visible := without(topics, gr.hidesTopic)
	if len(visible) == 0 && len(topics) > 0 {
		return nil, g.deny(c, core.OpDescribe, "a topic of group", queue)
	}
	return visible, nil
}
