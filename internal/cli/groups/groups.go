// Package groups implements "broker groups": members, lag, committed offsets, retry settings and
// dead letters of consumer groups. It also provides the commands that work queues share with them.
package groups

import (
	"bufio"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/spf13/cobra"
)

// The kinds of subject that the shared commands take, as errors name them.
const (
	kindGroup = "group"
	kindQueue = "queue"
)

type commands struct {
	*command.Env
	conn *command.Connection
}

// Command returns "broker groups".
func Command(env *command.Env, conn *command.Connection) *cobra.Command {
	a := commands{env, conn}
	c := command.Group("groups", "Inspect and manage consumer groups",
		`Inspect and manage consumer groups. A group's members share the partitions of
its topics, and the group has one committed offset per partition.
For work queues, see 'broker queues'.`,
		a.groupsListCommand(), a.groupsDescribeCommand(), a.groupsLagCommand(), a.groupsSeekCommand(), a.groupsConfigCommand(), a.groupsDLQCommand(), a.groupsDeleteCommand())
	c.AddCommand(a.groupsBlockedCommand(), a.groupsSkipCommand())
	c.Aliases = []string{"group"}
	return c
}

func (a commands) groupsListCommand() *cobra.Command {
	c := command.List(a.conn, "groups", (*apiclient.Client).Groups, func(groups []topology.GroupSummary) *command.Table {
		t := command.NewTable("NAME", ">MEMBERS", ">LAG", "TOPICS")
		for _, g := range groups {
			t.Row(g.Name, strconv.Itoa(g.Members), summaryLag(g), strings.Join(g.Topics, ","))
		}
		return t
	})
	c.Short = "List groups with their member count and lag"
	c.Example = `  broker groups list
  broker groups list --json | jq -r '.groups[] | select(.lag > 1000) | .name'`
	return c
}

func (a commands) groupsDescribeCommand() *cobra.Command {
	return command.Describe(a.conn, &cobra.Command{
		Use: "describe GROUP...", Short: "Show a group's members, committed offsets and lag",
		Example: `  broker groups describe billing
  broker groups describe billing --json | jq '[.partitions[].lag] | add'`,
	}, "group", fetchDescription, a.printDescription)
}

func (a commands) describeGroup(group topology.GroupDetail) error {
	out := bufio.NewWriter(a.Out)
	var total, retries int64
	isPartial := group.OmitsTopics || group.Incomplete || lag.HasLeftNoTrace(group.Summary())
	for _, p := range group.Partitions {
		total += p.Lag
		isPartial = isPartial || p.LagUnknown
		retries += int64(p.Retries)
	}
	rows := [][2]string{{"Name", group.Name}, {"Members", strconv.Itoa(len(group.Members))}, {"Lag", command.LowerBound(command.Thousands(total), total, isPartial)}}
	if retries > 0 { // they are not lag, but the group has not finished them
		rows = append(rows, [2]string{"Pending retries", command.Thousands(retries)})
	}
	if k := group.Kafka; k != nil {
		rows = append(rows, [2]string{"Protocol", strings.TrimSpace("kafka " + k.ProtocolType + " " + k.Protocol)}, [2]string{"State", k.State})
		if k.Type != "" {
			rows = append(rows, [2]string{"Type", k.Type + " (KIP-848)"})
		}
	}
	if group.Queue != nil {
		rows = append(rows, [2]string{"Type", "work queue (see 'broker queues describe')"})
	}
	fmt.Fprint(out, command.Fields(rows...))
	if len(group.Members) > 0 {
		fmt.Fprint(out, "\n", a.memberTable(group))
	}
	if len(group.Partitions) > 0 {
		t := command.NewTable("TOPIC", ">PARTITION", ">COMMITTED", ">END", ">LAG", ">RETRIES", "MEMBER")
		for _, p := range group.Partitions {
			t.Row(p.Topic, strconv.Itoa(int(p.Partition)), command.Optional(p.Committed), strconv.FormatInt(int64(p.End), 10),
				command.LowerBound(strconv.FormatInt(p.Lag, 10), p.Lag, p.LagUnknown), strconv.Itoa(p.Retries), p.Owner)
		}
		fmt.Fprint(out, "\n", t, describeWaits(group.Partitions))
	}
	defer a.warnStuckLetters(group)
	return out.Flush()
}

func (a commands) memberTable(group topology.GroupDetail) *command.Table {
	columns := []string{"MEMBER", ">PARTITIONS", "TOPICS", ">IDLE"}
	if group.Kafka != nil {
		columns = append(columns, "PROTOCOL", "INSTANCE", "PATTERN", "NOTE")
	}
	t := command.NewTable(columns...)
	for _, m := range group.Members {
		note := ""
		if m.Away {
			note = "stopped"
		}
		cells := []string{
			m.ID, strconv.Itoa(m.Partitions), strings.Join(m.Topics, ","), a.Ago(m.LastSeen),
			m.Protocol, command.PrintableID(m.InstanceID), command.PrintableID(m.Pattern), note,
		}
		t.Row(cells[:len(columns)]...)
	}
	return t
}

// describeWaits has a line for each partition that waits for others to keep its keys in order.
func describeWaits(partitions []topology.GroupPartition) string {
	var text strings.Builder
	for _, p := range partitions {
		if len(p.WaitsFor) > 0 {
			fmt.Fprintf(&text, "%s/%d %s.\n", p.Topic, p.Partition, p.WaitsFor)
		}
	}
	if text.Len() == 0 {
		return ""
	}
	return "\nTo keep each key in order after partitions were added:\n" + text.String() +
		"If order does not matter, 'broker topics config TOPIC --keep-key-order=false' ends the wait.\n"
}

// warnStuckLetters reports the dead letters that the brokers have failed to write.
func (a commands) warnStuckLetters(group topology.GroupDetail) {
	for _, p := range group.Partitions {
		if p.StuckDeadLetters > 0 {
			a.Notef("Warning: %s from %s/%d could not be written yet: %s",
				units.Count(p.StuckDeadLetters, "dead letter"), p.Topic, p.Partition, p.DeadLetterError)
		}
	}
}

// liveMembersHint adds a hint to the error for a group that has live members.
func liveMembersHint(err error, how string) error {
	if apiclient.ReasonOf(err) == topology.ReasonQueueInUse {
		return fmt.Errorf("%w\nSee 'broker queues describe'", err)
	} else if e, ok := errors.AsType[*apiclient.Error](err); ok && e.Status == 409 {
		e.Detail, _, _ = strings.Cut(e.Detail, "; stop them") // that advice is for HTTP clients
		return fmt.Errorf("%w\nStop its members first (see 'broker groups describe'), %s", err, how)
	}
	return err
}
