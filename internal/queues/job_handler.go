package queues

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// jobHandler serves the calls of Jobs and Retrier at a partition's leader.
type jobHandler struct {
	leader     *Leader
	checkDelay func(t *topology.Topic, delay time.Duration, retentionWaits bool) error // only handleJob needs it
}

func (h *jobHandler) handleJob(ctx context.Context, r jobRequest) (result jobResult, _ error) {
	ctx = r.withCaller(ctx)
	reader, err := h.leader.openReader(ctx, &r.queuePartition)
	if err != nil {
		return result, err
	}
	defer reader.close()

	stored, err := reader.job(ctx, r.Offset)
	if errors.Is(err, errNoJob) {
		return unknownJob("offset %d of that partition holds no job of this queue", r.Offset), nil
	}
	if err != nil {
		return result, err
	}
	if r.Timestamp != nil && *r.Timestamp != stored.record.Timestamp {
		return unknownJob("the record at offset %d has another timestamp; the topic may have been created again", r.Offset), nil
	}
	if r.Retry != nil {
		if err := h.checkRetry(reader.topic, &reader.definition.Queue, stored.appended, *r.Retry); err != nil {
			return result, err
		}
	}

	if !r.Cancel { // a job that is canceled in time replaces nothing
		reader.findSuccessors(ctx)
	}
	var outcome error
	describeJob := func(q *ledger.Queue) {
		result.Job = foundJob{Entry: q.Job(stored.seen).QueueEntry, Timestamp: stored.record.Timestamp}
	}
	err = reader.submit(ctx, func(q *ledger.Queue) {
		switch {
		case r.Cancel:
			outcome = q.Cancel(stored.seen, r.Force)
		case r.Seen != nil && h.progressOf(reader, q.Job(stored.seen).QueueEntry).IsBeyond(*r.Seen):
			outcome = core.ErrJobMovedOn
		case r.Retry != nil:
			outcome = checkRevival(reader.topic, r.Partition, q, stored.seen)
			if outcome == nil {
				outcome = q.Retry(stored.seen, *r.Retry)
			}
		}
		describeJob(q)
	})
	if err != nil {
		return jobResult{}, err
	}
	if r.Retry != nil && reader.definition.RunsLatest() { // to show whether the job is still the latest
		reader.findSuccessors(ctx)
		_ = reader.with(ctx, describeJob) // the retry is stored in any case
	}
	h.leader.history.Complete(&reader.definition.Queue, reader.pt.log, &result.Job.Entry)
	isTooLarge := r.Listed && stored.record.Bytes() > maxListedRecordBytes
	if !r.Cancel && r.Retry == nil && !isTooLarge {
		result.Job.Record = copyRecord(stored.record)
	}
	switch {
	case errors.Is(outcome, ledger.ErrRunning):
		result.Rejected = rejectedRunning
	case errors.Is(outcome, ledger.ErrPinned):
		result.Rejected = rejectedPinned
	case errors.Is(outcome, ledger.ErrFinished):
		result.Rejected = rejectedFinished
	case errors.Is(outcome, core.ErrJobMovedOn):
		result.Rejected = rejectedMovedOn
	case outcome != nil:
		h.leader.continueLater(reader.pt) // the scan frees what the request lacks
		return jobResult{}, outcome
	}
	return result, nil
}

func (h *jobHandler) progressOf(reader *jobReader, job topology.QueueEntry) core.JobProgress {
	h.leader.history.Complete(&reader.definition.Queue, reader.pt.log, &job)
	return core.ProgressOf(&job)
}

func unknownJob(format string, args ...any) jobResult {
	return jobResult{Rejected: rejectedUnknown, Detail: fmt.Sprintf(format, args...)}
}

// checkRetry rejects a delay during which retention would delete the job. Retention counts from the
// append time.
func (h *jobHandler) checkRetry(t *topology.Topic, q *topology.Queue, appended time.Time, delay time.Duration) error {
	if delay <= 0 {
		return nil
	}
	waits := t.Config.WaitsFor(q)
	if err := h.checkDelay(t, delay, waits); err != nil {
		return core.Invalid("delay or deliverAt: %w", err)
	}
	age := time.Since(appended)
	if !waits && h.checkDelay(t, age+delay, false) != nil {
		return core.Invalid("delay or deliverAt: the job is %s old, so retention would delete it first; raise the retentionMs of topic %s, or set retainUnsettled",
			age.Round(time.Second), t.Name)
	}
	return nil
}
