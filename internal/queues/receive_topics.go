package queues

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/dispatch"
)

// checkTopics validates the topics of a receive.
func (s *Service) checkTopics(topics []string) error {
	if len(topics) == 0 || len(topics) > core.MaxReceiveTopics {
		return fmt.Errorf("%w topic: got %d; a receive takes 1 to %d", topology.ErrInvalid, len(topics), core.MaxReceiveTopics)
	}
	for i, name := range topics {
		if err := topology.CheckTopicName(name, false); err != nil {
			return err
		}
		if slices.Contains(topics[:i], name) {
			return fmt.Errorf("%w topic %q: given twice, so its priority is unclear", topology.ErrInvalid, name)
		}
	}
	return nil
}

// resolve implements dispatch.Request.Resolve.
func (rc *receiver) resolve(ctx context.Context) []dispatch.Topic {
	topics := make([]dispatch.Topic, len(rc.Topics))
	for i, name := range rc.Topics {
		t, err := rc.findTopic(ctx, name)
		if err != nil {
			topics[i] = dispatch.Topic{Key: dispatch.Key{Topic: name}, Err: err}
			continue
		}
		routes := rc.s.Leader.routesOf(&t)
		topics[i] = dispatch.Topic{
			Key: dispatchKey(rc.Queue, &t), Leaders: routes.leaders, Led: routes.counts, Leaderless: routes.leaderless,
		}
	}
	return topics
}

// topicsAbove returns the IDs of the topics that the receive prefers to the named one.
func (rc *receiver) topicsAbove(topic string) (ids []uuid.UUID) {
	for _, name := range rc.Topics {
		if name == topic {
			break
		}
		if t, ok := rc.s.cfg.Topics.Lookup(name); ok {
			ids = append(ids, t.ID)
		}
	}
	return ids
}

// findTopic does not let the search for a missing topic hold up the other topics.
func (rc *receiver) findTopic(ctx context.Context, name string) (topology.Topic, error) {
	topics := rc.s.cfg.Topics
	if len(rc.Topics) == 1 {
		return topics.Find(ctx, name)
	}
	if t, ok := topics.Lookup(name); ok {
		return t, nil
	}
	ctx, cancel := context.WithTimeout(ctx, dispatch.Patience)
	defer cancel()
	t, err := topics.Find(ctx, name)
	if err != nil && !errors.Is(err, topology.ErrUnknownTopic) {
		err = fmt.Errorf("%w: cannot tell whether topic %q exists: %v", topology.ErrUnavailable, name, err)
	}
	return t, err
}

// subscribeAll adds all topics of a receive to its queue, including those that do not exist yet. A worker
// may never ask for a lower topic while a higher one has jobs, and its later receives create nothing.
//
// It reports whether that is done. If the coordinator is slow, the change continues in the background,
// because delivery must not depend on it (Q8).
func (rc *receiver) subscribeAll(ctx context.Context) (bool, error) {
	s := rc.s
	exists := func(t dispatch.Topic) bool { return t.Err == nil }
	if !slices.ContainsFunc(rc.resolve(ctx), exists) {
		return false, nil // the search reports it
	}
	r := s.withCaller(rc.caller, changeRequest{
		QueueChange: core.QueueChange{Name: rc.Queue, Mode: core.QueueEnsure, AddTopics: rc.Topics},
		Pull:        true, AllowMissing: true,
	})
	done := make(chan error, 1)
	s.tasks.start(func(ctx context.Context) {
		_, err, _ := s.subscribing.Do(fmt.Sprintf("%q %q %q", r.Name, r.AddTopics, r.ReadOnly), func() (any, error) {
			result, err := s.submitFor(ctx, rc.caller, r)
			rc.noteCreation(result.creation())
			return nil, err
		})
		done <- err
	})
	select {
	case err := <-done:
		if call.Retryable(err) {
			return false, nil
		}
		return err == nil, err
	case <-time.After(dispatch.Patience):
		return false, nil
	}
}

// creation says what a change for a receive has created.
func (r *changeResult) creation() core.QueueCreation {
	switch {
	case r.Created:
		return core.CreatedQueue
	case r.Subscribed:
		return core.CreatedSubscription
	}
	return ""
}
