package queues

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/catalog"
	"github.com/skeinmq/skein/internal/queues/history"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// letterTimeout is how long a request for a dead job waits for the dead-letter topic at a time.
const letterTimeout = 3 * time.Second

// Jobs implements core.Jobs (Q12). A job's id names its partition, whose leader reads the record and asks
// the ledger for its state, so no index is needed. Lists and purges pass over the partitions.
type Jobs struct {
	peers   *peers
	leader  *Leader
	cfg     JobsConfig
	waiters *jobWaiters
	reads   readBatcher
	// singleReads bounds the reads for waiting callers that follow a failed batch.
	singleReads *fair.Pool

	*call.Set
	job     call.Call[jobRequest, jobResult]
	awaited call.Call[[]jobRequest, []*jobResult]
	list    call.Call[listRequest, listResult]
	purge   call.Call[purgeRequest, purgeResult]
	workers call.Query[string, workersResult]

	longWait  call.Call[longWaitRequest, longWaitResult]
	retention call.Call[retentionQuery, core.TopicRetention]
	history   call.Call[history.Query, history.Report]
	reports   recentReports
}

// JobsConfig holds what Jobs needs besides its Service. All fields are required.
type JobsConfig struct {
	Letters Letters
	// CheckDelay returns an error unless a topic keeps a new job for the given time.
	CheckDelay func(t *topology.Topic, delay time.Duration, retentionWaits bool) error
	// Brokers returns the size of the cluster.
	Brokers func() int
}

// Letters is implemented by *dlq.Service.
type Letters interface {
	ListDeadLetters(ctx context.Context, c core.Caller, q core.DeadLetterQuery, limit int) (core.DeadLetterPage, error)
	// PrepareClose is called before a dead job is retried, and returns the function that then closes its
	// dead letters.
	PrepareClose(ctx context.Context, c core.Caller, queue string, id topology.JobID) (func(context.Context) error, error)
}

// NewJobs returns the Jobs of a Service.
func NewJobs(s *Service, cfg JobsConfig) *Jobs {
	set := call.NewSet(s.cfg.Self, s.cfg.Cluster)
	j := &Jobs{peers: s.peers, leader: s.Leader, cfg: cfg, waiters: s.waiters, Set: set}
	j.reports.byTopic = map[uuid.UUID]recentReport{}
	j.job = call.New(set, "queues/job", withReader(s.Leader, j.handleAwaitedJob))
	j.awaited = call.New(set, "queues/awaited", j.handleAwaitedJobs)
	j.reads = readBatcher{tasks: &s.tasks, linger: readLinger, timeout: call.Timeout, maxSize: maxBatchReads, run: j.sendReads}
	j.singleReads = s.cfg.newPool("queue_job_wait_reads", maxSingleReads)
	j.list = call.New(set, "queues/jobs", withReader(s.Leader, handleList))
	j.purge = call.New(set, "queues/purge", withReader(s.Leader, s.Leader.handlePurge))
	j.workers = call.NewQuery(set, "queues/workers", s.cfg.Ring, call.InternalLogs, s.handleWorkers)
	j.longWait = call.New(set, "queues/long-wait", withReader(s.Leader, handleLongWait))
	j.retention = call.New(set, "queues/retention", s.Leader.handleRetention)
	j.history = call.New(set, "queues/history", s.Leader.handleHistory)
	return j
}

// jobRequest asks a partition's leader for a job, and possibly to change it first.
type jobRequest struct {
	queuePartition
	Offset    topology.Offset `json:"offset"`
	Timestamp *int64          `json:"timestamp,omitempty"`
	Listed    bool            `json:"listed,omitempty"` // omit a record that is too large for a list
	// CheckReplaced asks for jobResult.ReplacedBy, which a retry always has.
	CheckReplaced bool `json:"checkReplaced,omitempty"`

	Cancel bool           `json:"cancel,omitempty"`
	Force  bool           `json:"force,omitempty"`
	Retry  *time.Duration `json:"retry,omitempty"` // the delay
	// Seen is a condition of Retry.
	Seen *core.JobProgress `json:"seen,omitempty"`

	Watch *watchRequest `json:"watch,omitempty"` // for a caller that waits
}

