package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/spf13/cobra"
)

func (a *app) topicsApplyCommand() *cobra.Command {
	var file string
	var dryRun, asJSON bool
	c := &cobra.Command{
		Use: "apply -f FILE", Short: "Create and update topics from a YAML or JSON file",
		Long: `Create the topics in a YAML or JSON file and update the settings of those that
exist. Topics and settings that the file omits are unchanged; "default" restores
the broker's default. A YAML file may hold several documents separated by "---".
A higher partition count adds partitions, which moves keys between partitions.

  topics:
    - name: orders
      partitions: 12
      config:
        retention: 7d          # or retentionMs: 604800000
        retentionBytes: 10GiB
        maxRecordBytes: 1MiB
        segmentBytes: 128MiB
        segmentAge: 24h        # or segmentMs
    - name: audit
      config: {retention: none}`,
		Example: `  broker topics apply -f topics.yaml --dry-run
  broker topics apply -f topics.yaml
  cat topics.yaml | broker topics apply -f -`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if file == "" {
				return usagef(c, "--file is required; use - for stdin")
			}
			wanted, err := a.readTopicsFile(file)
			if err != nil {
				return err
			}
			client, err := a.client(c)
			if err != nil {
				return err
			}
			ctx := c.Context()
			return a.applyTopics(ctx, client, wanted, dryRun, asJSON)
		},
	}
	c.Flags().StringVarP(&file, "file", "f", "", "YAML or JSON file; - is stdin")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "show the changes without applying them")
	c.Flags().BoolVar(&asJSON, "json", false, "print the changes as JSON")
	return c
}

// topicChange is what apply did, or would do.
type topicChange struct {
	Name       string         `json:"name"`
	Action     string         `json:"action"`               // create, change, none
	Partitions int            `json:"partitions,omitempty"` // the new count if partitions are added
	Config     map[string]any `json:"config,omitempty"`
}

func (a *app) applyTopics(ctx context.Context, client *apiclient.Client, wanted []wantedTopic, dryRun, asJSON bool) error {
	changes := []topicChange{}
	var failed error
	for _, w := range wanted {
		change, err := applyTopic(ctx, client, w, dryRun)
		if err != nil {
			failed = errors.Join(failed, explain(err, "topic "+w.name))
			continue
		}
		changes = append(changes, change)
		if !asJSON {
			fmt.Fprintln(a.Out, change.text(dryRun))
		}
	}
	if asJSON {
		return errors.Join(failed, a.printJSON(changes))
	}
	return failed
}

func applyTopic(ctx context.Context, client *apiclient.Client, w wantedTopic, dryRun bool) (topicChange, error) {
	change := topicChange{Name: w.name, Action: "none"}
	current, _, err := client.Topic(ctx, w.name)
	if apiclient.StatusOf(err) == http.StatusNotFound {
		change.Action, change.Config = "create", withoutNull(w.config)
		if !dryRun {
			_, _, err = client.CreateTopic(ctx, apiclient.NewTopic{Name: w.name, Partitions: w.partitions, Config: change.Config})
			return change, err
		}
		return change, nil
	}
	if err != nil {
		return change, err
	}
	if w.partitions != 0 && w.partitions < current.Partitions {
		return change, fmt.Errorf("topic %s has %d partitions, but the file specifies %d; partitions cannot be removed", w.name, current.Partitions, w.partitions)
	}
	if p, ok := w.config["partitioner"]; ok && cmp.Or[any](p, string(topology.PartitionerRing)) != string(current.Partitioner()) {
		return change, fmt.Errorf("the partitioner of topic %q is %s and cannot be changed", w.name, current.Partitioner())
	}
	if w.partitions > current.Partitions {
		change.Partitions = w.partitions
	}
	if change.Config = difference(w.config, configValues(current.Config)); len(change.Config) == 0 && change.Partitions == 0 {
		return change, nil
	}
	change.Action = "change"
	if !dryRun {
		_, err = client.UpdateTopic(ctx, w.name, change.Partitions, change.Config)
	}
	return change, err
}

// difference is what of wanted is not so now.
func difference(wanted, now map[string]any) map[string]any {
	patch := map[string]any{}
	for field, value := range wanted {
		current, set := now[field]
		if (value == nil && set) || (value != nil && (!set || value != current)) {
			patch[field] = value
		}
	}
	return patch
}

func (c topicChange) text(dryRun bool) string {
	word := map[string]string{"create": "created", "change": "changed", "none": "unchanged"}[c.Action]
	if dryRun && c.Action != "none" {
		word = "would be " + word
	}
	line := fmt.Sprintf("Topic %s %s", c.Name, word)
	var parts []string
	if c.Partitions != 0 {
		parts = append(parts, "partitions "+decimal(c.Partitions))
	}
	for _, field := range slices.Sorted(maps.Keys(c.Config)) {
		for _, s := range topicSettings {
			if s.field != field {
				continue
			}
			text := "default"
			if value := c.Config[field]; value != nil {
				text = s.show(value)
			}
			parts = append(parts, s.flag+" "+text)
		}
	}
	if len(parts) > 0 {
		line += ": " + strings.Join(parts, ", ")
	}
	return line + "."
}
