package topics

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
)

// Change is one step of a plan. It is also the JSON output of apply and of dry runs.
type Change struct {
	Name       string         `json:"name"`
	Action     string         `json:"action"`               // create, change, none
	Partitions int            `json:"partitions,omitempty"` // the new count if partitions are added
	Config     map[string]any `json:"config,omitempty"`

	// RecordsToDelete counts the records outside the new retention limits. It is nil if the limits
	// stay as they are, or if the broker could not count.
	RecordsToDelete *int64 `json:"recordsToDelete,omitempty"`
	// RecordsToCompact counts the records that the change exposes to compaction.
	RecordsToCompact int64 `json:"recordsToCompact,omitempty"`

	created          apiclient.NewTopic // for the action create
	changesRetention bool
	records          int64 // in the topic now
}

// planTopics returns the change for each wanted topic, after the broker has validated all of them.
func planTopics(ctx context.Context, client *apiclient.Client, wanted []Definition, create bool) ([]Change, error) {
	changes := []Change{}
	err := command.CheckEach(wanted, func(w Definition) error {
		change, err := w.Plan(ctx, client, create)
		changes = append(changes, change)
		return command.Explain(err, "topic "+w.name)
	})
	if err == nil {
		err = CheckNewTopics(ctx, client, changes)
	}
	return changes, err
}

// Plan returns the change that makes the cluster match w, after the broker has validated it. A missing
// topic is an error unless create is set.
func (w Definition) Plan(ctx context.Context, client *apiclient.Client, create bool) (Change, error) {
	existing, _, err := client.Topic(ctx, w.name)
	if create && apiclient.StatusOf(err) == http.StatusNotFound {
		topic := w.newTopic()
		change := Change{Name: w.name, Action: "create", Config: topic.Config, created: topic}
		return change, client.ValidateNewTopic(ctx, topic)
	}
	if err != nil {
		return Change{}, err
	}
	return planUpdate(ctx, client, existing, w)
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
	if err != nil && strings.Contains(err.Error(), "max-partitions") {
		return errors.Join(fmt.Errorf("the new topics have %d partitions together: %w", total, err), command.ErrNothingChanged)
	}
	return nil
}

func (w Definition) newTopic() apiclient.NewTopic {
	return apiclient.NewTopic{Name: w.name, Partitions: w.partitions, Config: withoutNull(w.config)}
}

func planUpdate(ctx context.Context, client *apiclient.Client, existing core.TopicInfo, w Definition) (Change, error) {
	change := Change{Name: w.name, Action: "none", records: recordCount(existing)}
	if w.partitions != 0 && w.partitions < existing.Partitions {
		return change, fmt.Errorf("topic %s has %d partitions, but %d are specified; partitions cannot be removed", w.name, existing.Partitions, w.partitions)
	}
	if p := w.config["partitioner"]; p == nil { // the default applies only at creation
		w.config = maps.Clone(w.config)
		delete(w.config, "partitioner")
	} else if p != string(existing.Partitioner()) {
		return change, fmt.Errorf("the partitioner of topic %q is %s and cannot be changed", w.name, existing.Partitioner())
	}
	if w.partitions > existing.Partitions {
		change.Partitions = w.partitions
	}
	if change.Config = difference(w.config, configValues(existing.Config)); len(change.Config) == 0 && change.Partitions == 0 {
		return change, nil
	}
	change.Action = "change"
	after, err := client.ValidateTopicUpdate(ctx, w.name, change.Partitions, change.Config)
	for field := range change.Config {
		if field == "retentionMs" || field == "retentionBytes" || field == "cleanupPolicy" {
			change.changesRetention, change.RecordsToDelete = true, after.RecordsToDelete
		}
	}
	if change.RecordsToDelete != nil {
		change.records = max(change.records, *change.RecordsToDelete) // a replica under repair reports too few
	}
	if after.EffectiveConfig.Compacts() && !existing.EffectiveConfig.Compacts() {
		change.RecordsToCompact = change.records
	}
	return change, err
}

func recordCount(topic core.TopicInfo) (n int64) {
	for _, l := range topic.Logs {
		n += topic.RecordsIn(l)
	}
	return n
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
	lines := []string{c.Text(true)}
	switch {
	case c.RecordsToDelete != nil && *c.RecordsToDelete == 0:
		lines = append(lines, fmt.Sprintf("  This would delete 0 of its %s.", command.Count(c.records, "record")))
	case c.RecordsToDelete != nil:
		lines = append(lines, fmt.Sprintf("  This would delete up to %s of its %s.", command.Thousands(*c.RecordsToDelete), command.Count(c.records, "record")))
	case c.changesRetention:
		lines = append(lines, fmt.Sprintf("  The cluster could not count how many of its %s this would delete.", command.Count(c.records, "record")))
	}
	if c.RecordsToCompact > 0 {
		lines = append(lines, fmt.Sprintf("  Compaction would delete up to %s, keeping the last of each key.", command.Count(c.RecordsToCompact, "record")))
	}
	return strings.Join(lines, "\n")
}

// ConfirmLoss asks on a terminal before changes that may delete stored records.
func ConfirmLoss(ctx context.Context, env *command.Env, changes []Change, yes bool) error {
	var question strings.Builder
	for _, c := range changes {
		uncounted := c.changesRetention && c.RecordsToDelete == nil && c.records > 0
		if uncounted || c.RecordsToDelete != nil && *c.RecordsToDelete > 0 || c.RecordsToCompact > 0 {
			fmt.Fprintln(&question, c.Preview())
		}
	}
	return env.Confirm(ctx, yes || question.Len() == 0, question.String()+"Apply, and delete these records?")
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
	var parts []string
	if c.Partitions != 0 {
		parts = append(parts, "partitions "+command.Decimal(c.Partitions))
	}
	for _, field := range slices.Sorted(maps.Keys(c.Config)) {
		s, _ := findSetting(field) // every field of a change comes from topicSettings
		text := "default"
		if value := c.Config[field]; value != nil {
			text = s.format(value)
		}
		parts = append(parts, s.flag+" "+text)
	}
	if len(parts) > 0 {
		line += ": " + strings.Join(parts, ", ")
	}
	return line + "."
}
