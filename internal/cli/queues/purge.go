package queues

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/cobra"
)

func (a commands) purgeCommand() *cobra.Command {
	var options apiclient.PurgeOptions
	var yes, asJSON bool
	c := &cobra.Command{
		Use: "purge QUEUE", Short: "Cancel a queue's backlog",
		Long: `Cancel the jobs that are due, and those that wait for a retry. Leased jobs
continue. Jobs that wait for their delay stay, unless you add --scheduled.
Workers need not stop. Other queues on the same topics keep their jobs.

On a terminal, it counts the jobs and asks for confirmation.`,
		Example: "  broker queues purge resize --dry-run\n  broker queues purge resize --yes",
		Args:    cobra.ExactArgs(1),
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
			queue := args[0]
			if !options.DryRun && !yes && a.CanAsk() {
				if err := a.confirmPurge(ctx, client, queue, options); err != nil {
					return err
				}
			}
			counts, err := client.Purge(ctx, queue, options)
			if err != nil {
				return explain(err, queue)
			}
			text := purgeText("Canceled", "Kept", counts)
			if options.DryRun {
				text = purgeText("Would cancel", "Would keep", counts)
			}
			return a.PrintResult(asJSON, counts, text+"\n")
		}),
	}
	fs := c.Flags()
	fs.StringVar(&options.Topic, "topic", "", "purge only the jobs of this topic")
	fs.BoolVar(&options.Scheduled, "scheduled", false, "also cancel the jobs that wait for their delay")
	fs.BoolVar(&options.DryRun, "dry-run", false, "only count the jobs")
	fs.BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	fs.BoolVar(&asJSON, "json", false, "print the counts as JSON")
	c.PreRunE = func(*cobra.Command, []string) error {
		if fs.Changed("topic") && options.Topic == "" { // as from an unset variable, which must not select all
			return command.Usagef(c, "invalid --topic: must not be empty")
		}
		return nil
	}
	return c
}

func (a commands) confirmPurge(ctx context.Context, client *apiclient.Client, queue string, options apiclient.PurgeOptions) error {
	options.DryRun = true
	counts, err := client.Purge(ctx, queue, options)
	if err != nil {
		return explain(err, queue)
	}
	question := fmt.Sprintf("%s Purge %s?", purgeText("This cancels", "It keeps", counts), command.PrintableID(queue))
	return a.Confirm(ctx, false, question)
}

func purgeText(cancels, keeps string, counts topology.Purge) string {
	return fmt.Sprintf("%s %s. %s %s waiting and %s leased.",
		cancels, command.Count(counts.Purged, "job"), keeps, command.Thousands(counts.Scheduled), command.Thousands(counts.Running))
}
