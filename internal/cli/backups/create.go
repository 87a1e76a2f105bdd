package backups

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/spf13/cobra"
)

func (a commands) backupsCreateCommand() *cobra.Command {
	var asJSON bool
	c := &cobra.Command{
		Use: "create", Short: "Take a cut now, and wait for it",
		Long: `Have the cluster take a cut of everything that it has acknowledged so far. The
command succeeds once the cut is consistent and the store has all of its objects.
The cut expires like any other.`,
		Example: `  broker backups create`,
		Args:    cobra.NoArgs,
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, _ []string) error {
			var info cut.Info
			if err := client.CreateBackup(ctx, &info); err != nil {
				return command.Explain(err, "cluster")
			}
			return a.PrintResult(asJSON, info, fmt.Sprintf("Took the cut %s of cluster %s.\n", cut.FormatTime(info.Time), info.Cluster))
		}),
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return c
}

func (a commands) backupsAdoptCommand() *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "adopt", Short: "Make the brokers' object store this cluster's own",
		Long: `Brokers leave a store alone if it is not the one that they have been using, or if
another copy of the cluster wrote to it last. Run this command after you have
moved to another store, or restored the data directories of a lost cluster.

The cluster then deletes whatever its own topics and cuts do not need. Never run
it on a copy whose original is still in use.`,
		Example: `  broker backups adopt --yes`,
		Args:    cobra.NoArgs,
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, _ []string) error {
			if err := a.Confirm(ctx, yes, "Any other copy of this cluster loses the store, and may lose its records there. Adopt it?"); err != nil {
				return err
			}
			if err := client.AdoptStore(ctx); err != nil {
				return command.Explain(err, "cluster")
			}
			_, err := fmt.Fprintln(a.Out, `The cluster owns the store. Check its backups with "broker backups create".`)
			return err
		}),
	}
	command.YesFlag(c, &yes)
	return c
}
