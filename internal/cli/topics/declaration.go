package topics

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/preview"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Plan returns the change that makes the cluster match the entry of a file, after the broker has validated
// it. If the command is unattended, so that nobody can confirm it, the change leaves out the settings that
// would keep fewer records.
func (w Definition) Plan(ctx context.Context, client *apiclient.Client, unattended bool) (Change, error) {
	existing, _, err := client.Topic(ctx, w.name)
	if apiclient.StatusOf(err) == http.StatusNotFound {
		topic := w.newTopic()
		change := Change{Name: w.name, Action: "create", Config: topic.Config, created: topic}
		return change, client.ValidateNewTopic(ctx, topic)
	}
	if err != nil {
		return Change{}, err
	}
	if unattended {
		return planWithoutLoss(ctx, client, existing, w)
	}
	change, err := planUpdate(ctx, client, existing, w)
	if err == nil && change.Action == "change" {
		change.lowered, _ = preview.KeptSettings(existing, change.next) // a confirmation resolves any conflict
	}
	return change, err
}

// planWithoutLoss is planUpdate without the settings that a declaration must leave as they are.
func planWithoutLoss(ctx context.Context, client *apiclient.Client, existing core.TopicInfo, w Definition) (Change, error) {
	// Explicit values are left out before the dry run, because they may contradict the topic's later settings.
	kept, err := preview.KeptSettings(existing, w.valuesOver(existing.EffectiveConfig))
	if err != nil {
		return Change{}, err
	}
	change, err := planUpdate(ctx, client, existing, w.without(kept))
	change.Kept = kept
	if err != nil || change.Action != "change" {
		return change, err
	}

	// Only the dry run shows the value of a default.
	resets, err := preview.KeptSettings(existing, change.next)
	if err != nil || len(resets) == 0 {
		return change, err
	}
	kept = slices.Concat(kept, resets)
	change, err = planUpdate(ctx, client, existing, w.without(kept))
	change.Kept = kept
	return change, err
}

// valuesOver returns config with the settings of w, except those that restore a default.
func (w Definition) valuesOver(config topology.TopicConfig) topology.TopicConfig {
	var patch topology.TopicPatch
	for field, value := range withoutNull(w.config) {
		s, _ := findSetting(field)
		s.Set(&patch, value)
	}
	return patch.Apply(config)
}

func (w Definition) without(fields []string) Definition {
	w.config = maps.Clone(w.config)
	for _, field := range fields {
		delete(w.config, field)
	}
	return w
}

// Compacts reports whether the change creates a compacted topic, or changes one that is compacted afterward.
func (c Change) Compacts() bool {
	created := Definition{config: c.created.Config}.valuesOver(topology.TopicConfig{})
	return created.Compacts() || c.next.Compacts()
}

// WarnOfDifferences calls warn for each part of the topic's definition that the change leaves out.
func (c Change) WarnOfDifferences(warn func(string)) {
	if c.ExtraPartitions > 0 {
		warn(fmt.Sprintf("topic %s keeps its %d partitions, because partitions cannot be removed; write \"partitions: %[2]d\" in the file",
			c.Name, c.existing.Partitions))
	}
	for _, field := range c.Kept {
		s, _ := findSetting(field)
		value := preview.SettingValue(s, s.Value(c.existing.Config), s.Value(c.existing.EffectiveConfig), noLimit)
		warn(fmt.Sprintf("topic %s keeps %s %s, because the file's value can delete records; "+
			"write the topic's value in the file, or change it with 'broker topics config'", c.Name, s.Flag, value))
	}
}
