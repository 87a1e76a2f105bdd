package topics

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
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

A lower retention limit deletes records within seconds. --dry-run says how many,
and on a terminal the command asks first.

--partitions adds partitions. Existing records stay where they are, so a key's
new records may be consumed before its older ones.`,
		Example: `  broker topics config orders
  broker topics config orders --retention 3d --retention-bytes none
  broker topics config orders --retention-bytes 10GiB --dry-run
  broker topics config orders --partitions 24
  broker topics config orders payments --max-record-bytes default`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, names []string) error {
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
			client, err := a.conn.Client(c)
			if err != nil {
				return err
			}
			if dryRun || changing && (len(wanted) > 1 || a.CanAsk() && !yes) {
				changes, err := planTopics(c.Context(), client, wanted, false)
				if err != nil {
					return err
				}
				if dryRun {
					return a.printPlan(changes, asJSON)
				}
				if err := ConfirmLoss(c.Context(), a.Env, changes, yes); err != nil {
					return err
				}
			}
			return a.configureTopics(c.Context(), client, wanted, asJSON)
		},
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print the topic's overrides and effective settings as JSON")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "show the changes and how many records they would delete, without applying them")
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask before a change that deletes records")
	c.Flags().IntVarP(&partitions, "partitions", "p", 0, "raise the partition count to this number")
	settings.register(c, true)
	return c
}

func (a commands) configureTopics(ctx context.Context, client *apiclient.Client, wanted []Definition, asJSON bool) error {
	for i, w := range wanted {
		if len(w.config) > 0 || w.partitions != 0 {
			if _, err := client.UpdateTopic(ctx, w.name, w.partitions, w.config); err != nil {
				return command.Explain(err, "topic "+w.name)
			}
		}
		topic, _, err := client.Topic(ctx, w.name)
		if err != nil {
			return command.Explain(err, "topic "+w.name)
		}
		if w.partitions != 0 {
			a.Notef("Topic %s now has %d partitions. Adding partitions moves most keys; existing records stay in place.", w.name, topic.Partitions)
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

// configReport is the output of --json.
type configReport struct {
	Name      string               `json:"name"`
	Config    topology.TopicConfig `json:"config"`
	Effective topology.TopicConfig `json:"effectiveConfig"`
}
