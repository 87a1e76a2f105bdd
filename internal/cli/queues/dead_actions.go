package queues

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func (a commands) deadRetryCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "retry QUEUE [ID...]", Short: "Run dead jobs again",
		Long: `Run dead jobs again, selected by id, by --error or with --all. Each keeps its id
and starts with no deliveries. A job that dies again gets a new letter, which
this run leaves alone. It is safe to repeat the command after an interruption.

If retention has deleted a job's record, the letter's copy is appended to the
topic as a new job. The other queues pass over it, but consumer groups get it.

On a terminal, it asks first. Exits with 1 if a letter cannot be retried, or if
an id or --error matches none.`,
		Example: `  broker queues dead retry resize images:4:17:1798268895947
  broker queues dead retry resize --error 'timeout after *' --dry-run
  broker queues dead retry resize --all`,
	}
	action := new(core.DeadLetterAction)
	c.Flags().BoolVar(&action.Produce, "produce", false, "let all queues of the topic run such a copy")
	c.Flags().BoolVar(&action.OnlyThisQueue, "only-this-queue", false, "let only this queue run it, even with --produce")
	return a.withLetterAction(c, action)
}

func (a commands) deadDiscardCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "discard QUEUE [ID...]", Short: "Give up on dead jobs",
		Long: `Give up on dead jobs, selected by id, by --error or with --all. Their letters are
no longer listed or counted, but stay in their topic, unless it has a retention.

It counts the letters and asks first. Without a terminal, it needs --yes. Exits
with 1 if an id or --error matches no letter.`,
		Example: "  broker queues dead discard resize --error 'corrupt image'",
	}
	return a.withLetterAction(c, &core.DeadLetterAction{Discard: true})
}

// withLetterAction completes c as a command that plans an action, asks, and performs it.
func (a commands) withLetterAction(c *cobra.Command, action *core.DeadLetterAction) *cobra.Command {
	var f letterFlags
	f.register(c)
	c.Flags().BoolVar(&action.All, "all", false, "select all open letters")
	dryRun := c.Flags().Bool("dry-run", false, "only print what would be done")
	yes := c.Flags().BoolP("yes", "y", false, "do not ask for confirmation")
	c.Args = cobra.MinimumNArgs(1)
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) (err error) {
		if action.DeadLetterQuery, err = f.query(c, args); err != nil {
			return err
		}
		if action.All == action.IsNarrowed() {
			return command.Usagef(c, "select letters by id, with --error, or else with --all")
		}
		run := letterAction{Env: a.Env, client: client, action: *action, asJSON: f.asJSON}
		return run.run(ctx, *dryRun, *yes)
	})
	return c
}

// letterAction is one run of "queues dead retry" or "queues dead discard".
type letterAction struct {
	*command.Env
	client *apiclient.Client
	action core.DeadLetterAction
	asJSON bool
}

func (r *letterAction) run(ctx context.Context, dryRun, yes bool) error {
	queue := r.action.Queue
	preview := r.action
	preview.DryRun = true
	plan, err := r.client.ResolveDeadLetters(ctx, preview, nil)
	if err != nil {
		return explain(err, queue)
	}
	if plan.Matched == 0 {
		return r.reportNone(&plan, dryRun)
	}
	unmatched, err := r.unmatchedIDs(ctx)
	if err != nil {
		return err
	}
	var incomplete error
	if len(unmatched) > 0 {
		incomplete = fmt.Errorf("no open dead letter was selected for %s", strings.Join(unmatched, ", "))
	}
	if dryRun || plan.Matched == plan.Skipped {
		plan.DryRun = dryRun
		return errors.Join(r.print(&plan), incomplete, skipError(&plan))
	}

	if r.action.Discard || r.CanAsk() { // a retry destroys nothing, so a script need not confirm it
		if err := r.Confirm(ctx, yes, summarize(&plan, queue)+" Continue?"); err != nil {
			return err
		}
	}
	r.action.After = plan.Start // letters that arrived since were not confirmed
	done, err := r.client.ResolveDeadLetters(ctx, r.action, func(sum *apiclient.DeadLetterResult) {
		if r.Terminal(r.Err) {
			r.Status(fmt.Sprintf("%s of %s letters", command.Thousands(sum.Matched), command.Thousands(plan.Matched)))
		}
	})
	r.Status("")
	if err != nil {
		err = fmt.Errorf("%w\nRepeat the command to finish; that loses no job", explain(err, queue))
	}
	if err != nil && done.Matched == 0 {
		return err
	}
	return errors.Join(r.print(&done), err, incomplete, skipError(&done))
}

