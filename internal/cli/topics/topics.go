// Package topics implements "broker topics". A command that changes several topics has the broker
// validate all of them before it changes the first.
package topics

import (
	"bufio"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/preview"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/cobra"
)

type commands struct {
	*command.Env
	conn *command.Connection
}

// Command returns "broker topics".
func Command(env *command.Env, conn *command.Connection) *cobra.Command {
	a := commands{env, conn}
	c := command.Group("topics", "Manage topics",
		`Manage topics. A topic is a named, partitioned log of records. Create one here,
or let the broker create it on the first produce request.`,
		a.topicsListCommand(), a.topicsDescribeCommand(), a.topicsRetentionCommand(), a.topicsCreateCommand(), a.topicsDeleteCommand(),
		a.topicsConfigCommand(), a.topicsApplyCommand())
	c.Aliases = []string{"topic"}
	return c
}

func (a commands) topicsListCommand() *cobra.Command {
	var asJSON, internal bool
	c := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List topics",
		Long: `List topics with their size and write rate. The size is that of one copy on the
brokers' disks, without the archive. The rate covers the last minute.`,
		Example: `  broker topics list
  broker topics list --json | jq -r '.topics[].name'`,
		Args: cobra.NoArgs,
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, _ []string) error {
			topics, raw, err := client.TopicsWithUsage(ctx)
			if err != nil {
				return command.Explain(err, "topics")
			}
			if asJSON {
				return a.PrintJSON(raw)
			}
			t := command.NewTable("NAME", ">PARTITIONS", ">SIZE", ">RECORDS/S", ">RETENTION", "ID")
			for _, topic := range topics {
				if internal || !topology.IsInternalTopic(topic.Name) {
					size, rate := usageOf(topic)
					t.Row(topic.Name, command.Decimal(topic.Partitions), size, rate, retentionOf(topic.TopicInfo), topic.ID.String())
				}
			}
			if n := len(slices.DeleteFunc(topics, func(t apiclient.ListedTopic) bool { return t.Import.State != topology.ImportRestoring })); n > 0 {
				defer a.Notef("Topics with an unfinished restore: %d, such as %s. They reject writes until 'broker restore' completes.", n, topics[0].Name)
			}
			return t.Write(a.Out)
		}),
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	c.Flags().BoolVar(&internal, "internal", false, "include internal topics")
	return c
}

func usageOf(t apiclient.ListedTopic) (size, rate string) {
	if t.Usage == nil {
		return "unknown", "unknown"
	}
	size = command.FormatBytes(t.Usage.Bytes)
	perSecond := t.Usage.RecordsPerSecond
	if perSecond > 0 && perSecond < 10 { // a slow topic must not seem idle
		return size, fmt.Sprintf("%.2f", perSecond)
	}
	return size, command.Thousands(int64(perSecond))
}

func retentionOf(t core.TopicInfo) string {
	config := t.EffectiveConfig
	switch {
	case config.Deletes():
	case config.Compacts():
		return "by compaction"
	default:
		return "none"
	}
	var parts []string
	if config.RetentionMS != nil && *config.RetentionMS >= 0 {
		parts = append(parts, command.FormatDuration(time.Duration(*config.RetentionMS)*time.Millisecond))
	}
	if config.RetentionBytes != nil && *config.RetentionBytes >= 0 {
		parts = append(parts, topology.Setting{Kind: topology.SizeSetting}.Format(*config.RetentionBytes, noLimit))
	}
	switch {
	case len(parts) > 0:
		return strings.Join(parts, ", ")
	case config.RetentionMS == nil:
		return "default"
	}
	return "none"
}

func (a commands) topicsDescribeCommand() *cobra.Command {
	return command.Describe(a.conn, &cobra.Command{
		Use: "describe TOPIC...", Short: "Show a topic with its settings and partitions",
		Example: `  broker topics describe orders
  broker topics describe orders --json | jq '[.logs[].highWatermark] | add'`,
	}, "topic", (*apiclient.Client).Topic, a.describeTopic)
}

func unlessUnknown(isUnknown bool, value string) string {
	if isUnknown {
		return "unknown"
	}
	return value
}

