package topics

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/preview"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Change is one step of a plan. It is also the JSON output of apply and of dry runs.
type Change struct {
	Name       string         `json:"name"`
	Action     string         `json:"action"`               // create, change, none
	Partitions int            `json:"partitions,omitempty"` // the new count if partitions are added
	Config     map[string]any `json:"config,omitempty"`

	// Previous has the values that were in effect for the settings in Config. It is nil for a new topic.
	Previous map[string]any `json:"previous,omitempty"`
	// ExtraPartitions is how many more partitions the topic has than its definition.
	ExtraPartitions int `json:"extraPartitions,omitempty"`
	// Kept names the settings that stay as they are, because nobody has confirmed their lower values.
	Kept []string `json:"kept,omitempty"`

	preview.RecordLoss

	created  apiclient.NewTopic   // for the action create
	existing core.TopicInfo       // for the other actions
	next     topology.TopicConfig // the effective settings afterward
	lowered  []string             // the settings of a file that need a confirmation
}

// planTopics returns the change for each wanted topic, after the broker has validated all of them.
func planTopics(ctx context.Context, client *apiclient.Client, wanted []Definition, unattended bool) ([]Change, error) {
	changes := []Change{}
	err := command.CheckEach(wanted, func(w Definition) error {
		change, err := w.Plan(ctx, client, unattended)
		changes = append(changes, change)
		return command.Explain(err, "topic "+w.name)
	})
	if err == nil {
		err = CheckNewTopics(ctx, client, changes)
	}
	return changes, err
}

// Apply makes the change.
func (c Change) Apply(ctx context.Context, client *apiclient.Client) (err error) {
	switch c.Action {
	case "create":
		_, _, err = client.CreateTopic(ctx, c.created)
	case "change":
		_, err = client.UpdateTopic(ctx, c.Name, c.Partitions, c.Config)
	}
	return err
}

// CheckNewTopics checks that the topics that a plan creates fit the partition limits together.
func CheckNewTopics(ctx context.Context, client *apiclient.Client, changes []Change) error {
	var created []apiclient.NewTopic
	for _, c := range changes {
		if c.Action == "create" {
			created = append(created, c.created)
		}
	}
	return checkTotalPartitions(ctx, client, created)
}

// checkTotalPartitions checks that new topics fit the partition limits together, by validating one
// topic as large as all of them. It counts only the partitions that were asked for explicitly.
func checkTotalPartitions(ctx context.Context, client *apiclient.Client, topics []apiclient.NewTopic) error {
	total := 0
	for _, t := range topics {
		total += t.Partitions
	}
	if len(topics) < 2 || total == 0 {
		return nil
	}
	err := client.ValidateNewTopic(ctx, apiclient.NewTopic{Name: topics[0].Name, Partitions: min(total, token.MaxSize)})
	switch {
	case err == nil:
		return nil
	case apiclient.ReasonOf(err) == topology.ReasonPartitionLimit:
		err = fmt.Errorf("the new topics have %d partitions together: %w", total, err)
	default:
		err = fmt.Errorf("cannot confirm that the %d partitions of the new topics fit: %w", total, err)
	}
	return errors.Join(err, command.ErrNothingChanged)
}

func (w Definition) newTopic() apiclient.NewTopic {
	return apiclient.NewTopic{Name: w.name, Partitions: w.partitions, Config: withoutNull(w.config)}
}

func planUpdate(ctx context.Context, client *apiclient.Client, existing core.TopicInfo, w Definition) (Change, error) {
	change := Change{Name: w.name, Action: "none", existing: existing}
	if w.partitions != 0 {
		change.ExtraPartitions = max(0, existing.Partitions-w.partitions)
	}
	if p := w.config["partitioner"]; p == nil { // the default applies only at creation
		w.config = maps.Clone(w.config)
		delete(w.config, "partitioner")
	} else if p != string(existing.Partitioner()) {
		return change, fmt.Errorf("the partitioner of topic %q is %s and cannot be changed", w.name, existing.Partitioner())
	}
	if w.config["keepKeyOrder"] == nil && len(existing.Boundaries()) > 0 { // only false turns it off
		w.config = maps.Clone(w.config)
		delete(w.config, "keepKeyOrder")
	}
	if w.partitions > existing.Partitions {
		change.Partitions = w.partitions
	}
	if change.Config = difference(w.config, configValues(existing.Config)); len(change.Config) == 0 && change.Partitions == 0 {
		return change, nil
	}
	change.Action = "change"
	current := effectiveValues(existing.EffectiveConfig)
	change.Previous = map[string]any{}
	for field := range change.Config {
		change.Previous[field] = current[field]
	}
	after, err := client.ValidateTopicUpdate(ctx, w.name, change.Partitions, change.Config)
	if err != nil {
		return change, err
	}
	change.next = after.EffectiveConfig
	change.RecordLoss = preview.TopicChange(existing, after, change.Config)
	change.AddReaders(ctx, command.PreviewSource{Client: client}, after)
	return change, nil
}

