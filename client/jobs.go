package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// ID returns the job's id, which is TOPIC:PARTITION:OFFSET:TIMESTAMP. It is the same in every queue
// and for every delivery.
func (j *Job) ID() string {
	return jobID(j.Topic, j.Partition, j.Offset, j.Timestamp.UnixMilli())
}

// JobID returns the record's job id in its short form, TOPIC:PARTITION:OFFSET. Every method accepts that
// form, but it differs from [Job.ID], and names another job once the topic has been re-created.
// [Client.Enqueue] returns the full id.
func (r Receipt) JobID() string { return fmt.Sprintf("%s:%d:%d", r.Topic, r.Partition, r.Offset) }

func jobID(topic string, partition int32, offset, timestamp int64) string {
	return fmt.Sprintf("%s:%d:%d:%d", topic, partition, offset, timestamp)
}

// EnqueueOptions are the options of [Client.Enqueue].
type EnqueueOptions struct {
	// IdempotencyKey makes a repetition of the call return the first one's id instead of storing the record
	// again, within the brokers' idempotency-window (10 minutes by default). The default is random.
	IdempotencyKey string
	// Schemas has the brokers validate and convert the record.
	Schemas Schemas
}

// Enqueue stores one record, and returns its job id. The record is routed by key. Each call makes a
// request of its own, so use a [Producer] for high rates.
//
// It retries transient failures without duplicates until ctx is done or [Config.RequestTimeout] has
// passed. Every error matches [ErrNotWritten] or [ErrOutcomeUnknown].
func (c *Client) Enqueue(ctx context.Context, r Record, o EnqueueOptions) (id string, _ error) {
	positions, err := c.post(ctx, []Record{r}, o.Schemas, cmp.Or(o.IdempotencyKey, newIdempotencyKey()))
	if err != nil {
		return "", err
	}
	at := positions[0]
	return jobID(r.Topic, at.Partition, at.Offset, at.Timestamp), nil
}

// A storedPosition is where a broker has stored a JSON record.
type storedPosition struct {
	Partition         int32
	Offset, Timestamp int64
}

// post stores one or more records of a topic with one request, and returns a position for each.
func (c *Client) post(ctx context.Context, records []Record, schemas Schemas, key string) ([]storedPosition, error) {
	topic := records[0].Topic
	body, err := encodeJSON(records, false, schemas)
	if err := cmp.Or(err, checkTopic(topic), checkName("IdempotencyKey", key, 255)); err != nil {
		return nil, &notSentError{err}
	}
	query := schemas.query()
	if id := c.pinnedTopic(topic); id != "" {
		query.Set("topicId", id)
	}
	res, err := c.sendRepeatable(ctx, produceCall(topic, query, body, key))
	if err != nil {
		return nil, err
	}
	var positions []storedPosition
	if decodeQueueResponse(res, &positions) != nil || len(positions) != len(records) {
		return nil, &sendError{topic: topic, partition: -1, outcome: ErrOutcomeUnknown, err: errMalformedQueueResponse}
	}
	return positions, nil
}

// produceCall returns a request that stores JSON records once, however often it is repeated.
func produceCall(topic string, query url.Values, body []byte, idempotencyKey string) *call {
	header := http.Header{"Content-Type": {recordsMedia}, "Accept": {"application/json"}, "Idempotency-Key": {idempotencyKey}}
	return &call{
		method: http.MethodPost, path: "/v1/topic/" + url.PathEscape(topic) + "/messages", query: query, header: header, body: body,
		timeout: attemptTimeout, produce: true, retried: true,
	}
}

// A JobState is where a job stands in one queue.
type JobState string

// The last five states are those of finished jobs.
const (
	StateReady    JobState = "ready"
	StateLeased   JobState = "leased"  // a worker is running it
	StateWaiting  JobState = "waiting" // for a delay or a retry
	StateBlocked  JobState = "blocked" // behind an earlier job of its key
	StateHeld     JobState = "held"    // by a transaction
	StateAcked    JobState = "acked"
	StateCanceled JobState = "canceled"
	StateReplaced JobState = "replaced" // skipped for a later job of its key
	StateDead     JobState = "dead"
	StateSettled  JobState = "settled" // with an outcome that the queue does not know
)

func (s JobState) isFinished() bool {
	switch s {
	case StateAcked, StateCanceled, StateReplaced, StateDead, StateSettled:
		return true
	}
	return false
}

// StateRetrying is no job's state. In a [JobFilter], it selects the unfinished jobs that have failed before.
const StateRetrying JobState = "retrying"

// These select jobs of any state in a [JobFilter].
const (
	StateAll    JobState = "all"
	StateRecent JobState = "recent" // those whose deliveries ended last, newest first
)

// A JobStatus describes a job. Of a job that was acknowledged long ago, only the state is known.
type JobStatus struct {
	ID         string
	State      JobState
	Deliveries int
	Since      time.Time // when it was stored, or the end of its delay
	Due        time.Time // when its lease or its wait ends; zero if it has neither
	Reason     string    // of its last failure
	Worker     string    // the name of the worker that is running it, or has recently finished it
	Record     *Record   // set by GetJob, and by ListJobs with JobFilter.Records

	StartedAt, EndedAt time.Time // of its running or recent delivery
	Failure            JobFailure
	// Incomplete means that it is dead, but that its letter with the deliveries and the reason could not be read.
	Incomplete bool
}

