package console

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
)

// jobRow is a job prepared for display.
type jobRow struct {
	topology.QueueEntry
	Queue, ID string
	Record    *record   // nil if it was not read
	DiedAt    time.Time // set if the row comes from a dead letter
	// IsDiscarded means that a dead job's letter was discarded.
	IsDiscarded bool
	// Note says why Record is missing, unless the page shows no records.
	Note string
	// letterURL is set for a dead letter that no job's page shows.
	letterURL string
}

func (j jobRow) URL() string {
	return cmp.Or(j.letterURL, link("/ui/queue/job", "queue", j.Queue, "id", j.ID))
}

// Headline returns the line of the job's error that names its cause.
func (j jobRow) Headline() string {
	first, _, _ := strings.Cut(strings.TrimSpace(j.Reason), "\n")
	if strings.HasPrefix(first, "Traceback (") { // Python names the cause last
		return deadletter.ErrorGroup(j.Reason)
	}
	return first
}

// isScheduled tells a job that waits for its delay from one that waits for a retry.
func isScheduled(e *topology.QueueEntry) bool {
	return e.State == topology.StateWaiting && e.Deliveries == 0 && e.Reason == ""
}

// jobStatus is a job's state in words.
type jobStatus struct {
	badge
	Meaning string
}

var jobStatuses = map[topology.QueueState]jobStatus{
	topology.StateReady:    {badge{"Ready", ""}, "It is due, and a worker can take it."},
	topology.StateLeased:   {badge{"Leased", "active"}, "A worker is running it."},
	topology.StateWaiting:  {badge{"Waiting", ""}, "It is not due yet."},
	topology.StateHeld:     {badge{"Held", "active"}, "A transaction is acknowledging it."},
	topology.StateBlocked:  {badge{"Blocked", ""}, "It is behind an earlier job of its key."},
	topology.StateAcked:    {badge{"Acked", "ok"}, "A worker has acknowledged it."},
	topology.StateCanceled: {badge{"Canceled", ""}, "It was canceled or purged, and will not run."},
	topology.StateReplaced: {badge{"Replaced", ""}, "A later job of its key has taken its place."},
	topology.StateDead:     {badge{"Dead", "bad"}, "The queue has given up on it."},
	topology.StateSettled:  {badge{"Settled", ""}, "It was finished or skipped. The queue does not know which."},
}

func jobStateOf(state topology.QueueState) badge { return jobStatuses[state].badge }

const mayContinue = "A handler may continue until it notices that its lease is lost."

func (j jobRow) Status() jobStatus {
	if j.WasInterrupted() {
		return jobStatus{badge{"Canceled", ""}, "It was canceled while it ran. " + mayContinue}
	}
	return jobStatuses[j.State]
}

// IsRetrying reports whether a job has failed, and awaits another delivery. That is no state of its own.
func (j jobRow) IsRetrying() bool {
	isIdle := !j.State.IsFinished() && !j.State.IsRunning()
	return isIdle && (j.Deliveries > 0 || j.Reason != "")
}

// SuccessorsURL lists the later jobs of a replaced job's key. It is empty if the key is too long to search for.
func (j jobRow) SuccessorsURL() string {
	if j.State != topology.StateReplaced || j.Record == nil || j.Record.Key.Truncated {
		return ""
	}
	next := topology.JobID{Topic: j.Topic, Partition: j.Partition, Offset: j.Offset + 1}
	return link("/ui/queue/jobs", "queue", j.Queue, "state", topology.StateAll, "topic", j.Topic, "key", j.Record.Key, "after", next)
}

// DueAt returns when an unfinished job becomes due, or became so.
func (j jobRow) DueAt() time.Time {
	if j.State == topology.StateWaiting {
		return j.Due
	}
	return j.Since
}

