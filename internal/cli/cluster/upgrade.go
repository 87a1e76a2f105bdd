package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/cobra"
)

func (a commands) clusterUpgradeCommand() *cobra.Command {
	var dryRun bool
	cmd := &cobra.Command{
		Use: "upgrade", Short: "Enable the features of this release after a rolling update",
		Long: `Raise the cluster to the latest feature level. Run it once every broker runs the
new release and you no longer need to roll back: afterwards an older release can
neither open a data directory nor join the cluster.

The command lists the stored topic configs that start to apply at the new level, for
the topics whose configs you may describe. Review them with --dry-run first.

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
			if levels.Supported == 0 {
				return errors.New("the contacted broker runs a release without feature levels; update all brokers first")
			}
			var changes string
			if levels.Active < topology.Level4 && levels.Supported >= topology.Level4 {
				topics, _, err := client.Topics(ctx)
				if err != nil {
					return command.Explain(err, "topics")
				}
				changes = level4Changes(topics)
			}
			if _, err := fmt.Fprint(a.Out, changes); err != nil {
				return err
			}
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
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "list the configs that would start to apply, without upgrading")
	return cmd
}

// level4Changes describes the topic configs that Level4 puts in force.
func level4Changes(topics []core.TopicInfo) string {
	var valid, invalid strings.Builder
	for _, t := range topics {
		for _, rule := range t.Config.StoredRules() {
			list := &invalid
			if rule.Valid {
				list = &valid
			}
			fmt.Fprintf(list, "  %s: %s=%s\n", t.Name, rule.Name, rule.Value)
		}
	}
	var text string
	if valid.Len() > 0 {
		text += "These stored topic configs start to apply:\n" + valid.String()
	}
	if invalid.Len() > 0 {
		text += "These are out of range and stay without effect:\n" + invalid.String()
	}
	return text
}
