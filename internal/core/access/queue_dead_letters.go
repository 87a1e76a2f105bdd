package access

import (
	"cmp"
	"context"
	"slices"

	"github.com/skeinmq/skein/internal/core"
)

// deadLetters wraps core.DeadLetters. It passes on the topics that it has checked, so that a concurrent
// change to the queue cannot add others.
type deadLetters struct {
	g      *Guard
	next   core.DeadLetters
	queues core.Queues
	groups core.GroupAdmin
}

// authorize requires op on the queue, and read on the topic of its letters. It sets q.Topic, which stays
// empty if there is no such topic, and returns the topics that the queue reads.
func (w deadLetters) authorize(ctx context.Context, c core.Caller, op core.Operation, q *core.DeadLetterQuery) (sources []string, _ error) {
	if err := w.g.Authorize(c, op, core.ResourceGroup, q.Queue); err != nil {
		return nil, err
	}
	if q.IsGroup {
		return nil, w.authorizeGroupTopic(ctx, c, q)
	}
	queue, err := w.queues.FindQueue(ctx, c, q.Queue)
	if err != nil {
		return nil, err
	}
	q.Topic = cmp.Or(q.Topic, queue.DeadLetterTopic)
	if q.Topic == "" {
		return nil, nil
	}
	return queue.Topics, w.g.authorizeRead(c, q.Topic)
}

// authorizeGroupTopic is the part of authorize for a query with IsGroup.
func (w deadLetters) authorizeGroupTopic(ctx context.Context, c core.Caller, q *core.DeadLetterQuery) error {
	if q.Topic == "" {
		settings, err := w.groups.GroupSettings(ctx, c, q.Queue)
		if err != nil || settings.DeadLetterTopic == "" {
			return err
		}
		q.Topic = settings.DeadLetterTopic
	}
	return w.g.authorizeRead(c, q.Topic)
}

func (w deadLetters) ListDeadLetters(ctx context.Context, c core.Caller, q core.DeadLetterQuery, limit int) (page core.DeadLetterPage, _ error) {
	if _, err := w.authorize(ctx, c, core.OpDescribe, &q); err != nil || q.Topic == "" {
		return page, err
	}
	charge, err := meterFetch(w.g, c, new(core.FetchLimits), pageBytes)
	if err != nil {
		return page, err
	}
	page, err = w.next.ListDeadLetters(ctx, c, q, limit)
	_, _ = charge(&page) // pageBytes never fails
	return page, err
}

func pageBytes(page *core.DeadLetterPage) (n int, _ error) {
	for i := range page.Letters {
		n += page.Letters[i].Record.Bytes()
	}
	return n, nil
}

func (w deadLetters) CountDeadLetters(ctx context.Context, c core.Caller, q core.DeadLetterQuery) (core.DeadLetterCounts, error) {
	if _, err := w.authorize(ctx, c, core.OpDescribe, &q); err != nil || q.Topic == "" {
		return core.DeadLetterCounts{}, err
	}
	return w.next.CountDeadLetters(ctx, c, q)
}

// ResolveDeadLetters needs what redelivering and marking each letter would need.
func (w deadLetters) ResolveDeadLetters(ctx context.Context, c core.Caller, a core.DeadLetterAction) (core.DeadLetterResult, error) {
	sources, err := w.authorize(ctx, c, core.OpRead, &a.DeadLetterQuery)
	if err != nil || a.Topic == "" {
		return core.DeadLetterResult{DryRun: a.DryRun}, err
	}
	if err := w.g.Authorize(c, core.OpWrite, core.ResourceTopic, a.Topic); err != nil {
		return core.DeadLetterResult{}, err
	}
	action := "discard-dead-letters"
	if !a.Discard {
		action = "retry-dead-letters"
		if err := w.authorizeRetry(c, &a, sources); err != nil {
			return core.DeadLetterResult{}, err
		}
	}
	res, err := w.next.ResolveDeadLetters(ctx, c, a)
	if !a.DryRun {
		w.g.audit.changed(c, action, a.Queue, map[string]any{
			"deadLetterTopic": a.Topic, "ids": len(a.IDs) + len(a.Letters), "error": truncate(a.Error), "location": truncate(a.Location), "all": a.All,
			"matched": res.Matched, "produced": res.Produced, "skipped": res.Skipped,
		}, err)
	}
	return res, err
}

// authorizeRetry checks the topics of the selected jobs, or else all of the queue's. It sets a.Sources and
// a.WithoutCopies, or for a group a.Permits.
func (w deadLetters) authorizeRetry(c core.Caller, a *core.DeadLetterAction, sources []string) error {
	if a.IsGroup {
		a.Permits = func(op core.Operation, topic string) bool {
			if op == core.OpWrite { // most retries need no copy, so this is no denial to audit
				return w.g.Permits(c, op, core.ResourceTopic, topic)
			}
			return w.g.Authorize(c, op, core.ResourceTopic, topic) == nil
		}
		return nil
	}
	a.Sources = append([]string{}, sources...)
	if len(a.IDs) > 0 {
		a.Sources = a.Sources[:0]
		for _, id := range a.IDs {
			a.Sources = append(a.Sources, id.Topic)
		}
	}
	if err := w.g.authorizeSources(c, a.Queue, a.Sources); err != nil {
		return err
	}
	if !a.Produce {
		isUnwritable := func(topic string) bool { return !w.g.Permits(c, core.OpWrite, core.ResourceTopic, topic) }
		a.WithoutCopies = slices.ContainsFunc(a.Sources, isUnwritable)
		return nil
	}
	for _, topic := range a.Sources {
		if err := w.g.Authorize(c, core.OpWrite, core.ResourceTopic, topic); err != nil {
			return err
		}
	}
	return nil
}