// oldestJobs needs no permission to read. It returns no records, and only jobs that the queue
// has examined.
func oldestJobs(r *request, state topology.QueueState, limit int) ([]jobRow, error) {
	entries, err := r.Broker.Queues.QueueEntries(r.ctx, r.Caller, r.Group(), state, limit)
	rows := make([]jobRow, len(entries))
	for i, e := range entries {
		id := topology.JobID{Topic: e.Topic, Partition: e.Partition, Offset: e.Offset}
		rows[i] = jobRow{QueueEntry: e, Queue: r.Group(), ID: id.String()}
	}
	return rows, err
}

func findJob(ctx context.Context, r *request, queue string, id topology.JobID) (topology.Job, error) {
	return r.Broker.Jobs.Job(ctx, r.Caller, core.JobRequest{Queue: queue, ID: id, Encoding: codec.RecordJSON, CheckReplaced: true})
}

// jobReader prepares the jobs of one request for display.
type jobReader struct {
	r       *request
	decoder decoder
}

func newJobReader(r *request) *jobReader {
	return &jobReader{r, decoder{Decoder: r.Decoder, deadline: time.Now().Add(schemaWait)}}
}

// decode returns a job's record, or nil if a list has omitted it for its size.
func (jr *jobReader) decode(job *topology.Job) (*decodedRecord, error) {
	if len(job.Record) == 0 {
		return nil, nil
	}
	var encoded apiclient.Record
	if err := json.Unmarshal(job.Record, &encoded); err != nil {
		return nil, fmt.Errorf("the record of job %s: %w", job.ID, err)
	}
	stored, err := parseRecord(&encoded)
	if err != nil {
		return nil, fmt.Errorf("the record of job %s: %w", job.ID, err)
	}
	return jr.applySchemas(job.Topic, stored), nil
}

func (jr *jobReader) applySchemas(topic string, stored recordbatch.Record) (decoded *decodedRecord) {
	jr.decoder.decodeAll(jr.r.ctx, topic, []recordbatch.Record{stored}, func(rec *decodedRecord) bool {
		decoded = rec
		return true
	})
	return decoded
}

func (jr *jobReader) row(job *topology.Job, rec *decodedRecord) jobRow {
	row := jobRow{QueueEntry: job.QueueEntry, Queue: jr.r.Queue.Name, ID: job.ID}
	if rec == nil {
		row.Note = "The payload is too large for a list."
		return row
	}
	row.Record = new(newRecord(job.Topic, job.Partition, rec))
	return row
}

// letterRow returns a dead job with the copy of its record. topic holds the letter.
func (jr *jobReader) letterRow(topic string, l *core.DeadLetter) jobRow {
	row := jobRow{Queue: jr.r.Group(), ID: l.Job.String(), DiedAt: l.DiedAt}
	row.QueueEntry = topology.QueueEntry{
		Topic: l.Job.Topic, Partition: l.Job.Partition, Offset: l.Job.Offset,
		State: topology.StateDead, Deliveries: l.Deliveries, Reason: l.Error, Failure: l.Failure,
	}
	if l.OmittedBytes > 0 {
		row.Note = "The payload of " + formatSize(int64(l.OmittedBytes)) + " is too large to show here."
		return row
	}
	copied := newRecord(l.Job.Topic, l.Job.Partition, jr.applySchemas(l.Job.Topic, l.Record))
	copied.Timestamp = l.Job.Timestamp
	// Its links lead to the letter, which can outlast the job's record.
	copied.Topic = topic
	copied.Partition = l.Letter.Partition
	copied.Offset = l.Letter.Offset
	row.Record = &copied
	return row
}

type jobView struct {
	jobRow
	IsGone      bool  // the record or its topic was deleted, so that only the dead letter is left
	LetterErr   error // why it is unknown whether a dead job has an open letter
	HidesLetter bool  // the caller may not read the dead-letter topic
	// Limit names the limit that holds back the partition of a ready job.
	Limit    string
	LimitErr error // why that is unknown
	// IsOutdated means that a later job of its key keeps a finished job from running again.
	IsOutdated bool
}

// HasLetter reports whether the job has an open dead letter.
func (v jobView) HasLetter() bool { return !v.DiedAt.IsZero() }

