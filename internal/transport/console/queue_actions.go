package console

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

var errUnknownButton = core.Invalid("do: the form names no action of this page")

// changeQueue serves the buttons in the heading of a queue's pages.
func changeQueue(r *request) (string, error) {
	if err := findQueue(r); err != nil {
		return "", err
	}
	if err := r.checkShown(r.Queue.ID); err != nil {
		return "", err
	}
	switch r.Get("do") {
	case "pause":
		return setPaused(r, true, "Queue paused. Leased jobs finish, and no others start.", "The queue is already paused.")
	case "resume":
		return setPaused(r, false, "Queue resumed.", "The queue is not paused.")
	case "purge":
		return "", purge(r)
	}
	return "", errUnknownButton
}

func setPaused(r *request, paused bool, done, unchanged string) (string, error) {
	change := core.QueueChange{Name: r.Queue.Name, Settings: fmt.Appendf(nil, `{"paused":%t}`, paused)}
	_, _, err := r.Broker.Queues.ChangeQueue(r.ctx, r.Caller, change)
	if err == nil && r.Queue.Paused == paused {
		return r.finishUnchanged("", unchanged)
	}
	return r.finish(err, "", done)
}

// purge cancels only jobs that its review has counted. The form's field "snapshot" identifies those.
func purge(r *request) error {
	ctx, cancel := r.actionContext()
	defer cancel()
	req := core.PurgeRequest{Queue: r.Queue.Name, Snapshot: r.in.PostForm.Get("snapshot")}
	if !r.hasConfirmed(r.Queue.ID) || req.Snapshot == "" {
		return reviewPurge(ctx, r)
	}
	req.Scheduled = r.IsChecked("scheduled")
	req.Retrying = r.IsChecked("retrying")
	counts, err := r.Broker.Jobs.Purge(ctx, r.Caller, req) // its other counts omit the jobs outside the snapshot
	switch {
	case err != nil:
		return err // it has the count of a purge that stopped
	case counts.Purged == 0:
		r.warn(nothingChanged + " No job that you chose to cancel is still as you reviewed it.")
	default:
		r.report("Canceled %s. Any others were kept.", countOf(counts.Purged, "job"))
	}
	return nil
}

// A purge selects by these descriptions. Neither is the set that other pages count as Waiting or Retrying.
const (
	scheduledJobs = " waiting for a first delivery"
	returningJobs = " delivered before or retried by hand"
)

func describeKept(counts topology.Purge) string {
	return fmt.Sprintf("%s, %s, and %s leased",
		formatCount(counts.Scheduled)+scheduledJobs, formatCount(counts.Retrying)+returningJobs, formatCount(counts.Running))
}

// reviewPurge returns nil, and says why, if there is nothing to cancel.
func reviewPurge(ctx context.Context, r *request) error {
	counts, err := r.Broker.Jobs.Purge(ctx, r.Caller, core.PurgeRequest{Queue: r.Queue.Name, DryRun: true})
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("%w: the backlog could not be counted in time, and nothing was changed; use broker queues purge", topology.ErrUnavailable)
	}
	if err != nil {
		return err
	}
	question := &confirmation{Action: "Purge queue", Identity: r.Queue.ID}
	if counts.Scheduled > 0 {
		label := "Also cancel " + countOf(counts.Scheduled, "job") + scheduledJobs
		question.Options = append(question.Options, option{Name: "scheduled", Label: label})
	}
	if counts.Retrying > 0 {
		label := "Also cancel " + countOf(counts.Retrying, "job") + returningJobs
		question.Options = append(question.Options, option{Name: "retrying", Label: label})
	}
	if counts.Purged == 0 && len(question.Options) == 0 {
		r.warn(nothingChanged + " The queue has no backlog, apart from " + countOf(counts.Running, "leased job") + ".")
		return nil
	}
	if counts.Purged == 0 && len(question.Options) == 1 {
		question.Options[0].Required = true
	}
	r.Form.Set("snapshot", counts.Snapshot)
	question.Effect = fmt.Sprintf("This cancels %s of %s: those that are due for their first delivery. It keeps %s.\n\n"+
		"Jobs that arrive, fall due or are retried from now on are kept too. Other queues on the same topics keep theirs.",
		countOf(counts.Purged, "job"), r.Queue.Name, describeKept(counts))
	return r.review(question)
}
