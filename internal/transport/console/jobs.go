package console

import (
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/search"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
)

const (
	// maxScannedJobs is how many jobs a page examines to filter or group them.
	maxScannedJobs = core.MaxListedJobs
	// listTime is how long a page continues a list whose calls return too few rows.
	listTime = 4 * time.Second

	// stateScheduled selects the waiting jobs that have not failed.
	stateScheduled = "scheduled"
)

// stateChoice is a value of the parameter "state".
type stateChoice struct {
	Value, Label string
	Count        *int64 // nil if the queue does not count these jobs
	isRare       bool   // it is offered only while it is selected
}

// stateChoices adds the counts that equal the length of a list. status is nil if they are unknown.
func stateChoices(r *request, selected string, status *topology.QueueStatus) []stateChoice {
	var leased, retrying, waiting *int64
	if status != nil {
		leased = &status.Leased
		retrying = &status.Retrying
		if !status.Estimated && !status.KeepsKeyOrder() { // Delayed then includes blocked jobs
			waiting = &status.Delayed
		}
	}
	choices := []stateChoice{
		{Value: "", Label: "Unfinished"},
		{Value: "ready", Label: "Ready"},
		{Value: "leased", Label: "Leased", Count: leased},
		{Value: "waiting", Label: "Waiting", Count: waiting},
		{Value: stateScheduled, Label: "Waiting, never failed", isRare: true},
		{Value: "retrying", Label: "Retrying", Count: retrying},
		{Value: "held", Label: "Held", isRare: true},
		{Value: "blocked", Label: "Blocked"},
		{Value: "dead", Label: "Dead"},
		{Value: "canceled", Label: "Canceled"},
		{Value: "replaced", Label: "Replaced", isRare: r.Queue.Ordering != topology.OrderingLatest},
		{Value: "acked", Label: "Acked"},
		{Value: "recent", Label: "Recent"},
		{Value: "all", Label: "All"},
	}
	return slices.DeleteFunc(choices, func(c stateChoice) bool { return c.isRare && c.Value != selected })
}

// jobList is a page of jobs or dead letters.
type jobList struct {
	Rows       []jobRow
	Next       string // a URL, or empty at the end of the list
	Selectable bool
}

type jobsView struct {
	jobList
	State      string
	States     []stateChoice
	Unsearched int  // jobs whose payloads were too large to search
	OnlyOldest bool // the rows come from oldestJobs
	Incomplete bool // a broker has not reported its recent jobs
}

// IsFinished reports whether the list holds finished jobs.
func (v jobsView) IsFinished() bool { return topology.QueueState(v.State).IsFinished() }

// Offers reports whether an action of jobActions accepts any of the listed jobs.
func (v jobsView) Offers(action string) bool {
	return slices.ContainsFunc(v.Rows, func(j jobRow) bool { return jobActions[action].accepts(j.State) })
}

// jobFilter holds the conditions that core.Jobs cannot apply.
type jobFilter struct {
	scheduled                          bool
	worker, errorGroup, location, text string
	payload                            *search.Typed   // of text, or nil
	key                                *search.Matcher // or nil
}

// matches takes a nil record for a job whose payload is unknown.
func (f jobFilter) matches(r *request, job *topology.Job, rec *decodedRecord) bool {
	switch {
	case f.scheduled && !isScheduled(&job.QueueEntry):
		return false
	case f.worker != "" && job.Worker != f.worker:
		return false
	case f.errorGroup != "" && deadletter.ErrorGroup(job.Reason) != f.errorGroup:
		return false
	case f.location != "" && job.Failure.Where() != f.location:
		return false
	case f.key != nil && (rec == nil || !f.key.Match(&rec.Record)):
		return false
	case f.text == "" || r.matches(job.Reason):
		return true
	case job.Failure != nil && r.matches(job.Failure.Location, job.Failure.Trace):
		return true
	}
	return rec != nil && f.payload.Match(&rec.Record)
}

