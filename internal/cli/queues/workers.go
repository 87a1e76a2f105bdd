package queues

import (
	"cmp"
	"context"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/spf13/cobra"
)

func (a commands) workersCommand() *cobra.Command {
	var asJSON bool
	c := &cobra.Command{
		Use: "workers QUEUE", Short: "List the workers of a queue",
		Long: `List the workers that have jobs of a queue, or have asked for some in the last
30 seconds. 'broker jobs list QUEUE --state leased' shows their jobs.`,
		Example: "  broker queues workers resize",
		Args:    cobra.ExactArgs(1),
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
			workers, raw, err := client.Workers(ctx, args[0])
			switch {
			case err != nil:
				return explain(err, args[0])
			case asJSON:
				return a.PrintJSON(raw)
			case len(workers) == 0:
				a.Notef("No workers.")
				return nil
			}
			t := command.NewTable("WORKER", ">LEASED", "LAST SEEN")
			for _, w := range workers {
				t.Row(command.PrintableID(cmp.Or(w.Name, "(unnamed)")), command.Decimal(w.Leased), a.Ago(w.LastReceive))
			}
			return t.Write(a.Out)
		}),
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print the broker's JSON")
	return c
}
