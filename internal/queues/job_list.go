package queues

import (
	"context"
	"errors"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

const (
	// walkSlice is how long a leader works on one call of a list or a purge.
	walkSlice = 500 * time.Millisecond
	// listTime is how long a request for a page continues with further calls.
	listTime = 2 * time.Second

	maxListedRecordBytes = 64 << 10 // a list omits larger records
	maxListBytes         = 1 << 20  // of the records in a page
)

// listRequest asks a partition's leader for the next jobs in a state.
type listRequest struct {
	queuePartition
	State topology.QueueState `json:"state,omitempty"`
	From  topology.Offset     `json:"from"`
	Limit int                 `json:"limit"`
	// RecordBytes is how many bytes of records end the result. With 0 it has no records.
	RecordBytes int `json:"recordBytes,omitempty"`
}

type listResult struct {
	Jobs        []foundJob      `json:"jobs,omitempty"`
	RecordBytes int             `json:"recordBytes,omitempty"`
	Next        topology.Offset `json:"next"`
	Done        bool            `json:"done,omitempty"` // the partition has no further jobs

	failureBytes int // keeps the result within the limit of a call
}

// listing is a request for a page, at the broker that the client asked.
type listing struct {
	jobs *Jobs
	core.JobListRequest
	deadline    time.Time
	advanced    bool
	page        topology.JobPage
	recordBytes int
}

// ListJobs implements core.Jobs.
func (j *Jobs) ListJobs(ctx context.Context, c core.Caller, r core.JobListRequest) (topology.JobPage, error) {
	ctx = core.WithCaller(ctx, c)
	if r.Limit < 1 || r.Limit > core.MaxListedJobs {
		return topology.JobPage{}, core.Invalid("limit %d: must be between 1 and %d", r.Limit, core.MaxListedJobs)
	}
	l := &listing{jobs: j, JobListRequest: r, deadline: time.Now().Add(listTime)}
	l.page.Jobs = []topology.Job{}
	add := l.addByPosition
	if r.State == topology.StateRecent {
		add = l.addRecent
	}
	err := add(ctx)
	if err != nil {
		return topology.JobPage{}, err
	}
	j.completeDead(ctx, c, r.Queue, l.page.Jobs)
	return l.page, nil
}

// addByPosition fills the page. Its cursor is the position of the next job, as an id without a timestamp.
func (l *listing) addByPosition(ctx context.Context) error {
	var from topology.JobID
	if l.After != "" {
		var err error
		from, err = topology.ParseJobID(l.After)
		if err != nil {
			return core.Invalid("after %.300q: must be the value of next in an earlier page, or a job's id", l.After)
		}
		if from.HasTimestamp {
			from.Offset++
		}
	}
	_, topics, err := l.jobs.topicsOf(ctx, l.Queue, l.Topics)
	if err != nil {
		return err
	}
	for _, topic := range topics {
		if topic < from.Topic {
			continue
		}
		if topic > from.Topic {
			from = topology.JobID{Topic: topic}
		}
		if err := l.addTopic(ctx, from); err != nil {
			return err
		}
		if l.page.Next != "" {
			break
		}
	}
	return nil
}

// addTopic adds the jobs of a topic from a position on. If the page is full first, it sets the cursor.
func (l *listing) addTopic(ctx context.Context, from topology.JobID) error {
	t, err := l.jobs.peers.cfg.Topics.Current(ctx, from.Topic)
	if errors.Is(err, topology.ErrUnknownTopic) {
		return nil
	}
	if err != nil {
		return err
	}
	p, offset := from.Partition, from.Offset
	for int(p) < t.Partitions {
		r := listRequest{queuePartition: newQueuePartition(ctx, l.Queue, &t, p), State: l.State, From: offset, Limit: l.Limit - len(l.page.Jobs)}
		if l.Encoding != nil {
			r.RecordBytes = maxListBytes - l.recordBytes
		}
		if r.Limit == 0 || l.recordBytes >= maxListBytes || l.isOverdue() {
			l.page.Next = topology.JobID{Topic: t.Name, Partition: p, Offset: offset}.String()
			return nil
		}
		result, err := atLeader(ctx, l.jobs.peers, l.jobs.list, call.Read, &t, p, r)
		if err != nil {
			return err
		}
		for i := range result.Jobs {
			job, err := l.jobs.present(ctx, &t, p, &result.Jobs[i], l.Encoding)
			if err != nil {
				return err
			}
			l.page.Jobs = append(l.page.Jobs, job)
		}
		l.advanced = true
		l.recordBytes += result.RecordBytes
		offset = result.Next
		if result.Done {
			p++
			offset = 0
		}
	}
	return nil
}

// isOverdue lets every request make one call, so that a slow cluster's pages still advance.
func (l *listing) isOverdue() bool { return l.advanced && time.Now().After(l.deadline) }

func handleList(ctx context.Context, reader *jobReader, r listRequest) (listResult, error) {
	reader.findSuccessors(ctx)
	result := listResult{Next: max(r.From, reader.start())}
	end := reader.end(ctx)
	for began := time.Now(); !result.Done && !result.isFull(&r) && time.Since(began) < walkSlice; {
		if err := result.addStep(ctx, reader, &r, end); err != nil {
			return listResult{}, err
		}
	}
	return result, reader.submit(ctx, func(*ledger.Queue) {}) // a failover must not undo what the list shows
}

func (l *listResult) isFull(r *listRequest) bool {
	hasEnoughBytes := r.RecordBytes > 0 && l.RecordBytes >= r.RecordBytes
	return len(l.Jobs) >= r.Limit || hasEnoughBytes || l.failureBytes >= maxListBytes
}

// addStep adds the jobs of one step of the walk, and advances l.Next.
func (l *listResult) addStep(ctx context.Context, reader *jobReader, r *listRequest, end topology.Offset) error {
	var walk ledger.Walk
	err := reader.with(ctx, func(q *ledger.Queue) { walk = q.PlanWalk(r.State, l.Next, end, r.Limit-len(l.Jobs)) })
	if err != nil {
		return err
	}
	if len(walk.Offsets) > 0 {
		return l.addJobs(ctx, reader, r, walk.Offsets)
	}
	if walk.Read.IsEmpty() {
		l.Done = true
		return nil
	}

	walk.Read.Room = ledger.MaxPage // most records may be in another state
	page, err := reader.read(ctx, walk.Read)
	if err != nil {
		return err
	}
	var offsets []topology.Offset
	err = reader.with(ctx, func(q *ledger.Queue) {
		for _, job := range q.Jobs(page.Records) {
			if job.Matches(r.State) {
				offsets = append(offsets, job.Offset)
			}
		}
	})
	if err == nil {
		err = l.addJobs(ctx, reader, r, offsets)
	}
	if err == nil && !l.isFull(r) {
		l.Next = page.To
	}
	return err
}

// addJobs reads the records at the given offsets, until the result is full. It adds those whose jobs are
// still in the requested state.
func (l *listResult) addJobs(ctx context.Context, reader *jobReader, r *listRequest, offsets []topology.Offset) error {
	for _, offset := range offsets {
		if l.isFull(r) {
			return nil
		}
		stored, err := reader.job(ctx, offset)
		l.Next = offset + 1
		if errors.Is(err, errNoJob) || errors.Is(err, errJobGone) {
			continue
		}
		if err != nil {
			return err
		}
		var job ledger.Job
		if err := reader.with(ctx, func(q *ledger.Queue) { job = q.Job(stored.seen) }); err != nil {
			return err
		}
		if !job.Matches(r.State) {
			continue
		}
		found := foundJob{Entry: job.QueueEntry, Timestamp: stored.record.Timestamp}
		reader.complete(&found.Entry)
		l.failureBytes += found.Entry.Failure.Bytes()
		if size := stored.record.Bytes(); r.RecordBytes > 0 && size <= maxListedRecordBytes {
			found.Record = copyRecord(stored.record)
			l.RecordBytes += size
		}
		l.Jobs = append(l.Jobs, found)
	}
	return nil
}
