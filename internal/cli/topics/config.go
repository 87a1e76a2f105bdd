package topics

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/preview"
	"github.com/skeinmq/skein/internal/core/topology"
)

func (a commands) topicsConfigCommand() *cobra.Command {
	var partitions int
	var dryRun, asJSON, yes bool
	var settings settingFlags
	c := &cobra.Command{
		Use: "config TOPIC...", Short: "Show or change topic settings",
		Long: `Show topic settings, after applying any given as flags. The value "default"
restores the broker's default, and "none" removes a limit. Every topic is
checked before the first is changed.

A lower retention limit deletes records within seconds. So can compaction, and
turning off --retain-unsettled. The command prints the old values and how many
records go, and asks first. --dry-run only prints.

--partitions adds partitions, which moves most keys. It does not ask, and cannot
be undone. Existing records stay where they are. Groups and ordered queues
finish those before they get the keys' new records, so one unfinished record can
hold up many other keys. --keep-key-order=false ends that wait. A compacted topic
can get more partitions only while it is empty.`,
		Example: `  broker topics config orders
  broker topics config orders --retention 3d --retention-bytes none
  broker topics config orders --retention-bytes 10GiB --dry-run
  broker topics config orders --partitions 24
  broker topics config orders payments --max-record-bytes default`,
		Args: cobra.MinimumNArgs(1),
	}
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, names []string) error {
		patch, err := settings.patch(c)
		if err == nil && c.Flags().Changed("partitions") {
			err = topology.CheckPartitions(partitions)
		}
		if err != nil {
			return command.Usage(c, err)
		}
		changing := len(patch) > 0 || partitions != 0
		if dryRun && !changing {
			return command.Usagef(c, "--dry-run needs a setting to change")
		}
		var wanted []Definition
		for _, name := range command.Distinct(names) {
			if err := topology.CheckTopicName(name, !changing); err != nil {
				return command.Usage(c, err)
			}
			wanted = append(wanted, Definition{name: name, partitions: partitions, config: patch})
		}
		if !changing {
			return a.configureTopics(ctx, client, wanted, nil, asJSON)
		}
		changes, err := planConfig(ctx, client, wanted)
		mayProceed := !dryRun && len(wanted) == 1 && (yes || command.IsTransient(err))
		switch {
		case err != nil && !mayProceed:
			return err
		case err != nil:
			return a.configureUnchecked(ctx, client, wanted[0], changes[0], yes, asJSON)
		case dryRun:
			return a.printPlan(changes, asJSON)
		}
		if err := ConfirmLoss(ctx, a.Env, changes, yes); err != nil {
			return err
		}
		return a.configureTopics(ctx, client, wanted, changes, asJSON)
	})
	c.Flags().BoolVar(&asJSON, "json", false, "print the topic's overrides and effective settings as JSON")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "show the changes and how many records they would delete, without applying them")
	command.YesFlag(c, &yes)
	c.Flags().IntVarP(&partitions, "partitions", "p", 0, "raise the partition count to this number")
	settings.register(c, true)
	return c
}

// planConfig is like planTopics, but the topics must exist, and a partition count is no minimum.
// After an error, the changes hold what is known.
func planConfig(ctx context.Context, client *apiclient.Client, wanted []Definition) (changes []Change, _ error) {
	err := command.CheckEach(wanted, func(w Definition) error {
		var change Change
		existing, _, err := client.Topic(ctx, w.name)
		if err == nil {
			change, err = planUpdate(ctx, client, existing, w)
		}
		if err == nil && change.ExtraPartitions > 0 {
			err = fmt.Errorf("topic %s has %d partitions, but %d are specified; partitions cannot be removed",
				w.name, change.existing.Partitions, w.partitions)
		}
		changes = append(changes, change)
		return command.Explain(err, "topic "+w.name)
	})
	return changes, err
}

// configureUnchecked changes a topic although its plan has failed. A dry run needs more of the cluster
// than the change does, and a lower limit is the way out of a full disk.
func (a commands) configureUnchecked(ctx context.Context, client *apiclient.Client, w Definition, partial Change, yes, asJSON bool) error {
	mayDelete := preview.AffectsRecords(w.config)
	unknownLoss := fmt.Sprintf("the dry run for topic %s failed, so it is unknown how many records the change deletes", w.name)
	if err := a.Confirm(ctx, yes || !mayDelete, "Apply, although "+unknownLoss+"?"); err != nil {
		return err
	}
	if err := a.configureTopics(ctx, client, []Definition{w}, []Change{partial}, asJSON); err != nil {
		return err
	}
	if mayDelete && yes {
		a.Warn(unknownLoss)
	}
	return nil
}

// configureTopics makes any changes, and prints the settings of each topic.
func (a commands) configureTopics(ctx context.Context, client *apiclient.Client, wanted []Definition, changes []Change, asJSON bool) error {
	for i, w := range wanted {
		if changes != nil {
			if _, err := client.UpdateTopic(ctx, w.name, w.partitions, w.config); err != nil {
				return command.Explain(err, "topic "+w.name)
			}
			if changes[i].Action == "change" {
				a.Notef("%s", changes[i].Text(false)) // the result shows only the new values
			}
		}
		topic, _, err := client.Topic(ctx, w.name)
		if err != nil {
			return command.Explain(err, "topic "+w.name)
		}
		if changes != nil && topic.Import.State == topology.ImportFollowing {
			a.Warn(fmt.Sprintf("topic %s is a mirror, so link %s restores each setting that its source has; change those there", w.name, topic.Import.Source))
		}
		if w.partitions != 0 {
			a.Notef("Topic %s now has %d partitions. %s", w.name, topic.Partitions, effectOnKeys(topic))
		}
		text := command.Fields(configRows(topic)...).String()
		if len(wanted) > 1 {
			text = topic.Name + "\n" + text
		}
		if i > 0 {
			text = "\n" + text
		}
		if err := a.PrintResult(asJSON, configReport{topic.Name, topic.Config, topic.EffectiveConfig}, text); err != nil {
			return err
		}
	}
	return nil
}

// effectOnKeys describes a topic that has been given a partition count.
func effectOnKeys(topic core.TopicInfo) string {
	if len(topic.Boundaries()) == 0 {
		return "No consumer waits for a key's older records in other partitions."
	}
	return "Groups and ordered queues get a key's new records after those from before this change, " +
		"so one unfinished record can hold up other keys. Kafka clients do not keep that order."
}

// configReport is the output of --json.
type configReport struct {
	Name      string               `json:"name"`
	Config    topology.TopicConfig `json:"config"`
	Effective topology.TopicConfig `json:"effectiveConfig"`
}