type jobJSON struct {
	JobStatus
	Topic     string
	Partition int32
	Record    *recordJSON
}

func (j *jobJSON) status() JobStatus {
	status := j.JobStatus
	if j.Record != nil {
		j.Record.Topic = j.Topic
		j.Record.Partition = j.Partition
		j.Record.Deliveries = j.Deliveries
		status.Record = new(j.Record.record())
	}
	return status
}

// GetJob returns a job with its record. It fails with [ErrUnknownJob] if the queue has no such job, and
// with status 410 if retention has deleted the record.
func (c *Client) GetJob(ctx context.Context, queue, id string) (JobStatus, error) {
	return c.sendForJob(ctx, queue, id, &call{method: http.MethodGet, query: url.Values{"raw": {"true"}}})
}

// jobWait is how long a broker may hold a request of WaitJob. It is below the idle timeout of most proxies.
const jobWait = 25 * time.Second

// WaitJob is [Client.GetJob] once the job has finished. Check its state: it need not be [StateAcked].
// WaitJob waits through failovers and outages until ctx is done, and then returns the context's error.
func (c *Client) WaitJob(ctx context.Context, queue, id string) (JobStatus, error) {
	down := outage{log: c.importantLog().With("queue", queue, "job", id)}
	for reached := false; ; {
		began := time.Now()
		query := url.Values{"raw": {"true"}, "wait": {jobWait.String()}}
		job, err := c.sendForJob(ctx, queue, id, &call{method: http.MethodGet, query: query, wait: jobWait, inLoop: true})
		switch {
		case err == nil && job.State.isFinished():
			return job, nil
		case err == nil:
			reached = true
			down.reset()
		case ctx.Err() != nil:
			return JobStatus{}, ctx.Err()
		case isTransient(err), reached && isFromProxy(err):
			down.failed(err)
		default:
			return JobStatus{}, err
		}
		if err := pause(ctx, time.Second-time.Since(began)); err != nil {
			return JobStatus{}, err
		}
	}
}

// CancelOptions are the options of [Client.CancelJob].
type CancelOptions struct {
	// Force also cancels a running job. Its worker loses the lease, and [Client.Work] cancels the
	// handler's context within two seconds.
	Force bool
}

// CancelJob keeps a job from running. It fails with [ErrUnknownJob], [ErrJobRunning] or [ErrJobFinished].
// Canceling a canceled job succeeds.
func (c *Client) CancelJob(ctx context.Context, queue, id string, o CancelOptions) (JobStatus, error) {
	query := url.Values{"force": {strconv.FormatBool(o.Force)}}
	return c.sendForJob(ctx, queue, id, &call{method: http.MethodPost, path: "/cancel", query: query})
}

// RetryOptions say when [Client.RetryJob] makes a job due. Set at most one; the default is now.
type RetryOptions struct {
	Delay     time.Duration
	DeliverAt time.Time // on the brokers' clocks
}

// RetryJob changes when an unfinished job is due, or starts a finished one again. It fails with
// [ErrUnknownJob] or [ErrJobRunning].
//
// It does not repeat a request whose outcome is unknown, because the job could then run twice. After
// [ErrOutcomeUnknown], check the job's state.
func (c *Client) RetryJob(ctx context.Context, queue, id string, o RetryOptions) (JobStatus, error) {
	query := queryOf(map[string]string{"delay": optionalDuration(o.Delay)})
	if !o.DeliverAt.IsZero() {
		query.Set("deliverAt", o.DeliverAt.UTC().Format(time.RFC3339Nano))
	}
	return c.sendForJob(ctx, queue, id, &call{method: http.MethodPost, path: "/retry", query: query, once: true})
}

// sendForJob sends a request whose path is relative to the job's.
func (c *Client) sendForJob(ctx context.Context, queue, id string, request *call) (JobStatus, error) {
	if id == "" {
		return JobStatus{}, &notSentError{invalid("job id: must not be empty")}
	}
	request.path = "/jobs/" + url.PathEscape(id) + request.path
	job, err := c.manageQueue[jobJSON](ctx, queue, request)
	if err != nil {
		return JobStatus{}, err
	}
	return job.status(), nil
}

// A JobFilter selects the jobs of [Client.ListJobs]. Its zero value selects all unfinished jobs.
type JobFilter struct {
	State   JobState
	Topic   string
	Records bool // include the records of up to 64 KiB
}

// ListJobs yields jobs by topic, partition and offset. It fetches them a page at a time, so it is not a
// snapshot. It ends after an error.
func (c *Client) ListJobs(ctx context.Context, queue string, f JobFilter) iter.Seq2[JobStatus, error] {
	query := queryOf(map[string]string{"state": string(f.State), "topic": f.Topic, "records": strconv.FormatBool(f.Records), "raw": "true"})
	request := call{method: http.MethodGet, path: queuePath(queue) + "/jobs", query: query}
	return c.list(ctx, request, checkQueue(queue), (*jobJSON).status)
}

// newIdempotencyKey returns a key for the retries of one call. Brokers tell it from a chosen key by its prefix.
func newIdempotencyKey() string { return "skein-" + rand.Text() }
