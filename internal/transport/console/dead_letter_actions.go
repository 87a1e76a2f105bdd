package console

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// resolveMargin is the time that a further call to retry or discard letters must have left.
const resolveMargin = 8 * time.Second

// letterAction is one request to retry or discard the letters of a queue or a group.
type letterAction struct {
	core.DeadLetterAction
	r       *request
	queueID uuid.UUID // a group has none
}

func readLetterAction(r *request) (a letterAction, err error) {
	a.r = r
	verb, isAll := strings.CutSuffix(r.Get("do"), "-all")
	if verb != "retry" && verb != "discard" {
		return a, errUnknownButton
	}
	if r.Form.Has("queue") {
		err = findQueue(r)
		if err != nil {
			return a, err
		}
		a.queueID = r.Queue.ID
	}
	a.DeadLetterQuery = letterQuery(r)
	a.Discard = verb == "discard"
	if isAll {
		a.Error = r.Get("error")
		a.Location = r.Get("location")
		a.All = !a.IsNarrowed()
		return a, nil
	}
	a.IDs, err = selectedJobs(r)
	return a, err
}

// resolveLetters retries or discards the letters that existed at the dry run. The form's cursor "reviewed"
// excludes later ones, so a job that dies again is not retried twice.
func resolveLetters(r *request) (string, error) {
	a, err := readLetterAction(r)
	if err != nil {
		return "", err
	}
	ctx, cancel := r.actionContext()
	defer cancel()
	if !r.hasConfirmed(a.queueID) {
		return "", a.review(ctx)
	}

	a.After = r.Get("reviewed")
	result, err := a.run(ctx)
	isComplete := err == nil && result.Next == ""
	done := a.describeDone(&result)
	skipped := a.describeSkipped(&result, isComplete)
	if err == nil && !isComplete {
		r.Form.Set("reviewed", result.Next)
		lines := slices.Concat([]string{"This step has run out of time."}, done, skipped, []string{"More dead letters remain."})
		return "", &confirmation{Action: "Continue", Effect: strings.Join(lines, "\n"), Identity: a.queueID}
	}
	r.Outcome = done
	if isComplete && len(done) == 0 {
		r.warn(nothingChanged)
	}
	r.warn(skipped...)
	switch {
	case call.Unknown(err):
		return "", fmt.Errorf("%w: further letters may or may not have been changed, and it is safe to repeat this (%v)", topology.ErrOutcomeUnknown, err)
	case err != nil:
		return "", fmt.Errorf("the remaining letters were not changed: %w", err)
	}
	a.warnOfOtherRequests(&result)
	return "", nil
}

// run continues the action while time remains. After an error, it returns the earlier counts.
func (a letterAction) run(ctx context.Context) (sum core.DeadLetterResult, _ error) {
	deadline, _ := ctx.Deadline()
	for {
		result, err := a.r.Broker.DeadLetters.ResolveDeadLetters(ctx, a.r.Caller, a.DeadLetterAction)
		sum.Add(result)
		if err != nil || sum.Next == "" || time.Until(deadline) < resolveMargin {
			return sum, err
		}
		a.After = sum.Next
	}
}

// warnOfOtherRequests names the reviewed letters that were closed by other requests, such as a first click.
func (a letterAction) warnOfOtherRequests(own *core.DeadLetterResult) {
	a.WithClosed = true
	closed, _ := countLetters(a.r, a.DeadLetterQuery) // even after an error, these are lower bounds
	if n := closed.Retried - own.Retried - own.Produced - own.Finished; n > 0 {
		a.r.warn("Another request has retried " + countOf(n, "dead letter") + " since your review.")
	}
	if n := closed.Discarded - own.Discarded; n > 0 {
		a.r.warn("Another request has discarded " + countOf(n, "dead letter") + " since your review.")
	}
}

