package jobs

import (
	"context"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/cobra"
)

func (a commands) getCommand() *cobra.Command {
	var decode, asJSON bool
	c := &cobra.Command{
		Use: "get [QUEUE] ID...", Aliases: []string{"describe"}, Short: "Show the state, the error and the record of jobs",
		Long: `Show the state, the error and the record of jobs. A single id needs no queue,
and is then shown for each queue that reads its topic. --json needs the queue,
and prints long values in full.`,
		Example: `  broker jobs get images:4:17:1798268895947
  broker jobs get resize images:4:17 images:4:18 --json`,
		Args: cobra.MinimumNArgs(1), ValidArgsFunction: a.completeQueue,
	}
	c.Flags().BoolVar(&decode, "decode", false, "decode records that were written with a schema")
	c.Flags().BoolVar(&asJSON, "json", false, "print each job as JSON")
	get := func(ctx context.Context, client *apiclient.Client, queue, id string) (topology.Job, error) {
		return client.Job(ctx, queue, id, recordQuery(decode))
	}
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
		if asJSON && len(args) == 1 {
			return command.Usagef(c, "--json needs a queue and an id")
		}
		targets, err := findTargets(ctx, c, client, args)
		if err != nil {
			return err
		}
		separator := ""
		return visit(ctx, client, targets, get, func(queue string, job *topology.Job) error {
			if asJSON {
				return a.PrintJSON(job)
			}
			_, err := fmt.Fprint(a.Out, separator, a.describe(queue, job, diagnose(ctx, client, queue, job)))
			separator = "\n"
			return err
		})
	})
	return c
}

// findTargets resolves the arguments QUEUE ID..., or a single ID.
func findTargets(ctx context.Context, c *cobra.Command, client *apiclient.Client, args []string) ([]target, error) {
	if len(args) > 1 {
		targets, err := parseTargets(args[0], args[1:])
		if err != nil {
			return nil, command.Usage(c, err)
		}
		return targets, nil
	}
	text := args[0]
	id, err := topology.ParseJobID(text)
	isMessageID := topology.IsMessageID(text)
	if err != nil && !isMessageID {
		return nil, command.Usage(c, err)
	}
	queues, _, err := client.Queues(ctx)
	if err != nil {
		return nil, command.Explain(err, "queues")
	}
	var targets []target
	for _, q := range queues {
		id, err := topology.ParseJobIDIn(q.Name, text)
		if err == nil && slices.Contains(q.Topics, id.Topic) {
			targets = append(targets, target{q.Name, id.String()})
		}
	}
	if len(targets) == 0 && isMessageID {
		return nil, fmt.Errorf("message %s: it was not sent to any queue that you may see", text)
	}
	if len(targets) == 0 {
		return nil, fmt.Errorf("job %s: no queue that you may see reads topic %s", id, id.Topic)
	}
	return targets, nil
}

const interruptedNote = "it was running, and its handler may continue until it notices the lost lease"

// diagnosis is the cause of a job's state, which the job itself does not include.
type diagnosis struct {
	letter *apiclient.DeadLetter // the open letter of a dead job
	note   string
}

// diagnose looks up why a job has died, or is ready but not running. A failure becomes the note,
// because the job is still worth showing.
func diagnose(ctx context.Context, client *apiclient.Client, queue string, job *topology.Job) diagnosis {
	if job.WasInterrupted() {
		return diagnosis{note: interruptedNote}
	}
	switch job.State {
	case topology.StateDead:
		letter, err := findLetter(ctx, client, queue, job)
		if err != nil {
			return diagnosis{note: "its dead letter could not be read: " + command.FirstLine(err)}
		}
		if letter == nil {
			return diagnosis{note: "it has no open dead letter"}
		}
		if !letter.Verified {
			return diagnosis{letter: letter, note: "a client or a link wrote its dead letter, not a broker"}
		}
		return diagnosis{letter: letter}
	case topology.StateReady:
		status, _, err := client.Queue(ctx, queue)
		if err != nil {
			return diagnosis{note: "the queue's status could not be read: " + command.FirstLine(err)}
		}
		return diagnosis{note: obstacle(&status, job)}
	}
	return diagnosis{}
}

// findLetter returns the newest open letter of a job, or nil.
func findLetter(ctx context.Context, client *apiclient.Client, queue string, job *topology.Job) (*apiclient.DeadLetter, error) {
	id, err := topology.ParseJobID(job.ID)
	if err != nil {
		return nil, err
	}
	query := core.DeadLetterQuery{Queue: queue, IDs: []topology.JobID{id}}
	list, err := client.DeadLetters(ctx, query, 0, false)
	if err != nil || len(list.Letters) == 0 {
		return nil, err
	}
	newest := slices.MaxFunc(list.Letters, func(a, b apiclient.DeadLetter) int { return a.DiedAt.Compare(b.DiedAt) })
	return &newest, nil
}

// obstacle names the setting that keeps a ready job from the workers, if there is one.
func obstacle(queue *topology.QueueStatus, job *topology.Job) string {
	if queue.Paused {
		return "the queue is paused"
	}
	for _, p := range queue.Partitions {
		hasJob := p.Topic == job.Topic && p.Partition == job.Partition
		if hasJob && p.Limit != "" {
			return "its partition is limited by " + p.Limit
		}
	}
	return ""
}
