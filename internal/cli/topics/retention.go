package topics

import (
	"bufio"
	"cmp"
	"fmt"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/spf13/cobra"
)

func (a commands) topicsRetentionCommand() *cobra.Command {
	return command.Describe(a.conn, &cobra.Command{
		Use: "retention TOPIC...", Short: "Show which queues and jobs keep a topic's records",
		Long: `Show which queues and jobs keep the records of a topic from retention.
An unfinished job keeps all later records of its partition. To free them, finish
or cancel the job, or delete its queue.`,
		Example: `  broker topics retention orders`,
	}, "topic", (*apiclient.Client).TopicRetention, a.describeRetention)
}

func (a commands) describeRetention(r core.TopicRetention) error {
	out := bufio.NewWriter(a.Out)
	if !r.RetainUnsettled && r.UnreportedPartitions == 0 {
		fmt.Fprintf(out, "Retention waits for no job of %s: it has no queue, only SQS queues and share groups, or --retain-unsettled=false.\n", r.Topic)
		return out.Flush()
	}
	largest := command.FormatBytes(r.Largest)
	if r.LimitBytes > 0 {
		largest += "; producers are rejected above " + command.FormatBytes(r.LimitBytes)
	}
	fmt.Fprint(out, command.Fields(
		[2]string{"Topic", r.Topic},
		[2]string{"Held by unfinished jobs", command.FormatBytes(r.Bytes)},
		[2]string{"Largest partition", largest},
		[2]string{"Held by dead jobs", command.FormatBytes(r.DeadBytes)},
	))

	table := command.NewTable("QUEUE", ">HELD", "OLDEST JOB", "STATE")
	for _, q := range r.Queues {
		state := cmp.Or(string(q.State), "-")
		if !q.Due.IsZero() {
			state += " until " + command.FormatTime(q.Due)
		}
		table.Row(cmp.Or(q.Queue, "(hidden)"), command.FormatBytes(q.Bytes), q.Job, state)
	}
	switch {
	case len(r.Queues) > 0:
		fmt.Fprint(out, "\n", table)
	case r.Bytes > 0:
		fmt.Fprintln(out, "No queue has read these records yet, so they are all kept.")
	}
	if r.UnreportedPartitions > 0 {
		fmt.Fprintf(out, "Partitions left out, because their leaders did not respond: %d.\n", r.UnreportedPartitions)
	}
	return out.Flush()
}
