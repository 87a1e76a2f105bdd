// Package queues implements "broker queues": managing work queues, and working on their records.
package queues

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/preview"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/cobra"
)

type commands struct {
	*command.Env
	conn *command.Connection
}

// Command returns "broker queues". shared are its subcommands that package groups implements.
func Command(env *command.Env, conn *command.Connection, shared []*cobra.Command) *cobra.Command {
	a := commands{env, conn}
	c := command.Group("queues", "Manage work queues and run their jobs",
		`Manage work queues and run their jobs. A queue leases each record of its topics
to one worker at a time, retries failures, and dead-letters records that keep
failing.`,
		a.listCommand(), a.describeCommand(), a.createCommand(), a.configCommand(), a.deleteCommand(),
		a.workersCommand(), a.activityCommand(), a.purgeCommand(), a.deadCommand(),
		a.receiveCommand(), a.ackCommand(), a.nackCommand(), a.workCommand())
	c.AddCommand(shared...)
	c.Aliases = []string{"queue"}
	return c
}

// explain adds a hint to the error of a request for a queue.
func explain(err error, queue string) error { return command.Explain(err, "queue "+queue) }

// countsTable returns a table whose rows start with these headings, and continue with counts.
func countsTable(headings ...string) *command.Table {
	return command.NewTable(append(headings, ">BACKLOG", ">LEASED", ">WAITING", ">ACKED", ">DEAD", ">OLDEST", "NOTE")...)
}

func counts(c topology.QueueCounts, isPartial bool, note string, cells ...string) []string {
	for _, n := range []int64{c.Backlog, c.Leased, c.Delayed, c.Acked, c.Dead} {
		cells = append(cells, command.LowerBound(command.Decimal(n), n, isPartial))
	}
	if isPartial {
		note += "; omits partitions without a leader, or that you may not describe"
	}
	if c.Runnable < c.Backlog {
		note += fmt.Sprintf("; %d can start", c.Runnable-c.Leased)
	}
	if c.Estimated {
		note += "; estimated"
	}
	if c.RetentionUsed >= 0.8 {
		note += fmt.Sprintf("; oldest job at %.0f%% of retention", 100*c.RetentionUsed)
	}
	if c.Resolved > 0 {
		note += fmt.Sprintf("; %d of the dead were retried or discarded", c.Resolved)
	}
	if c.Canceled > 0 {
		note += fmt.Sprintf("; %d canceled", c.Canceled)
	}
	if c.Replaced > 0 {
		note += fmt.Sprintf("; %d replaced", c.Replaced)
	}
	if c.Lost > 0 {
		note += fmt.Sprintf("; %d lost to retention", c.Lost)
	}
	if c.StuckDeadLetters > 0 {
		note += fmt.Sprintf("; %s not written: %s", units.Count(c.StuckDeadLetters, "dead letter"), c.DeadLetterError)
	}
	if c.PushError != "" {
		note += "; last push failure: " + c.PushError
	}
	oldest := command.FormatDuration(time.Duration(c.OldestSeconds) * time.Second)
	return append(cells, command.LowerBound(oldest, c.Backlog, isPartial), strings.TrimPrefix(note, "; "))
}

func (a commands) listCommand() *cobra.Command {
	return command.List(a.conn, "queues", (*apiclient.Client).Queues, func(queues []topology.QueueStatus) *command.Table {
		t := countsTable("NAME", "TOPICS")
		for _, q := range queues {
			note := ""
			if q.Paused {
				note = "paused"
			}
			t.Row(counts(q.QueueCounts, q.Incomplete, note, command.PrintableID(q.Name), strings.Join(q.Topics, ","))...)
		}
		return t
	})
}

func (a commands) describeCommand() *cobra.Command {
	return command.Describe(a.conn, &cobra.Command{
		Use: "describe QUEUE...", Short: "Show a queue's settings, and its counts in each partition",
		Example: "  broker queues describe resize --json | jq .backlog",
	}, "queue", (*apiclient.Client).Queue, func(q topology.QueueStatus) error {
		t := countsTable("TOPIC", ">PARTITION")
		for _, p := range q.Partitions {
			note := ""
			if p.Limit != "" {
				note = "limited by " + p.Limit
			}
			if len(p.WaitsFor) > 0 {
				note += "; " + p.WaitsFor.String()
			}
			if p.OldestLease != nil {
				note += "; " + oldestLeaseNote(&p)
			}
			if p.Compacted {
				note += "; compaction deletes jobs"
			}
			if p.Retaining {
				note += "; retention waits"
			}
			if p.BacklogFull {
				note += fmt.Sprintf("; full from offset %d on, so producers are rejected", p.Start)
			}
			t.Row(counts(p.QueueCounts, false, note, p.Topic, command.Decimal(p.Partition))...)
		}
		t.Row(counts(q.QueueCounts, q.Incomplete, "", "Total", "")...)
		_, err := fmt.Fprint(a.Out, settingsTable(q.Queue), "\n", t)
		return err
	})
}

func oldestLeaseNote(p *topology.QueuePartition) string {
	lease := p.OldestLease
	id := topology.JobID{Topic: p.Topic, Partition: p.Partition, Offset: lease.Offset}
	note := fmt.Sprintf("job %s running for %s", id, command.FormatDuration(time.Duration(lease.Seconds)*time.Second))
	if lease.Worker != "" {
		note += " at " + command.EscapeControls(lease.Worker)
	}
	return note
}

func (a commands) deleteCommand() *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "delete QUEUE...", Aliases: []string{"rm"}, Short: "Delete queues with their leases and progress",
		Long: `Delete queues with their leases and progress. The topics keep their records.
Skein's running workers then wait. A worker that starts later creates the queue
again with the default settings. If finished jobs are still retained, that is
rejected until you create the queue with --from.

To drop a backlog instead, use 'broker queues purge'.
It counts the unfinished jobs and asks first.`,
		Example: "  broker queues delete resize --yes",
		Args:    cobra.MinimumNArgs(1),
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, names []string) error {
			check := func(name string) (string, error) {
				if _, _, err := client.Queue(ctx, name); err != nil { // the name may be a group's
					return "", explain(err, name)
				}
				queue, _, err := client.Group(ctx, name)
				return preview.Unfinished(queue, ""), explain(err, name)
			}
			return a.DeleteEach(ctx, names, yes, "with its settings and all progress", check, func(name string) error {
				_, err := client.Call(ctx, http.MethodDelete, apiclient.QueuePath(name), nil, nil)
				if err == nil {
					fmt.Fprintf(a.Out, "Queue %s deleted.\n", name)
				}
				return explain(err, name)
			})
		}),
	}
	command.YesFlag(c, &yes)
	return c
}