// review returns nil, and reports why, if the action would change nothing.
func (a letterAction) review(ctx context.Context) error {
	a.DryRun = true
	plan, err := a.run(ctx)
	if err != nil {
		return err
	}
	isCounted := plan.Next == ""
	skipped := a.describeSkipped(&plan, isCounted)
	changes := plan.Matched - plan.Skipped
	if isCounted && changes == 0 {
		a.r.warn(nothingChanged + " No open dead letter qualifies.")
		a.r.warn(skipped...)
		return nil
	}

	amount := countOf(changes-plan.Finished, "dead letter")
	if !isCounted {
		amount = "at least " + amount
	}
	if a.Error != "" {
		amount += " with the error “" + shorten(a.Error) + "”"
	}
	if a.Location != "" {
		amount += " at the location " + shorten(a.Location)
	}
	if len(a.IDs) > 0 {
		amount += " (" + shorten(strings.Join(a.r.Form["selected"], ", ")) + ")"
	}
	action := "Retry dead letters"
	effect := "This retries " + amount + ". Each job starts with no deliveries, and gets a new letter if it dies again."
	switch {
	case a.Discard:
		action = "Discard dead letters"
		effect = "This discards " + amount + ". Their records are not delivered again, and the letters are no longer listed or counted."
	case a.IsGroup:
		action = "Redeliver dead letters"
		effect = "This redelivers " + amount + ". Only this group receives the records again, and one that fails again gets a new letter."
	}
	if plan.Finished == changes && plan.Finished > 0 {
		action = "Close dead letters"
		effect = "No job will run."
	}
	for _, closed := range describeFinished(&plan) {
		effect += " It closes " + closed + "."
	}
	if plan.Produced > 0 {
		effect += " The topic gets a copy of " + countOf(plan.Produced, "job") + " whose record is gone. Other queues pass over it, but consumer groups receive it."
	}
	a.r.Form.Set("reviewed", plan.Start)
	return a.r.review(&confirmation{Action: action, Effect: strings.Join(append([]string{effect}, skipped...), "\n\n"), Identity: a.queueID})
}

func (a letterAction) describeDone(result *core.DeadLetterResult) (lines []string) {
	add := func(n int64, noun, format string) {
		if n > 0 {
			lines = append(lines, fmt.Sprintf(format, countOf(n, noun)))
		}
	}
	if a.IsGroup {
		add(result.Retried+result.Produced, "record", "Scheduled %s for redelivery.")
	} else {
		add(result.Retried+result.Produced, "job", "Retried %s.")
	}
	for _, closed := range describeFinished(result) {
		lines = append(lines, "Closed "+closed+".")
	}
	add(result.Discarded, "dead letter", "Discarded %s.")
	return lines
}

// describeFinished names the letters that a retry closes without running their jobs.
func describeFinished(result *core.DeadLetterResult) (letters []string) {
	if result.Replaced > 0 {
		letters = append(letters, countOf(result.Replaced, "dead letter")+" without a retry, because a later job of its key replaces the job")
	}
	if finished := result.Finished - result.Replaced; finished > 0 {
		letters = append(letters, countOf(finished, "dead letter")+" whose job has finished since")
	}
	return letters
}

// describeSkipped explains the letters that stay open, and the selected ones that are not open.
func (a letterAction) describeSkipped(result *core.DeadLetterResult, isComplete bool) (lines []string) {
	counts := map[core.SkipReason]int64{}
	for _, l := range result.SkippedLetters {
		counts[l.Reason]++
	}
	for _, reason := range slices.Sorted(maps.Keys(counts)) {
		cause := reason.Explain()
		if a.IsGroup && reason == core.SkipGone {
			cause = "the record or the group no longer exists; 'broker groups dlq' with --produce appends a copy for all groups"
		}
		lines = append(lines, fmt.Sprintf("%s cannot be retried: %s.", countOf(counts[reason], "dead letter"), cause))
	}
	unmatched := int64(len(a.IDs)) - result.Matched
	if isComplete && unmatched > 0 && result.Matched > 0 {
		lines = append(lines, fmt.Sprintf("No open dead letter was found for %s.", countOf(unmatched, "selected job")))
	}
	return lines
}
