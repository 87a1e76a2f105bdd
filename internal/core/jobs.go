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
	// unknown outcome can run the job twice. With ErrJobRunning it returns the job too.
	RetryJob(ctx context.Context, c Caller, queue string, id topology.JobID, delay time.Duration) (topology.Job, error)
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
)

// JobRequest asks for one job.
type JobRequest struct {
	Queue    string
	ID       topology.JobID
	Encoding Encoding // gets one record, and returns Job.Record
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
	DryRun    bool     `json:"dryRun,omitempty"`
}