// reportNone fails if the user has named letters, which may be a typing error.
func (r *letterAction) reportNone(plan *apiclient.DeadLetterResult, dryRun bool) error {
	reason := noLetters(r.action.DeadLetterQuery, plan.Topic)
	if !r.action.All {
		return errors.New(reason)
	}
	if r.asJSON {
		plan.DryRun = dryRun
		return r.print(plan)
	}
	r.Notef("Nothing to do: %s.", reason)
	return nil
}

// unmatchedIDs returns the given ids that select no letter.
func (r *letterAction) unmatchedIDs(ctx context.Context) (unmatched []string, _ error) {
	if len(r.action.IDs) == 0 {
		return nil, nil
	}
	list, err := r.client.DeadLetters(ctx, r.action.DeadLetterQuery, 0, false)
	if err != nil {
		return nil, explain(err, r.action.Queue)
	}
	found := map[string]bool{}
	for _, l := range list.Letters {
		short := topology.JobID{Topic: l.Topic, Partition: topology.Partition(l.Partition), Offset: topology.Offset(l.Offset)}
		found[l.ID] = true
		found[short.String()] = true
	}
	for _, id := range r.action.IDs {
		if !found[id.String()] {
			unmatched = append(unmatched, id.String())
		}
	}
	return unmatched, nil
}

func (r *letterAction) print(result *apiclient.DeadLetterResult) error {
	if r.asJSON {
		result.Start = "" // a cursor of the API
		return r.PrintJSON(result)
	}
	_, err := fmt.Fprintln(r.Out, summarize(result, r.action.Queue))
	return err
}

// summarize says what an action did, or in a dry run would do.
func summarize(r *apiclient.DeadLetterResult, queue string) string {
	var parts []string
	add := func(n int64, would, did, noun, rest string) {
		if n == 0 {
			return
		}
		verb := did
		if r.DryRun {
			verb = "would " + would
		}
		parts = append(parts, verb+" "+command.Count(n, noun)+rest)
	}
	add(r.Retried, "retry", "retried", "job", "")
	add(r.Produced, "produce", "produced", "job", " again, as a copy in the topic")
	add(r.Finished-r.Replaced, "close", "closed", "letter", " without a retry (job already finished)")
	add(r.Replaced, "close", "closed", "letter", " without a retry (its key has a later job)")
	add(r.Discarded, "discard", "discarded", "dead letter", "")
	add(r.Skipped, "skip", "skipped", "letter", " that cannot be retried")
	if len(parts) == 0 {
		parts = []string{"no selected letter was still open"}
	}
	text := fmt.Sprintf("Queue %s: %s.", queue, strings.Join(parts, "; "))
	if r.Undercounted {
		text += " A response was lost, so these counts may be too low."
	}
	return text
}

// skipError explains the skipped letters, with one line for each reason.
func skipError(r *apiclient.DeadLetterResult) (all error) {
	const examples = 3
	var reasons []core.SkipReason
	ids := map[core.SkipReason][]string{}
	for _, l := range r.SkippedLetters {
		reasons = append(reasons, l.Reason)
		ids[l.Reason] = append(ids[l.Reason], l.ID)
	}
	for _, reason := range command.Distinct(reasons) {
		list := ids[reason]
		shown := strings.Join(list[:min(len(list), examples)], ", ")
		if len(list) > examples {
			shown += ", ...; --json lists all"
		}
		all = errors.Join(all, fmt.Errorf("cannot retry %s (%s): %s", command.Count(int64(len(list)), "letter"), shown, reason.Explain()))
	}
	return all
}