// topicTotals formats the number of records in a topic, and their size.
func topicTotals(topic core.TopicInfo) (records, size string) {
	var count, bytes int64
	var endUnknown, sizeUnknown bool
	for _, l := range topic.Logs {
		count += topic.RecordsIn(l)
		bytes += l.Bytes
		endUnknown = endUnknown || l.EndUnknown
		sizeUnknown = sizeUnknown || l.SizeUnknown
	}
	return unlessUnknown(endUnknown, command.Thousands(count)), unlessUnknown(sizeUnknown, command.FormatBytes(bytes))
}

func (a commands) describeTopic(topic core.TopicInfo) error {
	out := bufio.NewWriter(a.Out)
	records, size := topicTotals(topic)
	rows := [][2]string{
		{"Name", topic.Name}, {"Id", topic.ID.String()}, {"Partitions", command.Decimal(topic.Partitions)},
		{"Records", records}, {"Size", size}, {"Created", command.FormatTime(topic.Created)},
	}
	if topic.Creator != "" {
		rows = append(rows, [2]string{"Creator", topic.Creator})
	}
	rows = append(rows, configRows(topic)...)
	if w := topic.ProduceWarning; w != nil {
		rows = append(rows, [2]string{"Produce warning", fmt.Sprintf("%s (broker %d, %s)", w.Text, w.Broker, command.FormatTime(w.Time))})
	}
	fmt.Fprint(out, command.Fields(rows...))
	t := command.NewTable(">PARTITION", ">LEADER", ">GENERATION", ">START", ">END", ">RECORDS", ">SIZE", ">SEGMENTS")
	for _, l := range topic.Logs {
		t.Row(command.Decimal(l.Partition), command.Optional(l.Leader), command.Optional(l.Generation),
			unlessUnknown(l.EndUnknown, command.Decimal(l.Start)),
			unlessUnknown(l.EndUnknown, command.Decimal(l.HighWatermark)),
			unlessUnknown(l.EndUnknown, command.Decimal(topic.RecordsIn(l))),
			unlessUnknown(l.SizeUnknown, command.FormatBytes(l.Bytes)),
			unlessUnknown(l.SizeUnknown, command.Decimal(l.Segments)))
	}
	fmt.Fprint(out, "\n", t)
	if topic.EffectiveConfig.Compacts() {
		fmt.Fprintln(out, "The counts include the records that compaction has removed.")
	}
	if topic.Config.RetainsUnsettled() {
		fmt.Fprintf(out, "Unfinished jobs keep its records; see 'broker topics retention %s'.\n", topic.Name)
	}
	if topic.Import.State == topology.ImportRestoring {
		fmt.Fprintln(out, "Its restore is unfinished: it may lack records, and rejects writes until 'broker restore' completes.")
	}
	if topic.Import.IsRetired() {
		fmt.Fprintf(out, "It keeps the records of %s, which the source of link %s has deleted.\n", topic.Import.FormerName, topic.Import.RetiredBy())
	}
	for _, l := range topic.Logs {
		if l.EndUnknown {
			fmt.Fprintf(out, "Partition %d: its leader did not respond, so it may have more records.\n", l.Partition)
		}
		if l.StableOffset != nil {
			fmt.Fprintf(out, "Partition %d: an open transaction holds readers at offset %d; see 'broker transactions list'.\n", l.Partition, *l.StableOffset)
		}
		for _, d := range l.Damaged {
			fmt.Fprintf(out, "Partition %d: records %d to %d are damaged on disk and are skipped.\n", l.Partition, d.From, d.To-1)
		}
	}
	return out.Flush()
}

