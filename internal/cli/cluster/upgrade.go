package cluster

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/spf13/cobra"
)

func (a commands) clusterUpgradeCommand() *cobra.Command {
	var dryRun bool
	cmd := &cobra.Command{
		Use: "upgrade", Short: "Enable the features of this release after a rolling update",
		Long: `Raise the cluster to the latest feature level. Run it once every broker runs the
new release and you no longer need to roll back: afterwards an older release can
neither open a data directory nor join the cluster.

All brokers must be up. The command is safe to repeat. "broker cluster status" shows
whether an upgrade is pending. New clusters start at the latest level.`,
		Example: `  broker cluster upgrade --dry-run
  broker cluster upgrade`,
		Args: cobra.NoArgs,
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, _ []string) error {
			cluster, _, err := client.Cluster(ctx)
			if err != nil {
				return command.Explain(err, "cluster")
			}
			levels := cluster.FeatureLevels
			if dryRun && levels.Active < levels.Supported {
				_, err = fmt.Fprintf(a.Out, "The cluster would go from feature level %d to %d.\n", levels.Active, levels.Supported)
				return err
			}
			if !dryRun {
				if levels, err = client.Upgrade(ctx); err != nil {
					return command.Explain(err, "cluster")
				}
			}
			_, err = fmt.Fprintf(a.Out, "The cluster is at feature level %d.\n", levels.Active)
			return err
		}),
	}
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "show the level that the cluster would reach, without upgrading")
	return cmd
}