func showJobs(r *request) (any, error) {
	id, err := topology.ParseJobIDIn(r.Queue.Name, search.Clean(r.Get("q")))
	isSearchByID := err == nil && slices.Contains(r.Queue.Topics, id.Topic)
	if isSearchByID && !r.isPost() {
		return redirect(link("/ui/queue/job", "queue", r.Queue.Name, "id", id)), nil
	}

	if r.Form.Has("everywhere") && !r.isPost() {
		return redirect(r.With("state", topology.StateAll, "everywhere", "")), nil
	}

	filter := jobFilter{worker: r.Get("worker"), errorGroup: r.Get("error"), location: r.Get("location"), text: strings.TrimSpace(r.Get("q"))}
	filter.payload, err = compileQuery(search.Query{Contains: filter.text})
	if err != nil {
		return nil, err
	}
	if key := r.Get("key"); key != "" {
		filter.key, err = search.New(search.Query{Key: key})
		if err != nil {
			return nil, core.Invalid("key: %v", err)
		}
	}
	req := core.JobListRequest{Queue: r.Queue.Name, After: r.Get("after"), Encoding: &codec.RecordJSON}
	v := jobsView{State: r.Get("state")}
	if v.State == stateScheduled {
		filter.scheduled = true
		req.State = topology.StateWaiting
	} else {
		req.State, err = topology.ParseJobState(v.State)
		if err != nil {
			return nil, err
		}
		v.State = string(req.State)
	}
	if topic := r.Get("topic"); topic != "" {
		req.Topics = []string{topic}
	}
	if err := v.read(r, req, filter); err != nil {
		if isDenied(err) {
			return showOldestJobs(r, err)
		}
		return nil, err
	}

	markDiscarded(r, v.Rows)
	v.Selectable = r.Can(core.OpRead, core.ResourceGroup)
	v.States = stateChoices(r, v.State, statusOfListedJobs(r))
	return v, nil
}

// statusOfListedJobs returns the queue's counts, or nil if they are unknown. It also returns nil, and
// warns, if lists omit some of the queue's jobs.
func statusOfListedJobs(r *request) *topology.QueueStatus {
	status, err := r.Broker.Queues.DescribeQueue(r.ctx, r.Caller, r.Queue.Name)
	isUnreadable := func(topic string) bool { return !r.permits(core.OpRead, core.ResourceTopic, topic) }
	if status.Incomplete || slices.ContainsFunc(r.Queue.Topics, isUnreadable) {
		r.warn("This page omits the jobs of the topics that you may not read.")
		return nil
	}
	if err != nil {
		return nil
	}
	return &status
}

// showOldestJobs shows what is left of the list after a denial.
func showOldestJobs(r *request, denial error) (any, error) {
	rows, err := oldestJobs(r, "", pageSize)
	if err != nil {
		return nil, err
	}
	return jobsView{jobList: jobList{Rows: rows}, OnlyOldest: true}, denial
}

// read adds the jobs that match, until the page is full or has examined enough.
func (v *jobsView) read(r *request, req core.JobListRequest, filter jobFilter) error {
	reader := newJobReader(r)
	began := time.Now()
	for scanned := 0; scanned < maxScannedJobs && time.Since(began) < listTime; {
		req.Limit = pageSize + 1 // one more shows that there is a next page
		if filter != (jobFilter{}) {
			req.Limit = maxScannedJobs / 4
		}
		if req.State == topology.StateRecent { // only the broker's cursors can continue this list
			req.Limit = pageSize - len(v.Rows)
		}
		if req.Limit == 0 {
			break
		}
		page, err := r.Broker.Jobs.ListJobs(r.ctx, r.Caller, req)
		if err != nil {
			return err
		}
		v.Incomplete = v.Incomplete || page.Incomplete
		for i := range page.Jobs {
			job := &page.Jobs[i]
			if len(v.Rows) == pageSize {
				position := topology.JobID{Topic: job.Topic, Partition: job.Partition, Offset: job.Offset}
				v.Next = r.With("after", position)
				return nil
			}
			rec, err := reader.decode(job)
			if err != nil {
				return err
			}
			if filter.matches(r, job, rec) {
				v.Rows = append(v.Rows, reader.row(job, rec))
			} else if rec == nil && (filter.payload != nil || filter.key != nil) {
				v.Unsearched++
			}
		}
		if page.Next == "" {
			return nil
		}
		scanned += len(page.Jobs)
		req.After = page.Next
	}
	v.Next = r.With("after", req.After)
	return nil
}