func showJob(r *request) (any, error) {
	id, err := topology.ParseJobIDIn(r.Queue.Name, r.Get("id"))
	if err != nil {
		return nil, err
	}
	reader := newJobReader(r)
	job, err := findJob(r.ctx, r, r.Queue.Name, id)
	if isMissingJob(err) {
		if letter, _ := findLetter(reader, id); letter != nil {
			return jobView{jobRow: *letter, IsGone: true}, nil
		}
	}
	if err != nil {
		return nil, err
	}
	rec, err := reader.decode(&job)
	if err != nil {
		return nil, err
	}
	v := jobView{jobRow: reader.row(&job, rec), IsOutdated: job.ReplacedBy != ""}
	if job.State == topology.StateReady {
		v.Limit, v.LimitErr = findLimit(r, id)
	}
	mayHaveLetter := job.State == topology.StateDead || job.State == topology.StateSettled
	mayReadLetter := r.permits(core.OpRead, core.ResourceTopic, r.Queue.DeadLetterTopic)
	v.HidesLetter = !mayReadLetter
	if !mayHaveLetter || !mayReadLetter {
		return v, nil
	}
	letter, err := findLetter(reader, id)
	v.LetterErr = err
	if letter == nil {
		rows := []jobRow{v.jobRow}
		markDiscarded(r, rows)
		v.jobRow = rows[0]
		return v, nil
	}
	v.DiedAt = letter.DiedAt
	if job.EndedAt.IsZero() { // the queue has forgotten the death, or no broker wrote the letter
		v.QueueEntry = letter.QueueEntry
	}
	return v, nil
}

// findLimit returns the limit that stops deliveries in a job's partition, if there is one.
func findLimit(r *request, id topology.JobID) (string, error) {
	status, err := r.Broker.Queues.DescribeQueue(r.ctx, r.Caller, r.Queue.Name)
	for _, p := range status.Partitions {
		if p.Topic == id.Topic && p.Partition == id.Partition {
			return p.Limit, err
		}
	}
	return "", err
}

// findLetter returns the latest open dead letter of a job, or nil.
func findLetter(reader *jobReader, id topology.JobID) (*jobRow, error) {
	r := reader.r
	page, err := listLetters(r, core.DeadLetterQuery{Queue: r.Queue.Name, IDs: []topology.JobID{id}})
	if len(page.Letters) > 0 {
		return new(reader.letterRow(page.Topic, &page.Letters[len(page.Letters)-1])), nil
	}
	if err == nil && page.Next != "" {
		err = errors.New("the dead letters are still being read")
	}
	return nil, err
}

// markDiscarded sets IsDiscarded. It only adds a detail, so it leaves out the letters that it cannot read.
func markDiscarded(r *request, rows []jobRow) {
	q := core.DeadLetterQuery{Queue: r.Queue.Name, WithClosed: true}
	for _, row := range rows {
		if id, err := topology.ParseJobID(row.ID); err == nil && row.State == topology.StateDead {
			q.IDs = append(q.IDs, id)
		}
	}
	if len(q.IDs) == 0 || !r.permits(core.OpRead, core.ResourceTopic, r.Queue.DeadLetterTopic) {
		return
	}
	ctx, cancel := context.WithTimeout(r.ctx, listTime)
	defer cancel()
	latest := map[string]core.DeadLetter{} // by job
	for {
		page, err := r.Broker.DeadLetters.ListDeadLetters(ctx, r.Caller, q, core.MaxDeadLetterPage)
		if err != nil || ctx.Err() != nil {
			return
		}
		for _, l := range page.Letters {
			if id := l.Job.String(); !l.DiedAt.Before(latest[id].DiedAt) {
				latest[id] = l
			}
		}
		if page.Next == "" {
			break
		}
		q.After = page.Next
	}
	for i, row := range rows {
		rows[i].IsDiscarded = latest[row.ID].Closed == core.LetterDiscarded
	}
}
