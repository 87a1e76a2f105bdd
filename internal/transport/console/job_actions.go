package console

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/requestjson"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// jobAction is a button for the selected jobs. Its texts take a count of jobs.
type jobAction struct {
	name, effect, done string
	accepts            func(topology.QueueState) bool
	cancels            bool // otherwise it retries
}

// jobActions has two kinds of retry, so that "Run now" does not repeat a job that has finished meanwhile.
var jobActions = map[string]jobAction{
	"run": {
		name: "Run now", effect: "This ends the wait of %s.", done: "The wait of %s has ended.",
		accepts: func(s topology.QueueState) bool { return s == topology.StateWaiting },
	},
	"rerun": {
		name: "Run again", effect: "This runs %s again, starting with no deliveries. It closes the open dead letter of each that has one.", done: "Queued %s to run again.",
		accepts: topology.QueueState.IsFinished,
	},
	"cancel": {
		name: "Cancel jobs", effect: "This cancels %s. Other queues on the same topic keep theirs.", done: "Canceled %s.",
		accepts: func(s topology.QueueState) bool { return !s.IsFinished() },
		cancels: true,
	},
}

// selectedJobs returns the ids of the form's checkboxes.
func selectedJobs(r *request) ([]topology.JobID, error) {
	texts := slices.Compact(slices.Sorted(slices.Values(r.Form["selected"])))
	if len(texts) == 0 {
		return nil, core.Invalid("selection: select at least one job")
	}
	if len(texts) > pageSize {
		return nil, core.Invalid("selection: there are %d jobs, and the limit is %d", len(texts), pageSize)
	}
	ids := make([]topology.JobID, len(texts))
	for i, text := range texts {
		id, err := topology.ParseJobID(text)
		if err != nil {
			return nil, err
		}
		ids[i] = id
	}
	return ids, nil
}

// jobChange is one request to apply a jobAction.
type jobChange struct {
	jobAction
	r     *request
	queue string

	// reviewed has the jobs that the action accepts, by id. A job that advances after the review is not
	// retried, so a second request cannot run it twice.
	reviewed map[string]reviewedJob
	skipped  []string // a sentence for each of the other jobs
}

// reviewedJob is a job as its review has shown it.
type reviewedJob struct {
	core.JobProgress
	Since    time.Time `json:"since"` // a retry changes it
	IsLeased bool      `json:"isLeased,omitempty"`
}

func reviewOf(job *topology.Job) reviewedJob {
	return reviewedJob{JobProgress: core.ProgressOf(&job.QueueEntry), Since: job.Since, IsLeased: job.State.IsRunning()}
}

var errAlreadyCanceled = errors.New("it was already canceled")

func changeJobs(r *request) (string, error) {
	action, known := jobActions[r.Get("do")]
	if !known {
		return "", errUnknownButton
	}
	if err := r.authorize(core.OpRead, core.ResourceGroup, r.Group()); err != nil {
		return "", err
	}
	ids, err := selectedJobs(r)
	if err != nil {
		return "", err
	}
	if err := findQueue(r); err != nil {
		return "", err
	}
	ctx, cancel := r.actionContext()
	defer cancel()
	c := &jobChange{jobAction: action, r: r, queue: r.Queue.Name, reviewed: map[string]reviewedJob{}}
	if !r.hasConfirmed(r.Queue.ID) {
		return "", c.plan(ctx, ids)
	}
	if err := requestjson.Unmarshal([]byte(r.Get("reviewed")), &c.reviewed); err != nil {
		return "", core.Invalid("reviewed jobs: %v", err)
	}
	return "", c.apply(ctx, ids)
}

// plan returns a review, or reports that the action accepts none of the jobs.
func (c *jobChange) plan(ctx context.Context, ids []topology.JobID) error {
	var idle, running []string
	for _, id := range ids {
		job, err := findJob(ctx, c.r, c.queue, id)
		switch {
		case isMissingJob(err):
			c.skip(id, err.Error())
		case err != nil:
			return fmt.Errorf("nothing was changed, because job %s could not be read: %w", id, err)
		case !c.accepts(job.State):
			c.skip(id, stateOf(&job))
		case job.ReplacedBy != "":
			c.skip(id, "it would not run, because its key has the later job "+job.ReplacedBy)
		case job.State.IsRunning():
			running = append(running, job.ID)
			c.reviewed[job.ID] = reviewOf(&job)
		default:
			idle = append(idle, job.ID)
			c.reviewed[job.ID] = reviewOf(&job)
		}
	}
	if len(c.reviewed) == 0 {
		c.r.warn(nothingChanged)
		c.r.warn(c.skipped...)
		return nil
	}
	return c.ask(idle, running)
}

