package queues

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/ledger"
	"golang.org/x/sync/errgroup"
)

// Redeliver delivers a settled record to a queue again, outside key order.
func (s *Service) Redeliver(ctx context.Context, queue string, r topology.RedeliverRequest) error {
	q, err := s.FindQueue(ctx, core.Caller{}, queue)
	if err != nil {
		return err
	}
	t, err := s.cfg.Topics.Find(ctx, r.Topic)
	switch {
	case err != nil:
		return err
	case !slices.Contains(q.Topics, r.Topic):
		return fmt.Errorf("%w: queue %q does not read topic %q", topology.ErrConflict, queue, r.Topic)
	case r.Offset < 0:
		return fmt.Errorf("%w record: %s has no offset %d in partition %d", topology.ErrInvalid, r.Topic, r.Offset, r.Partition)
	}
	t, err = s.cfg.Topics.FindPartition(ctx, t, r.Partition)
	if err != nil {
		return err
	}
	lost, err := s.settleAll(ctx, call.Idempotent, settleRequest{Queue: queue, Redeliver: true}, []receipt{{t.Log(r.Partition), ledger.Ref{Offset: r.Offset}}})
	if err == nil && len(lost) > 0 {
		return errOutdated
	}
	return err
}

const (
	// verifyTime is how long a leader looks for the records of dead jobs before it defers the others.
	verifyTime = time.Second
	// retryCalls is how many partitions a Retrier calls at once for one batch.
	retryCalls = 16
)

// Retrier runs dead jobs again, in batches.
type Retrier struct {
	*call.Set
	peers    *peers
	retry    call.Call[retryRequest, []deadletter.Outcome]
	resolved call.Call[resolvedRequest, call.None]
}

// NewRetrier returns a Retrier for the queues of s.
func NewRetrier(s *Service) *Retrier {
	r := &Retrier{Set: call.NewSet(s.cfg.Self, s.cfg.Cluster), peers: s.peers}
	r.retry = call.New(r.Set, "queues/retry-dead", withReader(s.Leader, handleRetry))
	r.resolved = call.New(r.Set, "queues/resolved", withReader(s.Leader, handleResolved))
	return r
}

// retryRequest names dead jobs of one partition.
type retryRequest struct {
	queuePartition
	Jobs   []deadJob `json:"jobs"`
	DryRun bool      `json:"dryRun,omitempty"`
	// KnowsReplaced means that the caller understands deadletter.Replaced. Any other gets Finished instead.
	KnowsReplaced bool `json:"knowsReplaced,omitempty"`
}

type deadJob struct {
	Offset    topology.Offset `json:"offset"`
	Timestamp int64           `json:"timestamp"`
}

// Retry makes dead jobs of topic t ready again, outside key order, and returns the outcome for each.
// The outcomes are valid after an error too, which says why some are deferred. A deferred job may have
// been retried. A dry run predicts the outcomes.
func (r *Retrier) Retry(ctx context.Context, queue string, t *topology.Topic, jobs []topology.JobID, dryRun bool) ([]deadletter.Outcome, error) {
	byPartition := map[topology.Partition][]int{}
	for i, job := range jobs {
		byPartition[job.Partition] = append(byPartition[job.Partition], i)
	}
	outcomes := make([]deadletter.Outcome, len(jobs))
	var mu sync.Mutex
	var failure error
	var calls errgroup.Group
	calls.SetLimit(retryCalls)
	for p, indexes := range byPartition {
		req := retryRequest{queuePartition: newQueuePartition(ctx, queue, t, p), DryRun: dryRun, KnowsReplaced: true}
		for _, i := range indexes {
			req.Jobs = append(req.Jobs, deadJob{jobs[i].Offset, jobs[i].Timestamp})
		}
		calls.Go(func() error {
			results, err := r.retryPartition(ctx, t, req)
			mu.Lock()
			defer mu.Unlock()
			failure = worse(failure, err)
			for j, outcome := range results {
				outcomes[indexes[j]] = outcome
			}
			return nil
		})
	}
	_ = calls.Wait() // the errors are in failure
	return outcomes, failure
}

func (r *Retrier) retryPartition(ctx context.Context, t *topology.Topic, req retryRequest) ([]deadletter.Outcome, error) {
	current, err := r.peers.cfg.Topics.FindPartition(ctx, *t, req.Partition)
	if errors.Is(err, topology.ErrInvalid) { // the topic was restored from before the partition was added
		return slices.Repeat([]deadletter.Outcome{deadletter.Gone}, len(req.Jobs)), nil
	} else if err != nil {
		return nil, err
	}
	kind := call.Idempotent
	if req.DryRun {
		kind = call.Read
	}
	return atLeader(ctx, r.peers, r.retry, kind, &current, req.Partition, req)
}

