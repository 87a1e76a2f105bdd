package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/spf13/cobra"
)

func (a *app) clusterUpgradeCommand() *cobra.Command {
	return &cobra.Command{
		Use: "upgrade", Short: "Enable the features of this release after a rolling update",
		Long: `Raise the cluster to the latest feature level. Run it once every broker runs the
new release and you no longer need to roll back: afterwards an older release can
neither open a data directory nor join the cluster.

All brokers must be up. The command is safe to repeat. "broker cluster status" shows
whether an upgrade is pending. New clusters start at the latest level.`,
		Example: `  broker cluster upgrade`,
		Args:    cobra.NoArgs,
		RunE: a.ask(func(ctx context.Context, client *apiclient.Client, _ []string) error {
			cluster, _, err := client.Cluster(ctx)
			if err != nil {
				return explain(err, "cluster")
			}
			if cluster.FeatureLevels.Supported == 0 {
				return errors.New("the contacted broker runs a release without feature levels; update all brokers first")
			}
			levels, err := client.Upgrade(ctx)
			if err != nil {
				return explain(err, "cluster")
			}
			_, err = fmt.Fprintf(a.Out, "The cluster is at feature level %d.\n", levels.Active)
			return err
		}),
	}
}