// effectiveValues is like configValues, but includes the switches that have no value. It leaves out an unset
// retainUnsettled, which acts as neither true nor false.
func effectiveValues(config topology.TopicConfig) map[string]any {
	values := configValues(config)
	for _, s := range topicSettings {
		isUnsetSwitch := s.Kind == topology.SwitchSetting && values[s.Name] == nil
		if isUnsetSwitch && s.Name != "retainUnsettled" {
			values[s.Name] = s.Name == "keepKeyOrder"
		}
	}
	return values
}

// ConfirmLoss asks whether to make the changes that may delete records, if there are any.
func ConfirmLoss(ctx context.Context, env *command.Env, changes []Change, yes bool) error {
	var previews strings.Builder
	for _, c := range changes {
		if c.MayDelete() || len(c.lowered) > 0 {
			fmt.Fprintln(&previews, c.Preview())
		}
	}
	switch {
	case previews.Len() == 0:
		return nil
	case slices.ContainsFunc(changes, Change.MayDelete):
		return env.Confirm(ctx, yes, previews.String()+"Apply, and delete these records?")
	}
	return env.Confirm(ctx, yes, previews.String()+"Apply, and keep fewer records from now on?")
}

// printPlan prints the result of a dry run.
func (a commands) printPlan(changes []Change, asJSON bool) error {
	var text strings.Builder
	for _, c := range changes {
		fmt.Fprintln(&text, c.Preview())
	}
	return a.PrintResult(asJSON, changes, text.String())
}

// Preview describes a planned change, and the records that it would delete.
func (c Change) Preview() string {
	lines := append([]string{c.Text(true)}, c.Sentences("would delete")...)
	if c.ExtraPartitions > 0 {
		declared := c.existing.Partitions - c.ExtraPartitions
		lines = append(lines, fmt.Sprintf("It has %d partitions instead of %d.", c.existing.Partitions, declared))
	}
	if len(c.lowered) > 0 {
		lines = append(lines, "Without a confirmation, these stay as they are: "+strings.Join(c.lowered, ", ")+".")
	}
	return strings.Join(lines, "\n  ")
}

// difference returns the settings in wanted that differ from current. A nil value equals an absent one.
func difference(wanted, current map[string]any) map[string]any {
	patch := maps.Clone(wanted)
	maps.DeleteFunc(patch, func(field string, value any) bool { return value == current[field] })
	return patch
}

// Text describes the change in one line.
func (c Change) Text(dryRun bool) string {
	word := map[string]string{"create": "created", "change": "changed", "none": "unchanged"}[c.Action]
	if dryRun && c.Action != "none" {
		word = "would be " + word
	}
	line := fmt.Sprintf("Topic %s %s", c.Name, word)
	if details := c.details(); details != "" {
		line += ": " + details
	}
	if !dryRun && c.MayDelete() {
		return line + ". " + strings.Join(c.Sentences("deletes"), " ")
	}
	return line + "."
}

// details lists the new values, each after the value that it replaces.
func (c Change) details() string {
	var parts []string
	if c.Partitions != 0 {
		parts = append(parts, fmt.Sprintf("partitions %d -> %d", c.existing.Partitions, c.Partitions))
	}
	own := configValues(c.existing.Config)
	for _, field := range slices.Sorted(maps.Keys(c.Config)) {
		s, _ := findSetting(field) // every field of a change comes from topicSettings
		text := preview.SettingValue(s, c.Config[field], s.Value(c.next), noLimit)
		if c.Action != "create" {
			text = preview.SettingValue(s, own[field], c.Previous[field], noLimit) + " -> " + text
		}
		parts = append(parts, s.Flag+" "+text)
	}
	return strings.Join(parts, ", ")
}
