package queues

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/cobra"
)

func (a commands) activityCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "activity QUEUE", Short: "Show a queue's throughput, waits and run times",
		Long: `Show a queue's deliveries for each minute of the last hour in which it had any.
WAIT is the mean time from when a job was due to its start, and RUN the mean
time from then to its result. FAILED includes the last failures of dead jobs.

Brokers keep these counts in memory, so one that restarts loses its part.`,
		Example: "  broker queues activity resize",
		Args:    cobra.ExactArgs(1),
	}
	asJSON := c.Flags().Bool("json", false, "print the broker's JSON")
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
		activity, raw, err := client.QueueActivity(ctx, args[0])
		if err != nil {
			return explain(err, args[0])
		}
		if *asJSON {
			return a.PrintJSON(raw)
		}
		if len(activity.Minutes) > 0 && activity.CompleteSince.After(activity.Minutes[0].At) {
			defer a.Notef("Counts before %s may be too low, as when a broker has started or is down.", command.FormatTime(activity.CompleteSince))
		}
		return activityTable(activity.Minutes).Write(a.Out)
	})
	return c
}

func activityTable(minutes []topology.ActivityMinute) *command.Table {
	t := command.NewTable("MINUTE", ">STARTED", ">DONE", ">FAILED", ">DEAD", ">WAIT", ">MAX WAIT", ">RUN", ">MAX RUN")
	for i, m := range minutes {
		isCurrent := i == len(minutes)-1
		if m.IsIdle() && !isCurrent {
			continue
		}
		ended := m.Acked + m.Failed
		t.Row(command.FormatTime(m.At),
			command.Decimal(m.Started), command.Decimal(m.Acked), command.Decimal(m.Failed), command.Decimal(m.Dead),
			timeCell(m.MeanWaitSeconds, m.Started), timeCell(m.MaxWaitSeconds, m.Started),
			timeCell(m.MeanRunSeconds, ended), timeCell(m.MaxRunSeconds, ended))
	}
	return t
}

func timeCell(seconds float64, deliveries int64) string {
	if deliveries == 0 {
		return "-"
	}
	return time.Duration(seconds * float64(time.Second)).Round(time.Millisecond).String()
}
