package jobs

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/cobra"
)

// maxPage is the most jobs that the broker returns at once.
const maxPage = 1000

type listFlags struct {
	state, topic, after string
	limit               int
	decode, json, quiet bool
}

func (a commands) listCommand() *cobra.Command {
	var f listFlags
	c := &cobra.Command{
		Use: "list QUEUE", Aliases: []string{"ls"}, Short: "List the jobs of a queue, with their values and errors",
		Long: `List the jobs of a queue by topic, partition and offset. Without --state, it
lists the unfinished ones.

  ready     a worker can take it
  waiting   for its delay or a retry
  leased    a worker is running it
  acked     it has succeeded
  dead      the queue has given up on it; "discarded" marks a discarded letter
  canceled  it will not run
  replaced  a later job of its key has taken its place
  blocked   behind an earlier job of its key
  held      a transaction is acknowledging it

--state also takes these filters:

  retrying  unfinished, and has failed before
  all       in any state
  recent    those whose deliveries ended last, in any state, newest first`,
		Example: `  broker jobs list resize --state retrying
  broker jobs list resize --state recent -n 10
  broker jobs list resize --state waiting --limit 0 --quiet | xargs broker jobs retry resize`,
		Args: cobra.ExactArgs(1), ValidArgsFunction: a.completeQueue,
	}
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
		if _, err := topology.ParseJobState(f.state); err != nil {
			return command.Usage(c, err)
		}
		if f.limit < 0 {
			return command.Usagef(c, "invalid --limit %d: must be 0 or more", f.limit)
		}
		return a.list(ctx, client, args[0], &f)
	})
	fs := c.Flags()
	fs.StringVar(&f.state, "state", "", "list only the jobs in this state")
	fs.StringVar(&f.topic, "topic", "", "list only the jobs of this topic")
	fs.StringVar(&f.after, "after", "", "continue after the job with this `id`")
	fs.IntVarP(&f.limit, "limit", "n", 100, "stop after this many jobs; 0 lists all")
	fs.BoolVar(&f.decode, "decode", false, "decode records that were written with a schema")
	fs.BoolVar(&f.json, "json", false, "print a JSON array, with whole records and errors")
	fs.BoolVarP(&f.quiet, "quiet", "q", false, "print only the ids")
	c.MarkFlagsMutuallyExclusive("json", "quiet")
	command.CompleteFlag(c, "state", command.Words("ready", "leased", "waiting", "blocked", "held", "retrying",
		"acked", "canceled", "replaced", "dead", "all", "recent"))
	return c
}

func (a commands) list(ctx context.Context, client *apiclient.Client, queue string, f *listFlags) error {
	state, _ := topology.ParseJobState(f.state) // the command has checked it
	jobs, err := a.fetchJobs(ctx, client, queue, f)
	if err != nil {
		return explain(err, queue)
	}
	hasMore := f.limit > 0 && len(jobs) > f.limit
	if hasMore {
		jobs = jobs[:f.limit]
	}
	switch {
	case f.json:
		err = a.PrintJSON(jobs)
	case f.quiet:
		for i := 0; i < len(jobs) && err == nil; i++ {
			_, err = fmt.Fprintln(a.Out, jobs[i].ID)
		}
	case len(jobs) == 0:
		a.Notef("No such jobs.")
	default:
		err = a.table(jobs, state, a.findDiscarded(ctx, client, queue, jobs)).Write(a.Out)
	}
	if hasMore && state == topology.StateRecent {
		a.Notef("There are more jobs. List all with --limit 0.")
	} else if hasMore {
		a.Notef("There are more jobs. Continue with --after %s, or list all with --limit 0.", jobs[len(jobs)-1].ID)
	}
	return err
}

// findDiscarded returns the ids of the dead jobs whose latest letters were discarded. A failure becomes
// a note, because the jobs are still worth showing.
func (a commands) findDiscarded(ctx context.Context, client *apiclient.Client, queue string, jobs []topology.Job) map[string]bool {
	query := core.DeadLetterQuery{Queue: queue, IsGroup: true, WithClosed: true} // only that route lists closed letters
	for i := range jobs {
		id, err := topology.ParseJobID(jobs[i].ID)
		if err == nil && jobs[i].State == topology.StateDead {
			query.IDs = append(query.IDs, id)
		}
	}
	if len(query.IDs) == 0 {
		return nil
	}
	list, err := client.DeadLetters(ctx, query, 0, false)
	if err != nil {
		a.Notef("Discarded jobs are not marked, because the dead letters could not be read: %s", command.FirstLine(err))
		return nil
	}
	slices.SortStableFunc(list.Letters, func(x, y apiclient.DeadLetter) int { return x.DiedAt.Compare(y.DiedAt) })
	discarded := map[string]bool{}
	for _, letter := range list.Letters {
		discarded[letter.ID] = letter.Closed == core.LetterDiscarded
	}
	return discarded
}

// fetchJobs returns one job beyond the limit, if there is one.
func (a commands) fetchJobs(ctx context.Context, client *apiclient.Client, queue string, f *listFlags) ([]topology.Job, error) {
	query := recordQuery(f.decode)
	query.Set("records", strconv.FormatBool(!f.quiet))
	for name, value := range map[string]string{"state": f.state, "topic": f.topic, "after": f.after} {
		if value != "" {
			query.Set(name, value)
		}
	}
	jobs := []topology.Job{}
	for {
		size := maxPage
		if f.limit > 0 {
			size = min(size, f.limit+1-len(jobs))
		}
		query.Set("limit", strconv.Itoa(size))
		page, err := client.Jobs(ctx, queue, query)
		if err != nil {
			return nil, err
		}
		if page.Incomplete && len(jobs) == 0 {
			a.Notef("A broker did not respond, so the jobs that it has served are missing.")
		}
		jobs = append(jobs, page.Jobs...)
		isEnough := f.limit > 0 && len(jobs) > f.limit
		if isEnough || page.Next == "" {
			return jobs, nil
		}
		query.Set("after", page.Next)
	}
}