// handleRetry returns an error if it would defer the first job and retry no other, so that a caller
// who repeats it either advances or learns why not.
func handleRetry(ctx context.Context, reader *jobReader, req retryRequest) ([]deadletter.Outcome, error) {
	seen := map[topology.Offset]ledger.Seen{}
	outcomes, err := verifyRecords(ctx, reader, req.Jobs, seen)
	if err == nil && reader.definition.RunsLatest() {
		err = reader.with(ctx, func(q *ledger.Queue) {
			for i, job := range req.Jobs {
				if checkRevival(reader.topic, req.Partition, q, seen[job.Offset]) != nil {
					outcomes[i] = deadletter.Gone // which leaves its letter open
				}
			}
		})
	}
	if err != nil {
		return nil, err
	}

	var records []ledger.Seen
	var indexes []int
	for i, outcome := range outcomes {
		if outcome == deadletter.Retried {
			records = append(records, seen[req.Jobs[i].Offset])
			indexes = append(indexes, i)
		}
	}
	if len(records) == 0 {
		return outcomes, nil
	}
	var results []error
	if req.DryRun {
		results, err = predictRetries(ctx, reader, records)
	} else {
		err = reader.submit(ctx, func(q *ledger.Queue) { results = q.RetryDead(records) })
	}
	if err != nil {
		return nil, err
	}
	if reader.definition.RunsLatest() {
		reportReplaced(ctx, reader, records, results)
	}
	var cause error
	for j, err := range results {
		switch i := indexes[j]; {
		case err == nil:
		case errors.Is(err, errHasSuccessor) && req.KnowsReplaced:
			outcomes[i] = deadletter.Replaced
		case errors.Is(err, ledger.ErrFinished):
			outcomes[i] = deadletter.Finished
		case errors.Is(err, topology.ErrGone):
			outcomes[i] = deadletter.Gone
		default:
			outcomes[i] = deadletter.Deferred
			cause = err
		}
	}
	closesLetter := func(o deadletter.Outcome) bool { return o != deadletter.Deferred && o != deadletter.Gone }
	if outcomes[0] == deadletter.Deferred && !slices.ContainsFunc(outcomes, closesLetter) {
		return nil, cause
	}
	return outcomes, nil
}

var errHasSuccessor = fmt.Errorf("%w: its key has a later job", ledger.ErrFinished)

// predictRetries returns what RetryDead would, and errHasSuccessor for the jobs that would then be replaced.
func predictRetries(ctx context.Context, reader *jobReader, records []ledger.Seen) ([]error, error) {
	replacements := reader.findReplacements(ctx, records, replacementPreviewTime)
	results := make([]error, len(records))
	err := reader.with(ctx, func(q *ledger.Queue) {
		for i, record := range records {
			state := q.Job(record).State
			if state == topology.StateAcked || state == topology.StateCanceled {
				results[i] = ledger.ErrFinished
			} else if replacements[record.Offset] != 0 {
				results[i] = errHasSuccessor
			}
		}
	})
	return results, err
}

// reportReplaced changes the result of each job that a successor has replaced to errHasSuccessor (Q17).
// In a long log the check goes on in the background, so a job that counts as retried can still be replaced.
func reportReplaced(ctx context.Context, reader *jobReader, records []ledger.Seen, results []error) {
	reader.findSuccessors(ctx)
	_ = reader.with(ctx, func(q *ledger.Queue) { // the retries are stored in any case
		for i, record := range records {
			if q.Job(record).State == topology.StateReplaced {
				results[i] = errHasSuccessor
			}
		}
	})
}

// verifyRecords reports each job as Retried if its record exists, and otherwise as Gone. The ledger would
// accept a job without a record, and then drop it. The first job is never deferred. It adds
// the records of the Retried jobs to seen.
func verifyRecords(ctx context.Context, reader *jobReader, jobs []deadJob, seen map[topology.Offset]ledger.Seen) ([]deadletter.Outcome, error) {
	outcomes := make([]deadletter.Outcome, len(jobs))
	deadline := time.Now().Add(verifyTime)
	for i, job := range jobs {
		stored, err := reader.job(ctx, job.Offset)
		switch {
		case err == nil && stored.record.Timestamp == job.Timestamp: // a restored topic may have reused the offset
			outcomes[i] = deadletter.Retried
			seen[job.Offset] = stored.seen
		case err == nil, errors.Is(err, errJobGone), errors.Is(err, errNoJob):
			outcomes[i] = deadletter.Gone
		case i == 0:
			return nil, err
		default:
			return outcomes, nil
		}
		if time.Now().After(deadline) {
			break
		}
	}
	return outcomes, nil
}

type resolvedRequest struct {
	queuePartition
	Letters int64 `json:"letters"`
}

// CountResolved tells the ledgers of topic t how many of their letters were closed, so that the lag
// monitor stops warning about them. It makes one attempt, since a repetition could count them twice.
func (r *Retrier) CountResolved(ctx context.Context, queue string, t *topology.Topic, letters map[topology.Partition]int64) {
	var calls errgroup.Group
	calls.SetLimit(retryCalls)
	for p, n := range letters {
		if int(p) >= t.Partitions {
			continue
		}
		calls.Go(func() error {
			_, err := onceAtLeader(ctx, r.peers, r.resolved, t, p, resolvedRequest{newQueuePartition(ctx, queue, t, p), n})
			return err
		})
	}
	_ = calls.Wait() // after a failure, the warning lasts until a job succeeds
}

func handleResolved(ctx context.Context, reader *jobReader, req resolvedRequest) (call.None, error) {
	return call.None{}, reader.with(ctx, func(q *ledger.Queue) { q.CountResolved(req.Letters) })
}
