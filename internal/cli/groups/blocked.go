package groups

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/topology"
)

func (a commands) groupsBlockedCommand() *cobra.Command {
	get := func(client *apiclient.Client, ctx context.Context, group string) (blockedView, json.RawMessage, error) {
		detail, _, err := client.Group(ctx, group)
		if err != nil { // a misspelled name has no reports either
			return blockedView{}, nil, err
		}
		list, raw, err := client.Blocked(ctx, group)
		return blockedView{group: group, list: list, detail: detail}, raw, err
	}
	return command.Describe(a.conn, &cobra.Command{
		Use: "blocked GROUP...", Short: "Show the records that a group's members fail on or are stuck in",
		Long: `Show the records that hold up a group's partitions, with the error, the line and
the member's host. The Skein libraries report a record once it has failed, or
its call has run for 10 seconds. Topics that you may not read are left out.`,
		Example: `  broker groups blocked billing
  broker groups blocked billing --json | jq -r '.blocked[].error'`,
	}, kindGroup, get, func(v blockedView) error {
		if len(v.list.Records) == 0 {
			fmt.Fprintf(a.Out, "No member of %s reports a blocked record in a topic that you may read.\n", v.group)
			a.Notef("Kafka clients and workers of queues report none.")
		}
		return a.PrintText(a.blockedText(v, ""), v.warning())
	})
}

// blockedView holds the reports of a group's members, or why they are unknown.
type blockedView struct {
	group  string
	list   topology.BlockedList
	detail topology.GroupDetail // zero if it is unknown
	err    error
}

// fetchBlocked gets the reports for a command that shows more than these, and so must not fail.
func fetchBlocked(ctx context.Context, client *apiclient.Client, group string, members int) blockedView {
	v := blockedView{group: group}
	if members == 0 {
		return v
	}
	v.list, _, v.err = client.Blocked(ctx, group)
	if len(v.list.Records) > 0 {
		v.detail, _, _ = client.Group(ctx, group) // without it, a skip is offered for every record
	}
	return v
}

// state returns the parts of v whose change --watch shows.
func (v blockedView) state() (lines []string) {
	for _, r := range v.list.Records {
		lines = append(lines, fmt.Sprint(r.Topic, r.Partition, r.Offset, r.Attempts, r.Error, v.detail.HasPassed(&r)))
	}
	return lines
}

// maxBlockedShown keeps a failure of every partition from burying the rest of a description.
const maxBlockedShown = 5

// blockedText has a paragraph for each record. If they follow other output, separator is a newline,
// and only the first few are included.
func (a commands) blockedText(v blockedView, separator string) string {
	records := v.list.Records
	if separator != "" {
		records = records[:min(len(records), maxBlockedShown)]
	}
	var out strings.Builder
	for _, r := range records {
		out.WriteString(separator + a.blockedFields(&v, &r).String())
		separator = "\n"
	}
	if more := len(v.list.Records) - len(records); more > 0 {
		fmt.Fprintf(&out, "\nFor %d more, see 'broker groups blocked %s'.\n", more, shellWord(v.group))
	}
	return out.String()
}

// warning says why the list may be incomplete, or is "".
func (v blockedView) warning() string {
	switch {
	case v.err != nil:
		return "blocked records are unknown: " + command.FirstLine(v.err)
	case v.list.Incomplete:
		return "blocked records may be missing, because a broker is unreachable or short of space, or you may not read their topic."
	}
	return ""
}

func (a commands) blockedFields(v *blockedView, r *topology.BlockedRecord) *command.Table {
	position := fmt.Sprintf("%s/%d at offset %d", r.Topic, r.Partition, r.Offset)
	if r.Records > 1 {
		position += fmt.Sprintf(", the first of a batch of %d", r.Records)
	}
	t := command.Fields([2]string{"Blocked", position})
	if r.Error == "" {
		t.Row("Error", "none; the call has not returned")
	} else {
		t.Row("Error", command.PrintableID(r.Error))
	}
	if r.Location != "" {
		t.Row("At", command.PrintableID(r.Location))
	}
	t.Row("Attempts", strconv.Itoa(r.Attempts)+" in "+a.Ago(r.Since))
	t.Row("Host", command.PrintableID(r.Host))
	t.Row("Member", command.PrintableID(r.Member))
	if v.detail.HasPassed(r) {
		t.Row("Passed", "yes; if the record is still listed in a minute, its call hangs: restart the member")
		return t
	}
	offset := command.Decimal(r.Offset)
	if r.Records > 1 { // the first record may be a good one
		offset = "OFFSET"
		t.Row("To find it", fmt.Sprintf("broker consume %s --partition %d --offset %d --num %d --json --decode", r.Topic, r.Partition, r.Offset, r.Records))
	}
	t.Row("To give up", fmt.Sprintf("broker groups skip %s --topic %s --partition %d --offset %s --dead-letter", shellWord(v.group), r.Topic, r.Partition, offset))
	return t
}

