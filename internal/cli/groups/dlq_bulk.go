package groups

import (
	"context"
	"errors"
	"net/http"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// bulkResult is the result of retrying all letters of a queue in the broker.
type bulkResult struct {
	skipped  map[core.LetterLocation]core.SkipReason
	finished int64
}

// retryInBroker retries all letters of a queue, which is far faster than redelivering each. It returns nil
// if it cannot be used: for a consumer group, a queue that is gone, or a caller who may read only some topics.
func (d *dlq) retryInBroker(ctx context.Context) (*bulkResult, error) {
	if group, _, err := d.client.Group(ctx, d.group); err != nil || group.Queue == nil {
		return nil, nil // a lasting error also fails the first redelivery
	}
	action := core.DeadLetterAction{DeadLetterQuery: core.DeadLetterQuery{Queue: d.group, Topic: d.topic}, All: true, Produce: d.produce, DryRun: true}
	plan, err := d.client.ResolveDeadLetters(ctx, action, nil)
	switch apiclient.StatusOf(err) {
	case http.StatusNotFound, http.StatusConflict, http.StatusForbidden:
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	action.DryRun = false
	action.After = plan.Start
	done, err := d.client.ResolveDeadLetters(ctx, action, nil)
	result := &bulkResult{skipped: map[core.LetterLocation]core.SkipReason{}, finished: done.Finished}
	for _, l := range done.SkippedLetters {
		result.skipped[l.Letter] = l.Reason
	}
	return result, err
}

var errUnverified = errors.New("no broker of this cluster wrote it; if you trust it, select it with --offset")

// resultOf returns the result for a letter that was open before the retry. A letter that the broker has
// skipped is redelivered by itself, which produces a copy or reports the cause.
func (b *bulkResult) resultOf(ctx context.Context, d *dlq, l *deadLetter) (string, error) {
	switch b.skipped[core.LetterLocation{Partition: topology.Partition(l.Partition), Offset: topology.Offset(l.Offset)}] {
	case "":
		return resultSent, nil
	case core.SkipUnverified:
		return "", errUnverified
	case core.SkipGone, core.SkipNoCopy:
		return d.replaceGone(ctx, l)
	}
	return d.redeliverOne(ctx, l)
}
