package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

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
		name: "Run now", effect: "This ends the wait of %s.", done: "Made %s due now.",
		accepts: func(s topology.QueueState) bool { return s == topology.StateWaiting },
	},
	"rerun": {
		name: "Run again", effect: "This runs %s again, starting with no deliveries.", done: "Queued %s to run again.",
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

	accepted []topology.JobID
	running  int      // of accepted
	skipped  []string // a sentence for each of the other jobs
}

// changeJobs reads the states of the jobs before it asks, and again before it acts.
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
	ctx, cancel := r.actionContext()
	defer cancel()
	c := &jobChange{jobAction: action, r: r, queue: r.Get("queue")}
	if err := c.plan(ctx, ids); err != nil {
		return "", err
	}
	switch {
	case len(c.accepted) == 0:
		r.report("Nothing was changed.")
		r.warn(c.skipped...)
		return "", nil
	case !r.isConfirmed():
		return "", c.ask()
	}
	return "", c.apply(ctx)
}

func (c *jobChange) plan(ctx context.Context, ids []topology.JobID) error {
	for _, id := range ids {
		job, err := findJob(ctx, c.r, c.queue, id)
		switch {
		case errors.Is(err, topology.ErrGone) || errors.Is(err, core.ErrUnknownJob):
			c.skip(id, err.Error())
		case err != nil:
			return fmt.Errorf("nothing was changed, because job %s could not be read: %w", id, err)
		case !c.accepts(job.State):
			c.skip(id, "its state is "+strings.ToLower(jobRow{QueueEntry: job.QueueEntry}.Status().Label))
		default:
			c.accepted = append(c.accepted, id)
			if job.State.IsRunning() {
				c.running++
			}
		}
	}
	return nil
}

func (c *jobChange) skip(id topology.JobID, reason string) {
	c.skipped = append(c.skipped, fmt.Sprintf("Job %s is left as it is: %s.", id, reason))
}

func (c *jobChange) ask() *confirmation {
	c.r.Form.Del("selected") // a skipped job stays so, whatever its state becomes
	for _, id := range c.accepted {
		c.r.Form.Add("selected", id.String())
	}
	question := &confirmation{Action: c.name}
	if c.cancels && len(c.accepted) == 1 {
		question.Action = "Cancel job"
	}
	var lines []string
	idle := len(c.accepted) - c.running
	if idle > 0 {
		lines = append(lines, fmt.Sprintf(c.effect, countOf(idle, "job")))
	}
	if c.running > 0 {
		lines = append(lines, "A leased job is canceled only by force. Its worker loses the lease, but what it has done is not undone. "+mayContinue)
		question.Option = &option{Name: "force", Label: "Force: cancel " + countOf(c.running, "leased job"), Required: idle == 0}
	}
	question.Effect = strings.Join(append(lines, c.skipped...), "\n\n")
	return question
}

// apply tries every job, since each may have another leader, and reports what became of it.
func (c *jobChange) apply(ctx context.Context) error {
	var changed int
	var failure, unknown error
	var problems []string
	for _, id := range c.accepted {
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
		case errors.Is(err, core.ErrJobRunning) || errors.Is(err, core.ErrJobFinished):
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
	}
	if changed > 0 && c.running > 0 && c.r.in.PostForm.Has("force") {
		c.r.warn(mayContinue)
	}
	c.r.warn(append(problems, c.skipped...)...)
	return cmp.Or(unknown, failure)
}

func (c *jobChange) applyTo(ctx context.Context, id topology.JobID) (topology.Job, error) {
	r := c.r
	if c.cancels {
		return r.Broker.Jobs.CancelJob(ctx, r.Caller, c.queue, id, r.in.PostForm.Has("force"))
	}
	return r.Broker.Jobs.RetryJob(ctx, r.Caller, c.queue, id, 0)
}
