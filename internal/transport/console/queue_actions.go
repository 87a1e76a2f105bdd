package console

import (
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
		return r.finish(patchQueue(r, `{"paused":true}`), "", "Queue paused. Leased jobs finish, and no others start.")
	case "resume":
		return r.finish(patchQueue(r, `{"paused":false}`), "", "Queue resumed.")
	case "purge":
		return "", purge(r)
	}
	return "", errUnknownButton
}

func patchQueue(r *request, settings string) error {
	_, _, err := r.Broker.Queues.ChangeQueue(r.ctx, r.Caller, core.QueueChange{Name: r.Queue.Name, Settings: []byte(settings)})
	return err
}

func purge(r *request) error {
	ctx, cancel := r.actionContext()
	defer cancel()
	req := core.PurgeRequest{Queue: r.Queue.Name, DryRun: !r.hasConfirmed(r.Queue.ID)}
	if !req.DryRun {
		req.Ends = r.Get("ends")
		req.Scheduled = r.in.PostForm.Has("scheduled")
	}
	counts, err := r.Broker.Jobs.Purge(ctx, r.Caller, req)
	switch {
	case err != nil && req.DryRun && ctx.Err() != nil:
		return fmt.Errorf("%w: the backlog could not be counted in time, and nothing was changed; use broker queues purge", topology.ErrUnavailable)
	case err != nil:
		return err // it has the count of a purge that stopped
	case req.DryRun:
		return askToPurge(r, counts)
	}
	r.report("Backlog purged. Kept %s waiting and %s leased.", formatCount(counts.Scheduled), formatCount(counts.Running))
	return nil
}

func askToPurge(r *request, counts topology.Purge) error {
	r.Form.Set("ends", counts.Ends)
	question := &confirmation{Action: "Purge queue", Identity: r.Queue.ID}
	question.Effect = fmt.Sprintf("This cancels %s of %s: those that are due or wait for a retry. It keeps %s waiting and %s leased.\n\n"+
		"Jobs that arrive from now on are kept, but those that become due before you confirm are not. Other queues on the same topics keep theirs.",
		countOf(counts.Purged, "job"), r.Queue.Name, formatCount(counts.Scheduled), formatCount(counts.Running))
	if counts.Scheduled > 0 {
		question.Option = &option{Name: "scheduled", Label: "Also cancel " + countOf(counts.Scheduled, "waiting job")}
	}
	return r.review(question)
}