// address names the job.
func (r *jobRequest) address(ctx context.Context, queue string, t *topology.Topic, id topology.JobID) {
	r.queuePartition = newQueuePartition(ctx, queue, t, id.Partition)
	r.Offset = id.Offset
	if id.HasTimestamp {
		r.Timestamp = &id.Timestamp
	}
}

// rejection says why a leader has not carried out a jobRequest.
type rejection string

const (
	rejectedUnknown  rejection = "unknown"
	rejectedRunning  rejection = "running"
	rejectedPinned   rejection = "pinned"
	rejectedFinished rejection = "finished"
	rejectedMovedOn  rejection = "movedOn"
)

type jobResult struct {
	Job      foundJob  `json:"job"`
	Rejected rejection `json:"rejected,omitempty"`
	Detail   string    `json:"detail,omitempty"` // of rejectedUnknown
	// ReplacedBy is the offset of topology.Job.ReplacedBy, or 0.
	ReplacedBy topology.Offset `json:"replacedBy,omitempty"`
	// WatchedBy is the leader, if it keeps the watch of the request.
	WatchedBy *topology.Ordinal `json:"watchedBy,omitempty"`
}

// Job implements core.Jobs.
func (j *Jobs) Job(ctx context.Context, c core.Caller, r core.JobRequest) (job topology.Job, err error) {
	ctx = core.WithCaller(ctx, c)
	if r.Wait > 0 {
		job, err = j.await(ctx, c, &r)
	} else {
		job, err = j.run(ctx, call.Read, r.Queue, r.ID, jobRequest{CheckReplaced: r.CheckReplaced}, &r.Encoding)
	}
	if err != nil {
		return job, err
	}
	jobs := []topology.Job{job}
	j.completeDead(ctx, c, r.Queue, jobs)
	return jobs[0], nil
}

// CancelJob implements core.Jobs.
func (j *Jobs) CancelJob(ctx context.Context, c core.Caller, queue string, id topology.JobID, force bool) (topology.Job, error) {
	return j.run(core.WithCaller(ctx, c), call.Idempotent, queue, id, jobRequest{Cancel: true, Force: force}, nil)
}

// RetryJob implements core.Jobs.
func (j *Jobs) RetryJob(ctx context.Context, c core.Caller, queue string, id topology.JobID, o core.RetryOptions) (topology.Job, error) {
	ctx = core.WithCaller(ctx, c)
	before, err := j.run(ctx, call.Read, queue, id, jobRequest{}, nil)
	if errors.Is(err, topology.ErrGone) {
		return topology.Job{}, fmt.Errorf("%w; if the job is dead, retry its dead letter", err)
	}
	if err != nil {
		return topology.Job{}, err
	}
	closeLetters := func() {}
	if mayBeDead := before.State == topology.StateDead || before.State == topology.StateSettled; mayBeDead {
		closeLetters = j.findLetters(ctx, c, queue, before.ID)
	}
	job, err := j.run(ctx, call.AtMostOnce, queue, id, jobRequest{Retry: &o.Delay, Seen: o.Seen}, nil)
	if err == nil {
		closeLetters()
	}
	return job, err
}

// findLetters returns the function that closes the dead letters that a job has now. A failure only leaves
// them open, and is logged. If it failed the retry, the client might repeat that and run the job twice.
func (j *Jobs) findLetters(ctx context.Context, c core.Caller, queue, fullID string) (closeLetters func()) {
	var finish func(context.Context) error
	id, err := topology.ParseJobID(fullID)
	if err == nil {
		finding, cancel := context.WithTimeout(ctx, letterTimeout)
		defer cancel()
		finish, err = j.cfg.Letters.PrepareClose(finding, c, queue, id)
	}
	return func() {
		if err == nil {
			closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), letterTimeout)
			defer cancel()
			err = finish(closing)
		}
		if err != nil {
			j.peers.cfg.Logger.Warn().Err(err).Str("queue", queue).Str("job", fullID).Msg("retried a job, but its dead letter may still be open")
		}
	}
}

// run carries out r for a job. The result has the record if there is an encoding.
func (j *Jobs) run(ctx context.Context, kind call.Kind, queue string, id topology.JobID, r jobRequest, encoding *core.Encoding) (topology.Job, error) {
	t, result, err := j.ask(ctx, kind, queue, id, r)
	if err != nil {
		return topology.Job{}, err
	}
	return j.interpret(ctx, t, id.Partition, &r, result, encoding)
}

