// Package jobs implements "broker jobs": finding, awaiting, canceling and retrying single jobs of a queue.
package jobs

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/cobra"
)

type commands struct {
	*command.Env
	conn *command.Connection
}

// Command returns "broker jobs".
func Command(env *command.Env, conn *command.Connection) *cobra.Command {
	a := commands{env, conn}
	c := command.Group("jobs", "Find, await, cancel and retry the jobs of a queue",
		`Find, await, cancel and retry the jobs of a queue. A job's id is
TOPIC:PARTITION:OFFSET:TIMESTAMP, and the timestamp may be left out. Producers
get it in their receipt, and workers with the job.

To act on many jobs, see 'broker queues purge' and 'broker queues dead'.`,
		a.listCommand(), a.getCommand(), a.waitCommand(), a.cancelCommand(), a.retryCommand())
	c.Aliases = []string{"job"}
	return c
}

// action is what a command does with one job.
type action func(ctx context.Context, client *apiclient.Client, queue, id string) (topology.Job, error)

// forEachJob completes c as a command that runs an action for each id, and prints the results.
func (a commands) forEachJob(c *cobra.Command, run action, text func(*topology.Job) string) *cobra.Command {
	var asJSON bool
	c.Flags().BoolVar(&asJSON, "json", false, "print each job as JSON")
	c.Args = cobra.MinimumNArgs(2)
	c.ValidArgsFunction = a.completeQueue
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
		targets, err := parseTargets(args[0], args[1:])
		if err != nil {
			return command.Usage(c, err)
		}
		return visit(ctx, client, targets, run, func(_ string, job *topology.Job) error {
			return a.PrintResult(asJSON, job, text(job))
		})
	})
	return c
}

// target is a job in one queue.
type target struct{ queue, id string }

// parseTargets fails unless all ids are well formed.
func parseTargets(queue string, ids []string) ([]target, error) {
	var targets []target
	for _, text := range ids {
		id, err := topology.ParseJobIDIn(queue, text)
		if err != nil {
			return nil, err
		}
		targets = append(targets, target{queue, id.String()})
	}
	return command.Distinct(targets), nil
}

// visit runs an action for each target and prints its result. It continues after a failed action.
func visit(ctx context.Context, client *apiclient.Client, targets []target, run action, show func(queue string, job *topology.Job) error) error {
	var failures []error
	for _, t := range targets {
		if ctx.Err() != nil {
			return errors.Join(append(failures, command.ErrInterrupted)...)
		}
		job, err := run(ctx, client, t.queue, t.id)
		if err != nil {
			failures = append(failures, fmt.Errorf("job %s: %w", t.id, explain(err, t.queue)))
			continue
		}
		if err := show(t.queue, &job); err != nil {
			return err
		}
	}
	return errors.Join(failures...)
}

// explain adds a hint about the queue to an error, unless that concerns only the job.
func explain(err error, queue string) error {
	if failure, ok := errors.AsType[*apiclient.Error](err); ok && failure.Reason == "unknown-job" {
		return err
	}
	return command.Explain(err, "queue "+queue)
}

func (a commands) completeQueue(c *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	name := func(q topology.QueueStatus) string { return q.Name }
	return command.CompleteNames(a.conn, (*apiclient.Client).Queues, name)(c, args, prefix)
}

func recordQuery(decode bool) url.Values {
	if decode {
		return url.Values{"decode": {"true"}}
	}
	return url.Values{}
}

func (a commands) cancelCommand() *cobra.Command {
	var force, yes bool
	c := &cobra.Command{
		Use: "cancel QUEUE ID...", Short: "Cancel jobs, so that they do not run",
		Long: `Cancel jobs, so that they do not run. Other queues on the topic keep them.
'broker jobs retry' runs a canceled job after all. The command asks first.

A leased job needs --force. Its worker then loses the lease, which Skein's
libraries report to the handler when they next extend it. A handler that ignores
this continues to run.`,
		Example: "  broker jobs cancel reminders reminders:0:12:1798268895947",
	}
	c.Flags().BoolVar(&force, "force", false, "also cancel a leased job")
	command.YesFlag(c, &yes)
	c.PreRunE = func(c *cobra.Command, args []string) error {
		targets, err := parseTargets(args[0], args[1:])
		if err != nil {
			return command.Usage(c, err)
		}
		jobs := command.Count(int64(len(targets)), "job")
		return a.Confirm(c.Context(), yes, fmt.Sprintf("Cancel %s of queue %s?", jobs, command.PrintableID(args[0])))
	}
	cancel := func(ctx context.Context, client *apiclient.Client, queue, id string) (topology.Job, error) {
		return client.CancelJob(ctx, queue, id, force)
	}
	return a.forEachJob(c, cancel, func(job *topology.Job) string {
		if job.WasInterrupted() {
			a.Notef("Job %s: %s.", job.ID, interruptedNote)
		}
		return fmt.Sprintf("Job %s canceled.\n", job.ID)
	})
}

func (a commands) retryCommand() *cobra.Command {
	var delay time.Duration
	at := timeFlag{location: a.Now().Location()}
	c := &cobra.Command{
		Use: "retry QUEUE ID...", Aliases: []string{"run"}, Short: "Run jobs now, or at another time",
		Long: `Run jobs now, or at another time. A waiting job keeps its count of deliveries.
A finished job, whether dead, canceled or acknowledged, starts again. With the
ordering latest, it does not run if a later job of its key exists.

A dead job's letter is closed. 'broker queues dead retry' retries many at once.`,
		Example: `  broker jobs retry resize images:4:17 images:4:18
  broker jobs retry reminders reminders:0:12 --delay 2h
  broker jobs retry reminders reminders:0:12 --deliver-at '2027-03-01 08:00'`,
	}
	c.Flags().Var(command.DurationFlag(&delay, 0), "delay", "run the jobs after this time")
	c.Flags().Var(&at, "deliver-at", "run the jobs at this time, which is local unless it has a zone")
	c.MarkFlagsMutuallyExclusive("delay", "deliver-at")
	retry := func(ctx context.Context, client *apiclient.Client, queue, id string) (topology.Job, error) {
		query := url.Values{"delay": {delay.String()}}
		if c.Flags().Changed("deliver-at") {
			query = url.Values{"deliverAt": {at.String()}}
		}
		return client.RetryJob(ctx, queue, id, query)
	}
	return a.forEachJob(c, retry, func(job *topology.Job) string {
		if job.State == topology.StateWaiting {
			return fmt.Sprintf("Job %s is waiting until %s.\n", job.ID, command.FormatTime(job.Due))
		}
		if job.State == topology.StateReplaced {
			return fmt.Sprintf("Job %s will not run: a later job of its key has replaced it.\n", job.ID)
		}
		return fmt.Sprintf("Job %s is %s.\n", job.ID, job.State)
	})
}

// timeFlag is an absolute time. The CLI parses it, because a broker reads a time without a zone as UTC.
type timeFlag struct {
	location *time.Location
	value    time.Time
}

func (f *timeFlag) Type() string { return "time" }

func (f *timeFlag) String() string {
	if f.value.IsZero() {
		return ""
	}
	return f.value.UTC().Format(time.RFC3339Nano)
}

func (f *timeFlag) Set(text string) (err error) {
	if warning := units.TimeWarning(text); warning != "" { // a time in seconds would be due at once
		return errors.New(warning)
	}
	f.value, err = units.ParseTime(text, f.location)
	return err
}
