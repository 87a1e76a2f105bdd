package groups

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/spf13/cobra"
)

// QueueCommands returns "status" and "seek" of "broker queues". The broker serves both on the routes
// of groups.
func QueueCommands(env *command.Env, conn *command.Connection) []*cobra.Command {
	a := commands{env, conn}
	return []*cobra.Command{a.queuesStatusCommand(), a.queuesSeekCommand()}
}

func (a commands) queuesSeekCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "seek QUEUE --to TARGET", Short: "Skip a queue's jobs, or run them again",
		Long: `Move a queue within a topic. A queue stands at its oldest unfinished job.

A seek to a time runs the finished jobs from then on again, except the canceled
ones. It drops no job. A seek to latest or a later offset drops the jobs before
the target, including waiting ones. A seek to earliest or an earlier offset runs
the jobs from there on again, except the canceled and purged ones. If a seek
drops jobs, the command counts them and asks first.

` + seekTargets + `

The command fails while jobs are leased, unless it has --force. A seek to a time
needs that only if the queue has key order.`,
		Example: `  broker queues seek resize --to 2h --dry-run
  broker queues seek resize --topic images --to earliest`,
	}
	a.seekCommand(c, kindQueue)
	c.Flag("topic").Usage = "topic to seek on, if the queue has several; may be repeated"
	c.Flag("force").Usage = "seek even if jobs are leased"
	return c
}

// topicsToSeek returns the given topics, or else the queue's only one. It always looks up the queue,
// because the route would take any other name for a consumer group.
func topicsToSeek(c *cobra.Command, client *apiclient.Client, name string, given []string) ([]string, error) {
	q, _, err := client.Queue(c.Context(), name)
	switch {
	case err != nil:
		return nil, command.Explain(err, "queue "+name)
	case len(given) > 0:
		return given, nil
	case len(q.Topics) == 0:
		return nil, fmt.Errorf("queue %s has no topics that you may see", name)
	case len(q.Topics) > 1:
		return nil, command.Usagef(c, "--topic is required, because queue %s has several: %s", name, strings.Join(q.Topics, ", "))
	}
	return q.Topics, nil
}

func (a commands) queuesStatusCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "status [QUEUE]", Aliases: []string{"lag"}, Short: "Show whether queues keep up, and why not",
		Long: `Show the status of all queues, or of one queue and its partitions:

  Healthy  workers keep up or catch up
  Warning  the backlog grows, jobs fail, hang or are dropped, or a limit holds
           them back
  Paused   the queue delivers no jobs until it is resumed
  Stopped  jobs are ready, but no worker asks for them
  Stalled  no job succeeds or can be delivered, or a hung job blocks others
  Unknown  you may not describe one of its topics, and the others are healthy

--json prints the codes that 'broker groups lag --help' lists. There, a paused
queue with jobs is stopped.

BYTES is an estimate, because jobs finish in any order.`,
		Example: `  broker queues status
  broker queues status resize --watch
  broker queues status resize --json | jq .status`,
	}
	return a.statusCommand(c, statusOfQueues, statusOfQueue)
}

func statusOfQueues(ctx context.Context, client *apiclient.Client) (command.Snapshot, error) {
	queues, _, err := client.Queues(ctx)
	if err != nil {
		return command.Snapshot{}, command.Explain(err, "queues")
	}
	list := make([]json.RawMessage, 0, len(queues))
	t := command.NewTable("NAME", "STATUS", ">BACKLOG", ">OLDEST", "CAUSE")
	for _, q := range queues {
		verdict, raw, err := client.GroupLag(ctx, q.Name)
		if cause, isUnknown := whyUnknown(err); isUnknown {
			list = append(list, unknownStatus(q.Name, cause))
			t.Row(command.PrintableID(q.Name), unknownLabel, unknown, "-", cause)
			continue
		}
		switch {
		case apiclient.StatusOf(err) == http.StatusNotFound:
			verdict = apiclient.GroupLag{Status: lag.NotFound.String(), Lag: q.Backlog, Seconds: q.OldestSeconds, OmitsTopics: q.Incomplete}
			verdict.Cause = whyNoVerdict(ctx, client, q.Topics)
		case err != nil:
			return command.Snapshot{}, command.Explain(err, "queue "+q.Name)
		default:
			list = append(list, raw)
		}
		backlog := bounded(verdict, command.Decimal(verdict.Lag), verdict.Lag)
		t.Row(command.PrintableID(q.Name), groupLabel(verdict, q.Paused), backlog, bounded(verdict, jobAge(verdict.Seconds), verdict.Lag), verdict.Cause)
	}
	return command.Snapshot{JSON: map[string]any{"queues": list}, State: t, Text: t.String()}, nil
}

