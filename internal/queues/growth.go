package queues

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// growthCheckTime bounds CheckGrowth, which may have to read a whole backlog.
const growthCheckTime = 8 * time.Second

// longWaitRequest asks a partition's leader for a job that would hold up other partitions after a growth.
type longWaitRequest struct {
	queuePartition
	From topology.Offset `json:"from"` // the log below it has been searched
}

type longWaitResult struct {
	Job  *foundJob       `json:"job,omitempty"`
	Next topology.Offset `json:"next"`
	Done bool            `json:"done,omitempty"`
}

// CheckGrowth returns topology.ErrConflict if a queue with key order would stop for minutes or more after
// partitions were added to t (Q18). It returns topology.ErrUnavailable if it cannot tell.
func (j *Jobs) CheckGrowth(ctx context.Context, c core.Caller, t *topology.Topic) error {
	ctx, cancel := context.WithTimeout(core.WithCaller(ctx, c), growthCheckTime)
	defer cancel()
	err := j.checkQueuesOf(ctx, t)
	if wait, isFound := errors.AsType[*longWaitError](err); isFound {
		return fmt.Errorf("%w: adding partitions to topic %q would stop %s; cancel that job, run it now with 'broker jobs retry', "+
			"wait until it has finished, or set keepKeyOrder to false if keys may be reordered", topology.ErrConflict, t.Name, j.describeWait(c, wait))
	}
	if err != nil { // its text may name a queue that the caller must not see
		j.peers.cfg.Logger.Warn().Err(err).Str("topic", t.Name).Msg("cannot check the queues of a topic before adding partitions")
		return fmt.Errorf("%w: no partitions were added to topic %q, because it is unknown whether that would stop a queue with key order: "+
			"a leader has not responded or is not upgraded yet, or a backlog is too long to read; "+
			"try again, or set keepKeyOrder to false if keys may be reordered", topology.ErrUnavailable, t.Name)
	}
	return nil
}

// longWaitError ends the search in all partitions. CheckGrowth decides what the caller may see of it.
type longWaitError struct {
	queue string
	id    topology.JobID
	job   topology.QueueEntry
}

func (*longWaitError) Error() string { return "a job with a key has a long wait" }

// describeWait names the queue and the job, as far as the caller may see them.
func (j *Jobs) describeWait(c core.Caller, wait *longWaitError) string {
	cfg := &j.peers.cfg
	queue := cfg.queueFor(c, wait.queue)
	seesJob := cfg.seesQueue(c, wait.queue) && cfg.Permits(c, core.OpRead, core.ResourceTopic, wait.id.Topic)
	switch {
	case !seesJob:
		return queue + ", which keeps key order and would wait for a job that is delayed or keeps failing"
	case wait.job.Deliveries > 0:
		return fmt.Sprintf("%s, which keeps key order and would wait for job %s, which has failed and has a long backoff", queue, wait.id)
	}
	return fmt.Sprintf("%s, which keeps key order and would wait for job %s, which is due at %s", queue, wait.id, wait.job.Due.Format(time.RFC3339))
}

func (j *Jobs) checkQueuesOf(ctx context.Context, t *topology.Topic) error {
	all, err := j.peers.QueuesOf(ctx, t.Name)
	if err != nil {
		return err
	}
	for i := range all {
		if !all[i].KeepsKeyOrder() {
			continue
		}
		if err := j.checkQueue(ctx, t, all[i].Name); err != nil {
			return err
		}
	}
	return nil
}

// checkQueue searches the partitions whose counts do not rule out a long wait.
func (j *Jobs) checkQueue(ctx context.Context, t *topology.Topic, queue string) error {
	status, err := j.peers.describe(ctx, queue)
	if err != nil {
		return err
	}
	counts := partitionsOf(&status, t.Name)
	var requests []longWaitRequest
	for p := range topology.Partition(t.Partitions) {
		count, isCounted := counts[p]
		isExact := isCounted && !count.Estimated
		if !isExact || count.Delayed+count.Retrying > 0 {
			requests = append(requests, longWaitRequest{queuePartition: newQueuePartition(ctx, queue, t, p)})
		}
	}
	return forEach(ctx, requests, func(ctx context.Context, r longWaitRequest) error { return j.searchPartition(ctx, t, r) })
}

// searchPartition returns a *longWaitError if it finds such a job.
func (j *Jobs) searchPartition(ctx context.Context, t *topology.Topic, r longWaitRequest) error {
	for {
		result, err := atLeader(ctx, j.peers, j.longWait, call.Read, t, r.Partition, r)
		if err != nil {
			return err
		}
		if found := result.Job; found != nil {
			id := topology.NewJobID(t.Name, r.Partition, found.Entry.Offset, found.Timestamp)
			return &longWaitError{queue: r.Queue, id: id, job: found.Entry}
		}
		if result.Done {
			return nil
		}
		r.From = result.Next
	}
}

// handleLongWait continues the search for up to walkSlice.
func handleLongWait(ctx context.Context, reader *jobReader, r longWaitRequest) (longWaitResult, error) {
	reader.findSuccessors(ctx)
	start := reader.start()
	rest := ledger.Stretch{Definition: reader.definition, To: reader.end(ctx), Room: ledger.MaxPage}
	var job *topology.QueueEntry
	err := reader.with(ctx, func(q *ledger.Queue) { job, rest.From = q.FindLongWait(start) })
	if err != nil {
		return longWaitResult{}, err
	}

	rest.From = max(rest.From, r.From)
	for began := time.Now(); job == nil && !rest.IsEmpty() && time.Since(began) < walkSlice; {
		page, err := reader.read(ctx, rest)
		if err != nil {
			return longWaitResult{}, err
		}
		err = reader.with(ctx, func(q *ledger.Queue) { job = q.FindLongWaitIn(page) })
		if err != nil {
			return longWaitResult{}, err
		}
		rest.From = page.To
	}
	if job == nil {
		return longWaitResult{Next: rest.From, Done: rest.IsEmpty()}, nil
	}

	stored, err := reader.job(ctx, job.Offset) // its timestamp is part of the id
	if err != nil {
		return longWaitResult{}, err
	}
	return longWaitResult{Job: &foundJob{Entry: *job, Timestamp: stored.record.Timestamp}}, nil
}