// ask completes r, and sends it to the job's leader.
func (j *Jobs) ask(ctx context.Context, kind call.Kind, queue string, id topology.JobID, r jobRequest) (*topology.Topic, *jobResult, error) {
	ctx, cancel := context.WithTimeout(ctx, call.Timeout+leaderWait)
	defer cancel()
	t, err := j.topicOf(ctx, queue, id)
	if err != nil {
		return nil, nil, err
	}
	r.address(ctx, queue, &t, id)
	result, err := atLeader(ctx, j.peers, j.job, kind, &t, id.Partition, r)
	return &t, &result, err
}

// interpret turns a leader's result into a job, and its rejection into an error.
func (j *Jobs) interpret(ctx context.Context, t *topology.Topic, p topology.Partition, r *jobRequest, result *jobResult, encoding *core.Encoding) (topology.Job, error) {
	if result.Rejected == rejectedUnknown {
		return topology.Job{}, fmt.Errorf("%w: %s", core.ErrUnknownJob, result.Detail)
	}

	ctx, cancel := context.WithTimeout(ctx, call.Timeout)
	defer cancel()
	job, err := j.present(ctx, t, p, &result.Job, encoding)
	if result.ReplacedBy != 0 {
		job.ReplacedBy = topology.JobID{Topic: t.Name, Partition: p, Offset: result.ReplacedBy}.String()
	}
	switch {
	case err != nil:
		return job, err
	case result.Rejected == rejectedRunning && r.Cancel:
		return job, fmt.Errorf("%w; force cancels it, and its worker then loses the lease", core.ErrJobRunning)
	case result.Rejected == rejectedRunning:
		return job, core.ErrJobRunning
	case result.Rejected == rejectedPinned:
		return job, fmt.Errorf("%w: %v, so not even force can cancel it now", core.ErrJobRunning, ledger.ErrPinned)
	case result.Rejected == rejectedMovedOn:
		return job, core.ErrJobMovedOn
	case result.Rejected == rejectedFinished && job.ReplacedBy != "":
		return job, fmt.Errorf("%w, and cannot run again, because its key has the later job %s", core.ErrJobFinished, job.ReplacedBy)
	case result.Rejected == rejectedFinished:
		return job, fmt.Errorf("%w: its state is %s", core.ErrJobFinished, job.State)
	}
	return job, nil
}

// topicOf returns the topic of a job, if the queue reads it and it has the job's partition.
func (j *Jobs) topicOf(ctx context.Context, queue string, id topology.JobID) (t topology.Topic, _ error) {
	_, topics, err := j.topicsOf(ctx, queue, nil)
	if err != nil {
		return t, err
	}
	if !slices.Contains(topics, id.Topic) {
		return t, fmt.Errorf("%w: queue %q does not read topic %q", core.ErrUnknownJob, queue, id.Topic)
	}
	t, err = j.peers.cfg.Topics.Find(ctx, id.Topic)
	if err == nil {
		t, err = j.peers.cfg.Topics.FindPartition(ctx, t, id.Partition)
	}
	if errors.Is(err, topology.ErrUnknownTopic) || errors.Is(err, topology.ErrInvalid) {
		return t, fmt.Errorf("%w: topic %s does not exist, or has no partition %d", core.ErrUnknownJob, id.Topic, id.Partition)
	}
	return t, err
}

// topicsOf returns the definition of a queue, and its named topics in order, or all of them for nil.
func (j *Jobs) topicsOf(ctx context.Context, queue string, named []string) (*catalog.Definition, []string, error) {
	d, err := j.peers.definition(ctx, queue)
	if err != nil {
		return nil, nil, err
	}
	if d.ConfigOnly {
		return nil, nil, unknownQueue(queue)
	}
	if named == nil {
		return d, d.Topics, nil
	}
	for _, topic := range named {
		if !slices.Contains(d.Topics, topic) {
			return nil, nil, core.Invalid("topic: queue %q does not read topic %.255q", queue, topic)
		}
	}
	return d, slices.Compact(slices.Sorted(slices.Values(named))), nil
}