func statusOfQueue(ctx context.Context, client *apiclient.Client, name string) (command.Snapshot, error) {
	verdict, raw, err := client.GroupLag(ctx, name)
	if err != nil && apiclient.StatusOf(err) != http.StatusNotFound {
		return command.Snapshot{}, command.Explain(err, "queue "+name)
	}
	if verdict.Queue != nil {
		isPaused := isQueuePaused(ctx, client, name)
		return command.Snapshot{JSON: raw, State: []any{verdict, isPaused}, Text: describeQueueStatus(verdict, isPaused)}, nil
	}

	q, _, err := client.Queue(ctx, name)
	if err != nil {
		return command.Snapshot{}, command.Explain(err, "queue "+name)
	}
	return command.Snapshot{}, fmt.Errorf("queue %s has no status: %s", name, cmp.Or(verdict.Cause, whyNoVerdict(ctx, client, q.Topics)))
}

// isQueuePaused is false after an error. The verdict's cause then still names a pause that holds jobs back.
func isQueuePaused(ctx context.Context, client *apiclient.Client, name string) bool {
	q, _, err := client.Queue(ctx, name)
	return err == nil && q.Paused
}

// whyNoVerdict explains why the lag monitor does not know a queue with these topics.
func whyNoVerdict(ctx context.Context, client *apiclient.Client, topics []string) string {
	for _, name := range topics {
		topic, _, err := client.Topic(ctx, name)
		if err == nil && topic.Import.IsStandby() {
			return "its jobs run at the source of link " + topic.Import.Source
		}
	}
	return "the lag monitor is off, or has not sampled it"
}

func describeQueueStatus(verdict apiclient.GroupLag, isPaused bool) string {
	count := func(n int64) string { return bounded(verdict, command.Thousands(n), n) }
	rows := [][2]string{
		{"Name", command.PrintableID(verdict.Group)},
		{"Status", groupLabel(verdict, isPaused)},
		{"Backlog", count(verdict.Lag)},
		{"Leased", count(verdict.Queue.Leased)},
		{"Waiting", count(verdict.Queue.Delayed)},
		{"Retrying", count(verdict.Queue.Retrying)},
		{"Oldest", bounded(verdict, jobAge(verdict.Seconds), verdict.Lag)},
	}
	if verdict.Cause != "" {
		rows = append(rows, [2]string{"Cause", verdict.Cause})
	}
	t := command.NewTable("TOPIC", ">PARTITION", "STATUS", ">BACKLOG", ">BYTES", ">OLDEST", "CAUSE")
	for _, p := range verdict.Partitions {
		if len(p.Window) == 0 {
			t.Row(p.Topic, command.Decimal(p.Partition), "-", "-", "-", "-", "not sampled yet")
			continue
		}
		t.Row(p.Topic, command.Decimal(p.Partition), partitionLabel(p, isPaused), command.Decimal(p.Lag), lagBytes(p), jobAge(p.Seconds), p.Cause)
	}
	return fmt.Sprint(command.Fields(rows...), "\n", t)
}

func jobAge(seconds float64) string {
	return command.FormatDuration(time.Duration(seconds) * time.Second)
}