func isMissingJob(err error) bool {
	return errors.Is(err, topology.ErrGone) || errors.Is(err, core.ErrUnknownJob)
}

func stateOf(job *topology.Job) string {
	return "its state is " + strings.ToLower(jobRow{QueueEntry: job.QueueEntry}.Status().Label)
}

func (c *jobChange) skip(id topology.JobID, reason string) {
	c.skipped = append(c.skipped, fmt.Sprintf("Job %s is left as it is: %s.", id, reason))
}

func (c *jobChange) ask(idle, running []string) error {
	reviewed, _ := json.Marshal(c.reviewed) // numbers always encode
	c.r.Form.Set("reviewed", string(reviewed))
	c.r.Form["selected"] = slices.Sorted(maps.Keys(c.reviewed)) // a skipped job stays so, whatever its state becomes
	question := &confirmation{Action: c.name, Identity: c.r.Queue.ID}
	if c.cancels && len(c.reviewed) == 1 {
		question.Action = "Cancel job"
	}
	var lines []string
	if len(idle) > 0 {
		lines = append(lines, fmt.Sprintf(c.effect, countOf(len(idle), "job")), strings.Join(idle, "\n"))
	}
	if len(running) > 0 {
		const byForce = "A leased job is canceled only by force. Its worker loses the lease, but what it has done is not undone. "
		lines = append(lines, byForce+mayContinue, strings.Join(running, "\n"))
		question.Options = []option{{Name: "force", Label: "Force: cancel " + countOf(len(running), "leased job"), Required: len(idle) == 0}}
	}
	question.Effect = strings.Join(append(lines, c.skipped...), "\n\n")
	return c.r.review(question)
}

// apply tries every job, since each may have another leader, and reports what became of it.
func (c *jobChange) apply(ctx context.Context, ids []topology.JobID) error {
	var changed int
	var isForced bool
	var failure, unknown error
	var problems []string
	for _, id := range ids {
		if ctx.Err() != nil {
			problems = append(problems, fmt.Sprintf("Job %s was not tried, because the time was up.", id))
			continue
		}
		job, err := c.applyTo(ctx, id)
		switch {
		case err == nil && job.State == topology.StateReplaced:
			problems = append(problems, fmt.Sprintf("Job %s will not run: a later job of its key has replaced it.", id))
		case err == nil:
			changed++
			isForced = isForced || c.forces(id)
		case errors.Is(err, core.ErrJobMovedOn):
			c.skip(id, "it has run, ended or been retried since your review, and "+stateOf(&job))
		case errors.Is(err, errAlreadyCanceled), errors.Is(err, core.ErrJobRunning), errors.Is(err, core.ErrJobFinished), isMissingJob(err):
			c.skip(id, strings.TrimPrefix(err.Error(), topology.ErrConflict.Error()+": "))
		case call.Unknown(err):
			unknown = fmt.Errorf("%w: check the state of these jobs before you repeat this", topology.ErrOutcomeUnknown)
			problems = append(problems, fmt.Sprintf("Job %s may or may not have been changed: %v.", id, err))
		default:
			failure = fmt.Errorf("not every job was changed: %w", err)
			problems = append(problems, fmt.Sprintf("Job %s was not changed: %v.", id, err))
		}
	}
	if changed > 0 {
		c.r.report(c.done, countOf(changed, "job"))
	} else if unknown == nil {
		c.r.warn(nothingChanged)
	}
	if isForced {
		c.r.warn(mayContinue)
	}
	c.r.warn(append(problems, c.skipped...)...)
	return cmp.Or(unknown, failure)
}

// forces reports whether the user has agreed to end the lease of a job.
func (c *jobChange) forces(id topology.JobID) bool {
	return c.r.IsChecked("force") && c.reviewed[id.String()].IsLeased
}

func (c *jobChange) applyTo(ctx context.Context, id topology.JobID) (topology.Job, error) {
	r := c.r
	reviewed := c.reviewed[id.String()]
	if !c.cancels {
		return r.Broker.Jobs.RetryJob(ctx, r.Caller, c.queue, id, core.RetryOptions{Seen: &reviewed.JobProgress})
	}
	job, err := findJob(ctx, r, c.queue, id)
	wasRetried := !job.State.IsFinished() && !job.Since.Equal(reviewed.Since)
	switch {
	case err != nil:
		return job, err
	case job.State == topology.StateCanceled:
		return job, errAlreadyCanceled
	case wasRetried:
		return job, core.ErrJobMovedOn
	}
	return r.Broker.Jobs.CancelJob(ctx, r.Caller, c.queue, id, c.forces(id))
}
