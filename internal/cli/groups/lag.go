package groups

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/lag"
)

func (a commands) groupsLagCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "lag [GROUP]", Short: "Show consumer lag and status",
		Long: `Show the lag status of all groups, or of one group and its partitions:

  Healthy  keeping up or catching up
  Warning  lag is growing, a partition has long waited for its turn, records are
           failing, or retention overtakes the group
  Stopped  records have waited too long, and the partition has no consumer
  Stalled  members are alive, but the offset does not advance or every record
           fails
  Rewound  the committed offset moved backward
  Unknown  a Kafka group has never committed on a partition with records, or you
           may not describe a topic; this raises no alert

A group has the status of its worst partition. --json prints the codes OK, WARN,
STOP, STALL, REWIND and UNKNOWN. There, a stopped, stalled or rewound group is
ERR.`,
		Example: `  broker groups lag
  broker groups lag billing --watch
  broker groups lag billing --json | jq .seconds`,
	}
	return a.statusCommand(c, lagOfAll, a.lagOf)
}

type (
	statusOfAll func(ctx context.Context, client *apiclient.Client) (command.Snapshot, error)
	statusOfOne func(ctx context.Context, client *apiclient.Client, name string) (command.Snapshot, error)
)

// statusCommand completes c as a command that shows or watches the lag monitor's verdicts.
func (a commands) statusCommand(c *cobra.Command, all statusOfAll, one statusOfOne) *cobra.Command {
	var watch command.WatchFlags
	c.Args = cobra.MaximumNArgs(1)
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, names []string) error {
		return a.Show(ctx, watch, func() (command.Snapshot, error) {
			if len(names) == 0 {
				return all(ctx, client)
			}
			return one(ctx, client, names[0])
		})
	})
	watch.Register(c, 2*time.Second)
	return c
}

func lagOfAll(ctx context.Context, client *apiclient.Client) (command.Snapshot, error) {
	groups, _, err := client.Groups(ctx)
	if err != nil {
		return command.Snapshot{}, command.Explain(err, "groups")
	}
	list := make([]json.RawMessage, 0, len(groups))
	t := command.NewTable("NAME", "STATUS", ">LAG", ">SECONDS", ">MEMBERS", ">RETRIES", ">RECENT DLQ", "CAUSE")
	for _, g := range groups {
		verdict, raw, err := client.GroupLag(ctx, g.Name)
		if cause, isUnknown := whyUnknown(err); isUnknown {
			list = append(list, unknownStatus(g.Name, cause))
			t.Row(g.Name, unknownLabel, summaryLag(g), "-", strconv.Itoa(g.Members), "-", "-", cause)
			continue
		}
		switch {
		case apiclient.StatusOf(err) == 404:
			cause := "no committed offsets yet"
			if g.Queue != nil {
				cause = whyNoVerdict(ctx, client, g.Topics)
			}
			t.Row(g.Name, lag.NotFound.Label(), summaryLag(g), "-", strconv.Itoa(g.Members), "-", "-", cause)
			continue
		case err != nil:
			return command.Snapshot{}, command.Explain(err, "group "+g.Name)
		}
		list = append(list, raw)
		records := bounded(verdict, command.Decimal(verdict.Lag), verdict.Lag)
		age := bounded(verdict, seconds(verdict.Seconds), verdict.Lag)
		retries := command.LowerBound(command.Decimal(verdict.Retries), verdict.Retries, verdict.OmitsTopics)
		letters := command.LowerBound(command.Decimal(verdict.RecentDeadLetters), verdict.RecentDeadLetters, verdict.OmitsTopics)
		isPaused := g.Queue != nil && g.Queue.Paused
		t.Row(g.Name, groupLabel(verdict, isPaused), records, age, strconv.Itoa(verdict.Members), retries, letters, verdict.Cause)
	}
	return command.Snapshot{JSON: map[string]any{"groups": list}, State: t, Text: t.String()}, nil
}

func (a commands) lagOf(ctx context.Context, client *apiclient.Client, name string) (command.Snapshot, error) {
	g, raw, err := client.GroupLag(ctx, name)
	if err != nil {
		return command.Snapshot{}, command.Explain(err, "group "+name)
	}
	var blocked blockedView
	if g.Queue == nil {
		blocked = fetchBlocked(ctx, client, name, g.Members)
	}
	isPaused := g.Queue != nil && isQueuePaused(ctx, client, name)
	g.Queue = nil // its counts are not printed, so --watch must not react to them
	text := describeLag(g, isPaused) + a.blockedText(blocked, "\n")
	return command.Snapshot{JSON: raw, State: []any{g, isPaused, blocked.state()}, Text: text, Warning: blocked.warning()}, nil
}

func describeLag(g apiclient.GroupLag, isPaused bool) string {
	rows := [][2]string{
		{"Name", g.Group},
		{"Status", groupLabel(g, isPaused)},
		{"Lag", bounded(g, command.Thousands(g.Lag), g.Lag)},
		{"Seconds", bounded(g, seconds(g.Seconds), g.Lag)},
		{"Members", strconv.Itoa(g.Members)},
	}
	if g.Desired > 0 {
		rows = append(rows, [2]string{"Desired members", strconv.Itoa(g.Desired)})
	}
	if g.Lost > 0 {
		rows = append(rows, [2]string{"Lost to retention", command.Thousands(g.Lost)})
	}
	if g.Retries > 0 {
		rows = append(rows, [2]string{"Pending retries", command.Thousands(g.Retries)})
	}
	if g.RecentDeadLetters > 0 {
		rows = append(rows, [2]string{"Recent dead letters", command.Thousands(g.RecentDeadLetters) + " (see 'broker groups dlq', or for a queue 'broker queues dead')"})
	}
	if g.Cause != "" {
		rows = append(rows, [2]string{"Cause", g.Cause})
	}
	t := command.NewTable("TOPIC", ">PARTITION", "STATUS", ">LAG", ">BYTES", ">SECONDS", ">END", "MEMBER", "CAUSE")
	for _, p := range g.Partitions {
		if len(p.Window) == 0 {
			p.Cause = "no committed offset"
		}
		records, size, age := strconv.FormatInt(p.Lag, 10), lagBytes(p), seconds(p.Seconds)
		if isLagUnknown(p) {
			records, size, age = unknown, "-", "-"
		}
		t.Row(p.Topic, strconv.Itoa(p.Partition), partitionLabel(p, isPaused), records, size, age, strconv.FormatInt(p.End, 10), p.Member, p.Cause)
	}
	return fmt.Sprint(command.Fields(rows...), "\n", t)
}

func seconds(s float64) string { return strconv.FormatFloat(s, 'f', 1, 64) }

// lagBytes formats the size of a partition's lag. The broker reports an unknown size as 0.
func lagBytes(p apiclient.PartitionLag) string {
	if p.Lag > 0 && p.Bytes == 0 {
		return "-"
	}
	return command.Decimal(p.Bytes)
}