var plainWord = regexp.MustCompile(`^[\w.:/@-]+$`)

// shellWord quotes a name for a command that the user will copy.
func shellWord(name string) string {
	if plainWord.MatchString(name) {
		return name
	}
	return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
}

// describedGroup is what "groups describe" shows.
type describedGroup struct {
	detail  topology.GroupDetail
	blocked blockedView
}

func fetchDescription(client *apiclient.Client, ctx context.Context, name string) (describedGroup, json.RawMessage, error) {
	detail, raw, err := client.Group(ctx, name)
	g := describedGroup{detail: detail}
	if err == nil && detail.Kafka == nil && detail.Queue == nil {
		g.blocked = fetchBlocked(ctx, client, name, len(detail.Members))
	}
	return g, raw, err
}

func (a commands) printDescription(g describedGroup) error {
	if err := a.describeGroup(g.detail); err != nil {
		return err
	}
	return a.PrintText(a.blockedText(g.blocked, "\n"), g.blocked.warning())
}

// checkSkipTarget fails if the partition is blocked before the record of r. A member has fetched many
// records after the one that it fails on, so a mistyped offset would give up a good one.
func checkSkipTarget(ctx context.Context, client *apiclient.Client, group string, r topology.SkipRequest) error {
	list, _, _ := client.Blocked(ctx, group) // a skip needs no report
	var err error
	for _, blocked := range list.Records {
		if blocked.Topic != r.Topic || blocked.Partition != r.Partition {
			continue
		}
		if r.Offset < blocked.End() {
			return nil
		}
		err = fmt.Errorf("%s/%d is blocked at offset %d, not %d; nothing was skipped. To give up offset %d anyway, add --force",
			r.Topic, r.Partition, blocked.Offset, r.Offset, r.Offset)
	}
	return err
}

func (a commands) groupsSkipCommand() *cobra.Command {
	var r topology.SkipRequest
	var partition int
	var offset int64
	var force, yes bool
	c := &cobra.Command{
		Use: "skip GROUP --topic TOPIC --partition N --offset N", Short: "Skip or dead-letter the record that holds up a group",
		Long: `Make a group give up one record, while its members keep running. They continue
with the next record within seconds, or when a call that hangs has ended.

With --dead-letter, the record is copied to the group's dead-letter topic, from
which 'broker groups dlq' can redeliver it. Otherwise the command asks first.

The command fails, and changes nothing, if the group has already passed the
record or has not received it yet. Without --force, it also fails if a member
reports an earlier record of the partition. 'broker groups blocked' names it.`,
		Example: `  broker groups skip billing --topic orders --partition 3 --offset 17 --dead-letter`,
		Args:    cobra.ExactArgs(1),
	}
	command.YesFlag(c, &yes)
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
		for _, name := range []string{"topic", "partition", "offset"} {
			if !c.Flags().Changed(name) {
				return command.Usagef(c, "--%s is required", name)
			}
		}
		if partition < 0 || partition > math.MaxInt32 {
			return command.Usagef(c, "invalid --partition %d: out of range", partition)
		}
		if offset < 0 {
			return command.Usagef(c, "invalid --offset %d: must be 0 or greater", offset)
		}
		r.Partition = topology.Partition(partition)
		r.Offset = topology.Offset(offset)
		if !force {
			if err := checkSkipTarget(ctx, client, args[0], r); err != nil {
				return err
			}
		}
		question := fmt.Sprintf("Group %s then never processes 1 record, offset %d of %s/%d. Skip it?", args[0], r.Offset, r.Topic, r.Partition)
		if err := a.Confirm(ctx, yes || r.DeadLetter, question); err != nil {
			return err
		}
		if err := client.SkipRecord(ctx, args[0], r); err != nil {
			return command.Explain(err, "group "+args[0])
		}
		fmt.Fprintf(a.Out, "Group %s skips offset %d of %s/%d.\n", args[0], r.Offset, r.Topic, r.Partition)
		if r.DeadLetter {
			fmt.Fprintf(a.Out, "The record becomes a dead letter; see 'broker groups dlq %s'.\n", shellWord(args[0]))
		}
		return nil
	})
	f := c.Flags()
	f.StringVarP(&r.Topic, "topic", "t", "", "`TOPIC` of the record")
	f.IntVarP(&partition, "partition", "p", 0, "partition `N` of the record")
	f.Int64Var(&offset, "offset", 0, "offset `N` of the record")
	f.BoolVar(&r.DeadLetter, "dead-letter", false, "copy the record to the group's dead-letter topic")
	f.BoolVar(&force, "force", false, "give up the record even if the partition is blocked at an earlier one")
	return c
}
