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
		Long: `Cancel the jobs that are due for their first delivery. Jobs that wait for their
delay stay, unless you add --scheduled. Jobs that were delivered before, or that
somebody has retried, stay unless you add --retrying. Leased jobs continue.
Workers need not stop. Other queues on the same topics keep their jobs.

It counts the jobs and asks first. It then cancels none but those.`,
		Example: "  broker queues purge resize --dry-run\n  broker queues purge resize --yes",
		Args:    cobra.ExactArgs(1),
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
			queue := args[0]
			counts, err := a.purge(ctx, client, queue, &options, yes)
			if err != nil {
				return err
			}
			counts.Snapshot = "" // no flag takes it
			text := purgeText("Canceled", "Kept", counts)
			if options.DryRun {
				text = purgeText("Would cancel", "Would keep", counts)
			} else if options.Snapshot != "" { // the other counts omit the jobs outside it
				text = fmt.Sprintf("Canceled %s. Any others were kept.", command.Count(counts.Purged, "job"))
			}
			return a.PrintResult(asJSON, counts, text+"\n")
		}),
	}
	fs := c.Flags()
	fs.StringVar(&options.Topic, "topic", "", "purge only the jobs of this topic")
	fs.BoolVar(&options.Scheduled, "scheduled", false, "also cancel the jobs that wait for their delay")
	fs.BoolVar(&options.Retrying, "retrying", false, "also cancel the jobs that were delivered before, or retried")
	fs.BoolVar(&options.DryRun, "dry-run", false, "only count the jobs")
	command.YesFlag(c, &yes)
	fs.BoolVar(&asJSON, "json", false, "print the counts as JSON")
	return c
}

// purge asks before it cancels jobs, unless yes is set. It then sets options.Snapshot.
func (a commands) purge(ctx context.Context, client *apiclient.Client, queue string, options *apiclient.PurgeOptions, yes bool) (topology.Purge, error) {
	if !options.DryRun && !yes {
		preview := *options
		preview.DryRun = true
		counts, err := client.Purge(ctx, queue, preview)
		if err != nil || counts.Purged == 0 { // a purge now could only cancel jobs that nobody confirmed
			return counts, explain(err, queue)
		}
		question := fmt.Sprintf("%s Purge %s?", purgeText("This cancels", "It keeps", counts), command.PrintableID(queue))
		if err := a.Confirm(ctx, false, question); err != nil {
			return counts, err
		}
		options.Snapshot = counts.Snapshot
	}
	counts, err := client.Purge(ctx, queue, *options)
	return counts, explain(err, queue)
}

func purgeText(cancels, keeps string, counts topology.Purge) string {
	return fmt.Sprintf("%s %s. %s %s waiting for a first delivery, %s delivered before or retried by hand, and %s leased.",
		cancels, command.Count(counts.Purged, "job"), keeps,
		command.Thousands(counts.Scheduled), command.Thousands(counts.Retrying), command.Thousands(counts.Running))
}
