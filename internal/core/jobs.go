package core

import (
	"context"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Jobs finds and changes single jobs of work queues (Q12), from any broker. A queue that does not
// exist yields topology.ErrUnknownGroup, a job whose record was deleted topology.ErrGone, and any other
// id that names no job ErrUnknownJob.
type Jobs interface {
	// Job returns a job with its record. The state is on a quorum.
	Job(ctx context.Context, c Caller, r JobRequest) (topology.Job, error)
	// ListJobs returns a page of jobs, by topic, partition and offset. Recent jobs are ordered by time.
	ListJobs(ctx context.Context, c Caller, r JobListRequest) (topology.JobPage, error)
	// CancelJob finishes a job without running it. It is safe to repeat. With ErrJobRunning and
	// ErrJobFinished it returns the job too.
	CancelJob(ctx context.Context, c Caller, queue string, id topology.JobID, force bool) (topology.Job, error)
	// RetryJob makes a job due after a delay, whether it is waiting or finished. Repeating it after an
	// unknown outcome can run the job twice, unless o.Seen is set. With ErrJobRunning and ErrJobMovedOn it
	// returns the job too. So it does with ErrJobFinished, if the job has a successor (Q17).
	RetryJob(ctx context.Context, c Caller, queue string, id topology.JobID, o RetryOptions) (topology.Job, error)
	// Purge cancels the jobs that exist when it starts. After an error it may have canceled some.
	Purge(ctx context.Context, c Caller, r PurgeRequest) (topology.Purge, error)
	// Workers returns those that have jobs or have recently asked for some, by name.
	Workers(ctx context.Context, c Caller, queue string) ([]topology.Worker, error)
	// Retention reports which queues and jobs keep the records of a topic.
	Retention(ctx context.Context, c Caller, topic string) (TopicRetention, error)
	// Activity returns the last hour of some topics of a queue, or of all for nil.
	Activity(ctx context.Context, c Caller, queue string, topics []string) (topology.QueueActivity, error)
}

// MaxListedJobs is the largest JobListRequest.Limit.
const MaxListedJobs = 1000

// Errors of Jobs.
var (
	ErrUnknownJob  = fmt.Errorf("%w: no such job", topology.ErrNotFound)
	ErrJobRunning  = fmt.Errorf("%w: the job is running", topology.ErrConflict)
	ErrJobFinished = fmt.Errorf("%w: the job has finished", topology.ErrConflict)
	ErrJobMovedOn  = fmt.Errorf("%w: the job has changed since it was read", topology.ErrConflict)
)

// RetryOptions are those of RetryJob.
type RetryOptions struct {
	Delay time.Duration
	// Seen, if set, makes the retry fail with ErrJobMovedOn if the job has advanced beyond it.
	Seen *JobProgress
}

// JobProgress is how far a job had come when it was read.
type JobProgress struct {
	Finished   bool  `json:"finished,omitempty"`
	Deliveries int   `json:"deliveries,omitempty"`
	EndedAt    int64 `json:"endedAt,omitempty"` // Unix ms; 0 unless the leader remembers its last delivery
}

// ProgressOf returns the progress of a job.
func ProgressOf(job *topology.QueueEntry) JobProgress {
	return JobProgress{Finished: job.State.IsFinished(), Deliveries: job.Deliveries, EndedAt: max(0, job.EndedAt.UnixMilli())}
}

// IsBeyond reports whether a job is known to have run, finished or been retried since it was at seen.
func (p JobProgress) IsBeyond(seen JobProgress) bool {
	if p.Finished && seen.Finished {
		return p.EndedAt > seen.EndedAt
	}
	return p.Finished != seen.Finished || p.Deliveries > seen.Deliveries
}

// JobRequest asks for one job.
type JobRequest struct {
	Queue    string
	ID       topology.JobID
	Encoding Encoding // gets one record, and returns Job.Record
	// Wait is how long to wait for the job to finish. The result can come earlier. It lacks a record of more
	// than a few KiB, so that callers who wake together need little memory.
	Wait time.Duration
	// CheckReplaced asks for Job.ReplacedBy. It has no effect with Wait.
	CheckReplaced bool
}

// JobListRequest asks for the jobs in a state.
type JobListRequest struct {
	Queue  string
	Topics []string            // nil means all of the queue's
	State  topology.QueueState // a result of topology.ParseJobState
	After  string              // JobPage.Next
	Limit  int
	// Encoding, if set, adds the records as for a JobRequest. Large ones are omitted.
	Encoding *Encoding
}

// PurgeRequest selects the jobs of a purge. It never includes running ones.
type PurgeRequest struct {
	Queue     string   `json:"-"`
	Topics    []string `json:"topics,omitempty"`    // nil means all of the queue's
	Scheduled bool     `json:"scheduled,omitempty"` // also the jobs whose delay has not ended
	Retrying  bool     `json:"retrying,omitempty"`  // also those that were delivered before, or retried
	DryRun    bool     `json:"dryRun,omitempty"`
	// Snapshot, if set, is that of a dry run. The purge then cancels only jobs that it would have canceled at
	// that time. It fails with topology.ErrConflict if a seek has reset the queue since.
	Snapshot string `json:"-"`
}
