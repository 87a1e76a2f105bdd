package groups

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/preview"
	"github.com/skeinmq/skein/internal/core/topology"
)

func checkGroupDeletion(ctx context.Context, client *apiclient.Client, name string) (string, error) {
	group, _, err := client.Group(ctx, name)
	if err == nil && len(group.Members) > 0 {
		return "", fmt.Errorf("group %s has live members; stop them, or wait for their sessions to time out", name)
	}
	return preview.Unfinished(group, ""), command.Explain(err, "group "+name)
}

func (a commands) groupsDeleteCommand() *cobra.Command {
	var yes, dryRun bool
	var topic string
	var idle time.Duration
	c := &cobra.Command{
		Use: "delete {GROUP... | --idle DURATION}", Aliases: []string{"rm"}, Short: "Delete groups and their committed offsets",
		Long: `Delete groups with their committed offsets, pending retries and settings. A group
with live members cannot be deleted. It asks first.

--idle selects every group that has no members and has not committed for that
long. That includes a stopped consumer of a quiet topic, so use --dry-run first.
It never selects a work queue.`,
		Example: `  broker groups delete billing --yes
  broker groups delete billing --topic old-orders
  broker groups delete --idle 30d --dry-run`,
	}
	c.Args = func(c *cobra.Command, names []string) error {
		byIdleTime := c.Flags().Changed("idle")
		switch {
		case !byIdleTime && dryRun:
			return errors.New("--dry-run needs --idle")
		case !byIdleTime:
			return cobra.MinimumNArgs(1)(c, names)
		case len(names) > 0:
			return errors.New("--idle selects the groups itself; name none")
		case c.Flags().Changed("topic"):
			return errors.New("--idle deletes whole groups; omit --topic")
		case idle < time.Second:
			return fmt.Errorf("invalid --idle %q: must be at least 1s", c.Flag("idle").Value)
		}
		return nil
	}
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, names []string) error {
		if idle > 0 {
			return a.deleteIdle(ctx, client, idle, dryRun, yes)
		}
		if c.Flags().Changed("topic") { // an empty name must not delete the whole group
			return a.deleteOffsets(ctx, client, names, topic, yes)
		}
		check := func(name string) (string, error) { return checkGroupDeletion(ctx, client, name) }
		remove := func(name string) error { return a.deleteGroup(ctx, client, name) }
		return a.DeleteEach(ctx, names, yes, "and all committed offsets", check, remove)
	})
	c.Flags().StringVarP(&topic, "topic", "t", "", "delete only the offsets and retries in this topic, which no member may read")
	c.Flags().Var(command.DurationFlag(&idle, 0), "idle", "delete all groups without members that have not committed for this long")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "only list the groups that --idle selects")
	command.YesFlag(c, &yes)
	return c
}

func (a commands) deleteGroup(ctx context.Context, client *apiclient.Client, name string) error {
	if err := client.DeleteGroup(ctx, name); err != nil {
		return command.Explain(liveMembersHint(err, "or wait for their sessions to time out"), "group "+name)
	}
	fmt.Fprintf(a.Out, "Group %s deleted.\n", name)
	return nil
}

func (a commands) deleteOffsets(ctx context.Context, client *apiclient.Client, groups []string, topic string, yes bool) error {
	err := topology.CheckTopicName(topic, false)
	if err != nil {
		return err
	}
	check := func(name string) (string, error) {
		group, _, err := client.Group(ctx, name)
		return preview.Unfinished(group, topic), command.Explain(err, "group "+name)
	}
	return a.DeleteEach(ctx, groups, yes, "from topic "+topic+", with the committed offsets there", check, func(name string) error {
		err := client.DeleteGroupTopic(ctx, name, topic)
		if err != nil {
			return fmt.Errorf("group %s: %w", name, err)
		}
		fmt.Fprintf(a.Out, "Deleted the offsets of group %s in topic %s.\n", name, topic)
		return nil
	})
}
