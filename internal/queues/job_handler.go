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

// handleJob runs at the leader of the job's partition.
func (j *Jobs) handleJob(ctx context.Context, reader *jobReader, r jobRequest) (result jobResult, _ error) {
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
		if err := j.checkRetry(reader.topic, &reader.definition.Queue, stored.appended, *r.Retry); err != nil {
			return result, err
		}
	}

	if !r.Cancel {
		reader.findSuccessors(ctx)
	} else if err := reader.awaitSuccessors(ctx, r.Offset+1); err != nil {
		return result, err
	}
	if reader.definition.RunsLatest() && (r.CheckReplaced || r.Retry != nil) {
		limit := replacementPreviewTime
		if r.Retry != nil {
			limit = replacementCheckTime
		}
		result.ReplacedBy = reader.findReplacements(ctx, []ledger.Seen{stored.seen}, limit)[r.Offset]
		stored, err = reader.job(ctx, r.Offset) // the search has released the record
		if err != nil {
			return jobResult{}, err
		}
	}
	var outcome error
	describeJob := func(q *ledger.Queue) {
		result.Job = foundJob{Entry: q.Job(stored.seen).QueueEntry, Timestamp: stored.record.Timestamp}
	}
	err = reader.submit(ctx, func(q *ledger.Queue) {
		switch {
		case r.Cancel:
			outcome = q.Cancel(stored.seen, r.Force)
		case r.Seen != nil && reader.progressOf(q.Job(stored.seen).QueueEntry).IsBeyond(*r.Seen):
			outcome = core.ErrJobMovedOn
		case r.Retry != nil:
			outcome = checkRevival(reader.topic, r.Partition, q, stored.seen)
			if outcome == nil {
				outcome = retryUnlessReplaced(q, stored.seen, *r.Retry, result.ReplacedBy != 0)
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
	reader.complete(&result.Job.Entry)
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
		reader.cursor.leader.continueLater(reader.pt) // the scan frees what the request lacks
		return jobResult{}, outcome
	}
	return result, nil
}

// retryUnlessReplaced leaves a finished job that has a successor as it is, so that it keeps its outcome and
// is not counted again (Q17). A dead one is retried, and so replaced, because that closes its letter.
func retryUnlessReplaced(q *ledger.Queue, job ledger.Seen, delay time.Duration, hasSuccessor bool) error {
	state := q.Job(job).State
	switch {
	case !hasSuccessor, !state.IsFinished(), state == topology.StateDead:
		return q.Retry(job, delay)
	case state == topology.StateReplaced:
		return nil
	}
	return ledger.ErrFinished
}

func (r *jobReader) progressOf(job topology.QueueEntry) core.JobProgress {
	r.complete(&job)
	return core.ProgressOf(&job)
}

func unknownJob(format string, args ...any) jobResult {
	return jobResult{Rejected: rejectedUnknown, Detail: fmt.Sprintf(format, args...)}
}

// checkRetry rejects a delay during which retention would delete the job. Retention counts from the
// append time.
func (j *Jobs) checkRetry(t *topology.Topic, q *topology.Queue, appended time.Time, delay time.Duration) error {
	if delay <= 0 {
		return nil
	}
	waits := t.Config.WaitsFor(q)
	if err := j.cfg.CheckDelay(t, delay, waits); err != nil {
		return core.Invalid("delay or deliverAt: %w", err)
	}
	age := time.Since(appended)
	if !waits && j.cfg.CheckDelay(t, age+delay, false) != nil {
		return core.Invalid("delay or deliverAt: the job is %s old, so retention would delete it first; raise the retentionMs of topic %s, or set retainUnsettled",
			age.Round(time.Second), t.Name)
	}
	return nil
}