func (a commands) topicsCreateCommand() *cobra.Command {
	var partitions int
	var asJSON bool
	var settings settingFlags
	c := &cobra.Command{
		Use: "create TOPIC...", Short: "Create topics",
		Long: `Create topics. An existing topic is an error only if its settings differ.

The partition count determines each key's partition and limits how many group
members can consume in parallel. 'broker topics config --partitions' raises it.`,
		Example: `  broker topics create orders
  broker topics create events --partitions 24 --retention 3d --retention-bytes 10GiB
  broker topics create audit --retention none`,
		Args: cobra.MinimumNArgs(1),
	}
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, names []string) error {
		config, err := settings.patch(c)
		if err != nil {
			return command.Usage(c, err)
		}
		var topics []apiclient.NewTopic
		for _, name := range command.Distinct(names) {
			if err := topology.CheckTopicName(name, false); err != nil {
				return command.Usage(c, err)
			}
			topics = append(topics, apiclient.NewTopic{Name: name, Partitions: partitions, Config: withoutNull(config)})
		}
		if err := topology.CheckPartitions(partitions); err != nil && partitions != 0 {
			return command.Usage(c, err)
		}
		if len(topics) > 1 {
			if err := checkCreations(ctx, client, topics); err != nil {
				return err
			}
		}
		for _, t := range topics {
			topic, created, err := client.CreateTopic(ctx, t)
			if err != nil {
				return command.Explain(conflictHint(err, t.Name), "topic "+t.Name)
			}
			state := "exists"
			if created {
				state = "created"
			}
			text := fmt.Sprintf("Topic %s %s: %s, retention %s.\n",
				topic.Name, state, units.Count(topic.Partitions, "partition"), retentionOf(topic))
			if err := a.PrintResult(asJSON, topic, text); err != nil {
				return err
			}
		}
		return nil
	})
	c.Flags().IntVarP(&partitions, "partitions", "p", 0, "partition count, 1 to 12288 (0 or omitted: the broker's setting)")
	c.Flags().BoolVar(&asJSON, "json", false, "print the topics as JSON")
	settings.register(c, false)
	return c
}

// checkCreations returns the errors that creating the topics would return.
func checkCreations(ctx context.Context, client *apiclient.Client, topics []apiclient.NewTopic) error {
	var missing []apiclient.NewTopic
	err := command.CheckEach(topics, func(t apiclient.NewTopic) error {
		if _, _, err := client.Topic(ctx, t.Name); err == nil {
			_, _, err = client.CreateTopic(ctx, t) // only compares the settings
			return command.Explain(conflictHint(err, t.Name), "topic "+t.Name)
		}
		missing = append(missing, t)
		return command.Explain(client.ValidateNewTopic(ctx, t), "topic "+t.Name)
	})
	if err != nil {
		return err
	}
	return checkTotalPartitions(ctx, client, missing)
}

// conflictHint adds a hint to the error for a topic that exists with other settings.
func conflictHint(err error, name string) error {
	if apiclient.ReasonOf(err) == topology.ReasonTopicExists {
		return fmt.Errorf("%w\nSee 'broker topics describe %s'; change settings with 'broker topics config %s'", err, name, name)
	}
	return err
}

func (a commands) topicsDeleteCommand() *cobra.Command {
	var yes, ifExists bool
	c := &cobra.Command{
		Use: "delete TOPIC...", Aliases: []string{"rm"}, Short: "Delete topics, their records and committed offsets",
		Long: `Delete topics, including their records and every group's committed offsets on
them. This cannot be undone. The command counts the records, names the queues,
groups and schedules that use each topic, and asks first.`,
		Example: `  broker topics delete orders --yes`,
		Args:    cobra.MinimumNArgs(1),
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, names []string) error {
			check := func(name string) (string, error) { return checkDeletion(ctx, client, name, ifExists) }
			return a.DeleteEach(ctx, names, yes, "and all committed offsets", check, func(name string) error {
				if err := client.DeleteTopic(ctx, name); err == nil {
					fmt.Fprintf(a.Out, "Topic %s deleted.\n", name)
				} else if !ifExists || apiclient.StatusOf(err) != 404 {
					return command.Explain(err, "topic "+name)
				}
				return nil
			})
		}),
	}
	command.YesFlag(c, &yes)
	c.Flags().BoolVar(&ifExists, "if-exists", false, "ignore topics that do not exist")
	return c
}

// checkDeletion returns what goes with a topic.
func checkDeletion(ctx context.Context, client *apiclient.Client, name string, ifExists bool) (string, error) {
	if err := topology.CheckTopicName(name, false); err != nil {
		return "", err
	}
	items, _, err := preview.TopicDeletion(ctx, command.PreviewSource{Client: client}, name)
	if ifExists && apiclient.StatusOf(err) == 404 {
		return "", command.ErrAlreadyDeleted
	}
	return strings.Join(items, "; "), command.Explain(err, "topic "+name)
}
