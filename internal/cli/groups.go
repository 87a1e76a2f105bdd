package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/cli/bench"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/apiclient"
	"github.com/spf13/cobra"
)

func (a *app) groupsCommand() *cobra.Command {
	c := Group("groups", "Inspect and manage consumer groups",
		`Inspect and manage consumer groups. A group's members share the partitions of
its topics, and the group has one committed offset per partition.`,
		a.groupsListCommand(), a.groupsDescribeCommand(), a.groupsLagCommand(), a.groupsSeekCommand(), a.groupsConfigCommand(), a.groupsDLQCommand(), a.groupsDeleteCommand())
	c.Aliases = []string{"group"}
	return c
}

func (a *app) groupsListCommand() *cobra.Command {
	var asJSON bool
	c := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List groups with their member count and lag",
		Example: `  broker groups list
  broker groups list --json | jq -r '.groups[] | select(.lag > 1000) | .name'`,
		Args: cobra.NoArgs,
		RunE: a.ask(func(ctx context.Context, client *apiclient.Client, _ []string) error {
			groups, raw, err := client.Groups(ctx)
			if err != nil {
				return explain(err, "groups")
			}
			if asJSON {
				return a.printJSON(raw)
			}
			t := newTable("NAME", ">MEMBERS", ">LAG", "TOPICS")
			for _, g := range groups {
				t.row(g.Name, strconv.Itoa(g.Members), strconv.FormatInt(g.Lag, 10), strings.Join(g.Topics, ","))
			}
			return t.write(a.Out)
		}),
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return c
}

func (a *app) groupsDescribeCommand() *cobra.Command {
	var asJSON bool
	c := &cobra.Command{
		Use: "describe GROUP...", Short: "Show a group's members, committed offsets and lag",
		Example: `  broker groups describe billing
  broker groups describe billing --json | jq '[.partitions[].lag] | add'`,
		Args: cobra.MinimumNArgs(1), ValidArgsFunction: a.completeGroups(0),
		RunE: a.ask(func(ctx context.Context, client *apiclient.Client, names []string) error {
			get := func(name string) (topology.GroupDetail, json.RawMessage, error) { return client.Group(ctx, name) }
			return describeEach(a, "group", names, asJSON, get, a.describeGroup)
		}),
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return c
}

func (a *app) describeGroup(group topology.GroupDetail) error {
	out := bufio.NewWriter(a.Out)
	var lag int64
	for _, p := range group.Partitions {
		lag += p.Lag
	}
	rows := [][2]string{{"Name", group.Name}, {"Members", strconv.Itoa(len(group.Members))}, {"Lag", bench.Thousands(lag)}}
	if k := group.Kafka; k != nil {
		rows = append(rows, [2]string{"Protocol", strings.TrimSpace("kafka " + k.ProtocolType + " " + k.Protocol)}, [2]string{"State", k.State})
		if k.Type != "" {
			rows = append(rows, [2]string{"Type", k.Type + " (KIP-848)"})
		}
	}
	if err := fields(out, rows...); err != nil {
		return err
	}
	if len(group.Members) > 0 {
		fmt.Fprintln(out)
		if err := a.memberTable(group).write(out); err != nil {
			return err
		}
	}
	if len(group.Partitions) > 0 {
		fmt.Fprintln(out)
		t := newTable("TOPIC", ">PARTITION", ">COMMITTED", ">END", ">LAG", ">RETRIES", "MEMBER")
		for _, p := range group.Partitions {
			t.row(p.Topic, strconv.Itoa(int(p.Partition)), offsetText(p.Committed), strconv.FormatInt(int64(p.End), 10),
				strconv.FormatInt(p.Lag, 10), strconv.Itoa(p.Retries), p.Owner)
		}
		if err := t.write(out); err != nil {
			return err
		}
	}
	defer a.warnStuckLetters(group)
	return out.Flush()
}

func (a *app) memberTable(group topology.GroupDetail) *table {
	columns := []string{"MEMBER", ">PARTITIONS", "TOPICS", ">IDLE"}
	if group.Kafka != nil {
		columns = append(columns, "PROTOCOL", "INSTANCE", "PATTERN", "NOTE")
	}
	t := newTable(columns...)
	for _, m := range group.Members {
		note := ""
		if m.Away {
			note = "stopped"
		}
		cells := []string{
			m.ID, strconv.Itoa(m.Partitions), strings.Join(m.Topics, ","), a.ago(m.LastSeen),
			m.Protocol, printableID(m.InstanceID), printableID(m.Pattern), note,
		}
		t.row(cells[:len(columns)]...)
	}
	return t
}

// warnStuckLetters reports the dead letters that the brokers have failed to write.
func (a *app) warnStuckLetters(group topology.GroupDetail) {
	for _, p := range group.Partitions {
		if p.StuckDeadLetters > 0 {
			a.note("Warning: %d dead letter(s) from %s/%d could not be written yet: %s", p.StuckDeadLetters, p.Topic, p.Partition, p.DeadLetterError)
		}
	}
}

func offsetText(o *topology.Offset) string {
	if o == nil {
		return "-"
	}
	return strconv.FormatInt(int64(*o), 10)
}

// ago is how long before now t was, to the second.
func (a *app) ago(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return formatDuration(max(0, a.Now().Sub(t)).Round(time.Second))
}

func formatTime(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.UTC().Format(time.RFC3339)
}

// liveHint says what to do about a group that is in use.
func liveHint(err error, how string) error {
	if apiclient.StatusOf(err) == 409 {
		return fmt.Errorf("%w\nStop its members first (see 'broker groups describe'), %s", err, how)
	}
	return err
}

func checkGroupDeletion(ctx context.Context, client *apiclient.Client, name string) error {
	group, _, err := client.Group(ctx, name)
	if err == nil && len(group.Members) > 0 {
		return fmt.Errorf("group %s has live members; stop them, or wait for their sessions to time out", name)
	}
	return explain(err, "group "+name)
}

func (a *app) groupsDeleteCommand() *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "delete GROUP...", Aliases: []string{"rm"}, Short: "Delete groups and their committed offsets",
		Long: `Delete groups with their committed offsets, pending retries and settings. A group
with live members cannot be deleted. On a terminal, asks for confirmation.`,
		Example: `  broker groups delete billing --yes`,
		Args:    cobra.MinimumNArgs(1), ValidArgsFunction: a.completeGroups(0),
		RunE: a.ask(func(ctx context.Context, client *apiclient.Client, names []string) error {
			if names = distinct(names); len(names) > 1 {
				if err := checkEach(names, func(name string) error { return checkGroupDeletion(ctx, client, name) }); err != nil {
					return err
				}
			}
			if err := a.confirm(ctx, yes, "Delete "+strings.Join(names, ", ")+" and all committed offsets?"); err != nil {
				return err
			}
			var failed error
			for _, name := range names {
				if err := client.DeleteGroup(ctx, name); err != nil {
					failed = errors.Join(failed, explain(liveHint(err, "or wait for their sessions to time out"), "group "+name))
					continue
				}
				fmt.Fprintf(a.Out, "Group %s deleted.\n", name)
			}
			return failed
		}),
	}
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return c
}
