package queues

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// cellRunes is the width of an error or a value in a table.
const cellRunes = 60

func (a commands) deadCommand() *cobra.Command {
	return command.Group("dead", "List, retry and discard dead letters",
		`List, retry and discard a queue's dead letters: the jobs that it gave up on.
A letter is listed until it is retried or discarded. It expires only if you give
the dead-letter topic a retention.`,
		a.deadListCommand(), a.deadErrorsCommand(), a.deadRetryCommand(), a.deadDiscardCommand())
}

// letterFlags are the flags of all commands for dead letters.
type letterFlags struct {
	errorGroup, location, topic string
	asJSON                      bool
}

func (f *letterFlags) register(c *cobra.Command) {
	c.Flags().StringVar(&f.errorGroup, "error", "", "select the error group of `TEXT`, as shown by 'queues dead errors'")
	c.Flags().StringVar(&f.location, "location", "", "select the jobs that failed at `LOCATION`, as shown by 'queues dead errors'")
	c.Flags().StringVar(&f.topic, "dead-letter-topic", "", "`TOPIC` that holds the letters (default: the queue's setting)")
	c.Flags().BoolVar(&f.asJSON, "json", false, "print JSON")
}

// query parses the arguments QUEUE [ID...].
func (f *letterFlags) query(c *cobra.Command, args []string) (core.DeadLetterQuery, error) {
	q := core.DeadLetterQuery{Queue: args[0], Topic: f.topic, Error: f.errorGroup, Location: f.location}
	for _, text := range command.Distinct(args[1:]) {
		id, err := topology.ParseJobIDIn(q.Queue, text)
		if err != nil {
			return q, command.Usage(c, err)
		}
		q.IDs = append(q.IDs, id)
	}
	if len(q.IDs) > core.MaxDeadLetterPage {
		return q, command.Usagef(c, "at most %d ids are allowed; select more with --error", core.MaxDeadLetterPage)
	}
	return q, nil
}

// noLetters says why a query has found nothing. topic is where it has looked.
func noLetters(q core.DeadLetterQuery, topic string) string {
	switch {
	case topic == "":
		return fmt.Sprintf("queue %s has no dead-letter topic, and drops its dead jobs", q.Queue)
	case q.Location != "":
		return fmt.Sprintf("no open dead letter of queue %s matches; --location takes a whole location from 'broker queues dead errors %s'", q.Queue, q.Queue)
	case q.Error != "":
		return fmt.Sprintf("no open dead letter of queue %s matches; --error takes a whole error or group from 'broker queues dead errors %s'", q.Queue, q.Queue)
	case len(q.IDs) > 0:
		return fmt.Sprintf("no open dead letter of queue %s matches; see 'broker queues dead list %s'", q.Queue, q.Queue)
	}
	return fmt.Sprintf("queue %s has no open dead letters in topic %s", q.Queue, topic)
}

