package console

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// resolveMargin is the time that a further call to retry or discard letters must have left.
const resolveMargin = 8 * time.Second

var skipReasons = map[core.SkipReason]string{
	core.SkipGone:         "the job's record no longer exists, and you may not write a copy to its topic",
	core.SkipNoCopy:       "the job's record no longer exists, and no copy can be produced",
	core.SkipUnsubscribed: "the queue no longer reads the job's topic",
	core.SkipUnverified:   "no broker of this cluster wrote the letter",
	core.SkipMaybeStale:   "the job may not be the latest of its key; to run it anyway, enqueue it again",
}

func readLetterAction(r *request) (a core.DeadLetterAction, err error) {
	verb, isAll := strings.CutSuffix(r.Get("do"), "-all")
	if verb != "retry" && verb != "discard" {
		return a, errUnknownButton
	}
	a.Queue = r.Get("queue")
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
	a.DryRun = !r.isConfirmed()
	if !a.DryRun {
		a.After = r.Get("reviewed")
	}
	result, err := runLetterAction(ctx, r, a)
	if a.DryRun {
		if err != nil {
			return "", err
		}
		return "", askToResolve(r, a, &result)
	}

	done := describeResult(&result)
	skipped := describeSkipped(&result, len(a.IDs), err == nil)
	if err == nil && result.Next != "" {
		r.Form.Set("reviewed", result.Next)
		lines := slices.Concat([]string{"This step has run out of time."}, done, skipped, []string{"More dead letters remain."})
		return "", &confirmation{Action: "Continue", Effect: strings.Join(lines, "\n")}
	}
	r.Outcome = done
	r.warn(skipped...)
	switch {
	case call.Unknown(err):
		return "", fmt.Errorf("%w: further letters may or may not have been changed, and it is safe to repeat this (%v)", topology.ErrOutcomeUnknown, err)
	case err != nil:
		return "", fmt.Errorf("the remaining letters were not changed: %w", err)
	case result.Matched == 0:
		r.report("Nothing was changed: none of these dead letters is still open.")
	}
	return "", nil
}

// runLetterAction continues an action while time remains. After an error, it returns the earlier counts.
func runLetterAction(ctx context.Context, r *request, a core.DeadLetterAction) (sum core.DeadLetterResult, _ error) {
	deadline, _ := ctx.Deadline()
	for {
		result, err := r.Broker.DeadLetters.ResolveDeadLetters(ctx, r.Caller, a)
		sum.Add(result)
		if err != nil || sum.Next == "" || time.Until(deadline) < resolveMargin {
			return sum, err
		}
		a.After = sum.Next
	}
}

// askToResolve returns nil, and reports why, if the action would change nothing.
func askToResolve(r *request, a core.DeadLetterAction, plan *core.DeadLetterResult) error {
	isCounted := plan.Next == ""
	skipped := describeSkipped(plan, len(a.IDs), true)
	changes := plan.Matched - plan.Skipped
	if isCounted && changes == 0 {
		r.report("Nothing was changed: no open dead letter qualifies.")
		r.warn(skipped...)
		return nil
	}

	amount := countOf(changes, "dead letter")
	if !isCounted {
		amount = "at least " + amount
	}
	if a.Error != "" {
		amount += " with the error “" + shorten(a.Error) + "”"
	}
	if a.Location != "" {
		amount += " at the location " + shorten(a.Location)
	}
	question := &confirmation{Action: "Retry dead letters"}
	effect := "This retries " + amount + ". Each job starts with no deliveries, and gets a new letter if it dies again."
	if a.Discard {
		question.Action = "Discard dead letters"
		effect = "This discards " + amount + ". The jobs do not run again, and the letters are no longer listed or counted."
	}
	if plan.Produced > 0 {
		effect += " The topic gets a copy of " + countOf(plan.Produced, "job") + " whose record is gone. Other queues pass over it, but consumer groups receive it."
	}
	question.Effect = strings.Join(append([]string{effect}, skipped...), "\n\n")
	r.Form.Set("reviewed", plan.Start)
	return question
}

func describeResult(result *core.DeadLetterResult) (lines []string) {
	add := func(n int64, noun, format string) {
		if n > 0 {
			lines = append(lines, fmt.Sprintf(format, countOf(n, noun)))
		}
	}
	add(result.Retried, "job", "Retried %s.")
	add(result.Produced, "job", "Produced %s again, as a copy in the topic.")
	add(result.Finished, "dead letter", "Closed %s whose job has finished since.")
	add(result.Discarded, "dead letter", "Discarded %s.")
	return lines
}

func countSkipped(result *core.DeadLetterResult) map[core.SkipReason]int64 {
	counts := map[core.SkipReason]int64{}
	for _, l := range result.SkippedLetters {
		counts[l.Reason]++
	}
	return counts
}

// describeSkipped explains the letters that stay open, and the selected jobs that have none.
func describeSkipped(result *core.DeadLetterResult, selected int, succeeded bool) (lines []string) {
	counts := countSkipped(result)
	for _, reason := range slices.Sorted(maps.Keys(counts)) {
		lines = append(lines, fmt.Sprintf("%s cannot be retried: %s.", countOf(counts[reason], "dead letter"), skipReasons[reason]))
	}
	unmatched := int64(selected) - result.Matched
	if succeeded && result.Next == "" && unmatched > 0 && result.Matched > 0 {
		lines = append(lines, fmt.Sprintf("No open dead letter was found for %s.", countOf(unmatched, "selected job")))
	}
	return lines
}