func (a commands) deadListCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "list QUEUE [ID...]", Aliases: []string{"ls"}, Short: "List dead letters with their errors and values",
		Long: `List a queue's open dead letters. The table shortens errors and values; --json
prints them in full, with keys and headers.`,
		Example: `  broker queues dead list resize
  broker queues dead list resize --error 'timeout after *' -n 1 --json`,
		Args: cobra.MinimumNArgs(1),
	}
	var f letterFlags
	f.register(c)
	limit := c.Flags().IntP("num", "n", 100, "list up to `N` letters, or all with 0; ignored with ids")
	decode := c.Flags().Bool("decode", false, "print keys and values that have a schema as JSON")
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
		q, err := f.query(c, args)
		if err != nil {
			return err
		}
		if *limit < 0 {
			return command.Usagef(c, "invalid --num %d: must not be negative", *limit)
		}
		if len(q.IDs) > 0 {
			*limit = 0
		}
		list, err := client.DeadLetters(ctx, q, *limit, false)
		if err != nil {
			return explain(err, q.Queue)
		}
		for i := 0; *decode && i < len(list.Letters); i++ {
			err := client.RereadLetter(ctx, list.Topic, &list.Letters[i], true)
			if err != nil {
				return command.Explain(err, "topic "+list.Topic)
			}
		}
		if list.Next != "" {
			defer a.Notef("There may be more letters. List them all with --num 0, or count them with 'broker queues dead errors %s'.", q.Queue)
		}
		if f.asJSON {
			return a.PrintJSON(list.Letters)
		}
		if len(list.Letters) == 0 {
			a.Notef("Nothing to list: %s.", noLetters(q, list.Topic))
		}
		t := command.NewTable("ID", "DEAD FOR", ">DELIVERIES", "ERROR", "VALUE")
		for _, l := range list.Letters {
			died := a.Ago(l.DiedAt)
			if !l.Verified {
				died += " (unverified)"
			}
			t.Row(l.ID, died, strconv.Itoa(l.Deliveries), letterCell(l.Error), letterValue(&l))
		}
		return t.Write(a.Out)
	})
	return c
}

func letterValue(l *apiclient.DeadLetter) string {
	if l.OmittedBytes > 0 {
		return "(" + command.FormatBytes(int64(l.OmittedBytes)) + " omitted)"
	}
	value, _ := l.Bytes() // a broker sends none that is malformed
	return letterCell(string(value))
}

// letterCell shortens text to one cell of a table.
func letterCell(text string) string {
	if text == "" {
		return "-"
	}
	// Escapes count toward the width, or one binary value would widen the whole table.
	width := 0
	for i := 0; i < len(text); {
		_, size := utf8.DecodeRuneInString(text[i:])
		width += utf8.RuneCountInString(command.EscapeControls(text[i : i+size]))
		if width > cellRunes {
			return command.EscapeControls(text[:i]) + "..."
		}
		i += size
	}
	return command.EscapeControls(text)
}

func (a commands) deadErrorsCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "errors QUEUE", Short: "Count dead letters by error",
		Long: `Count a queue's open dead letters by error. Errors form one group if they differ
only in ids, numbers or tracebacks. The table also separates the lines of code
that workers have reported. Pass a row to --error and --location of list, retry
or discard.`,
		Example: "  broker queues dead errors resize",
		Args:    cobra.ExactArgs(1),
	}
	var f letterFlags
	f.register(c)
	byLocation := c.Flags().Bool("by-location", false, "separate the lines of code with --json too")
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
		q, err := f.query(c, args)
		if err != nil {
			return err
		}
		q.ByLocation = *byLocation || !f.asJSON
		counts, err := client.CountDeadLetters(ctx, q)
		if err != nil {
			return explain(err, q.Queue)
		}
		if f.asJSON {
			return a.PrintJSON(counts)
		}
		if counts.Total == 0 {
			a.Notef("Nothing to count: %s.", noLetters(q, counts.Topic))
		}
		return a.errorTable(counts).Write(a.Out)
	})
	return c
}

// errorTable has a column for locations only if some are known.
func (a commands) errorTable(counts core.DeadLetterCounts) *command.Table {
	columns := []string{">LETTERS", "OLDEST", "NEWEST", "ERROR"}
	if slices.ContainsFunc(counts.Errors, core.ErrorGroup.HasLocation) {
		columns = append(columns, "LOCATION")
	}
	t := command.NewTable(columns...)
	addRow := func(cells ...string) { t.Row(cells[:len(columns)]...) }
	others := counts.Total
	for _, g := range counts.Errors {
		addRow(command.Decimal(g.Count), a.Ago(g.FirstAt), a.Ago(g.LastAt), command.EscapeControls(g.Error), command.EscapeControls(g.Location))
		others -= g.Count
	}
	if others > 0 {
		addRow(command.Decimal(others), "-", "-", "(in smaller groups)", "-")
	}
	return t
}
