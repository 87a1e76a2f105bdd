package console

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/preview"
	"github.com/skeinmq/skein/internal/core/topology"
)

// settingField is a topic setting in a form. An empty value selects the default.
type settingField struct {
	topology.Setting
	State   editable
	Default string
}

func (f settingField) Choices() []string {
	if f.Kind == topology.SwitchSetting {
		return []string{"true", "false"}
	}
	return f.Keywords
}

// formSettings has the most used settings first.
var formSettings = topology.TopicSettings(
	"retentionMs", "retentionBytes", "retainUnsettled", "keepKeyOrder", "cleanupPolicy", "partitioner", "maxRecordBytes", "timestampType",
)

const noLimit = "unlimited"

// formatSetting returns a setting as Setting.ParseTyped reads it, or "" if it is unset.
func formatSetting(c topology.TopicConfig, name string) string {
	s, _ := topology.FindTopicSetting(name)
	if value := s.Value(c); value != nil {
		return s.Format(value, noLimit)
	}
	return ""
}

// readPatch returns the edits that would change t. config has their values by name, without the partitions.
func readPatch(r *request, t topology.Topic) (patch topology.TopicPatch, config map[string]any, _ error) {
	config = map[string]any{}
	for _, s := range formSettings {
		text, isEdited := r.edit(s.Name, formatSetting(t.Config, s.Name))
		if !isEdited {
			continue
		}
		value, err := s.ParseTyped(cmp.Or(text, "default"))
		if err != nil {
			return patch, nil, core.Invalid("%s: %v", strings.ToLower(s.Label), err)
		}
		if value != s.Value(t.Config) {
			s.Set(&patch, value)
			config[s.Name] = value
		}
	}
	if text, _ := r.edit("partitions", formatPartitions(t)); text != "" {
		n, err := r.number("partitions", 32)
		if err := cmp.Or(err, topology.CheckPartitions(int(n))); err != nil {
			return patch, nil, err
		}
		if int(n) != t.Partitions {
			patch.Partitions = int(n)
		}
	}
	return patch, config, nil
}

// formatPartitions returns "" for a new topic.
func formatPartitions(t topology.Topic) string {
	if t.Partitions == 0 {
		return ""
	}
	return strconv.Itoa(t.Partitions)
}

// describePatch has a line for each change. after is the result of the patch's dry run.
func describePatch(patch topology.TopicPatch, before, after core.TopicInfo) (lines []string) {
	for _, s := range formSettings {
		format := func(t core.TopicInfo) string {
			return preview.SettingValue(s, s.Value(t.Config), s.Value(t.EffectiveConfig), noLimit)
		}
		if s.IsChangedBy(patch) {
			lines = append(lines, fmt.Sprintf("%s: %s → %s", s.Label, format(before), format(after)))
		}
	}
	if patch.Partitions != 0 {
		order := orderAfterGrowth(patch.Apply(before.Config))
		lines = append(lines, fmt.Sprintf("Partitions: %d → %d. Keys will map to different partitions. %s", before.Partitions, patch.Partitions, order))
	}
	return lines
}

func orderAfterGrowth(c topology.TopicConfig) string {
	if !c.AllowsReordering() {
		return "They keep their order, except with Kafka clients, so one unfinished record can hold up other keys. Writes pause briefly."
	}
	return "Without “Keep key order”, new records can overtake older ones of the same key."
}

type settingsView struct {
	Partitions        int // 0 for a new topic
	PartitionsState   editable
	DefaultPartitions int
	Fields            []settingField
}

func settingsForm(r *request, t core.TopicInfo) settingsView {
	v := settingsView{Partitions: t.Partitions, PartitionsState: r.editable("partitions", formatPartitions(t.Topic))}
	for _, s := range formSettings {
		current := formatSetting(t.Config, s.Name)
		f := settingField{Setting: s, State: r.editable(s.Name, current)}
		if current == "" { // otherwise the broker's default is unknown
			f.Default = cmp.Or(formatSetting(t.EffectiveConfig, s.Name), s.Unset)
		}
		v.Fields = append(v.Fields, f)
	}
	return v
}

func showNewTopic(r *request) (any, error) {
	defaults := r.TopicDefaults()
	v := settingsForm(r, core.TopicInfo{EffectiveConfig: defaults.EffectiveConfig})
	v.DefaultPartitions = defaults.Partitions
	return v, nil
}

func createTopic(r *request) (string, error) {
	patch, _, err := readPatch(r, topology.Topic{})
	if err != nil {
		return "", err
	}
	name := r.typed("topic")
	config := patch.Apply(topology.TopicConfig{})
	t, created, err := r.Broker.TopicAdmin.CreateTopic(r.ctx, r.Caller, name, patch.Partitions, config)
	if err != nil {
		return "", err
	}
	if !created {
		return "", fmt.Errorf("%w: topic %q already exists, and was left as it is", topology.ErrConflict, name)
	}
	return r.finish(nil, firstPageOf(r, t.Topic), "Topic created with "+countOf(t.Partitions, "partition")+".")
}

// firstPageOf returns a page for a new topic that the caller can open.
func firstPageOf(r *request, t topology.Topic) string {
	switch {
	case !r.permits(core.OpDescribe, core.ResourceTopic, t.Name):
		return "/ui/topics"
	case !r.permits(core.OpRead, core.ResourceTopic, t.Name), t.Partitions > maxBrowsePartitions:
		return link("/ui/topic/partitions", "topic", t.Name)
	}
	return link("/ui/topic", "topic", t.Name)
}

func showSettings(r *request) (any, error) {
	t, err := describeSettings(r)
	if err != nil {
		return nil, err
	}
	return settingsForm(r, t), nil
}

func describeSettings(r *request) (core.TopicInfo, error) {
	t, err := r.Broker.Metadata.DescribeTopic(r.ctx, r.Caller, r.Get("topic"))
	if err != nil {
		return t, err
	}
	return t, r.authorize(core.OpDescribeConfigs, core.ResourceTopic, t.Name)
}

func updateTopic(r *request) (string, error) {
	t, err := describeSettings(r)
	if err != nil {
		return "", err
	}
	patch, config, err := readPatch(r, t.Topic)
	if err != nil {
		return "", err
	}
	if len(config) == 0 && patch.Partitions == 0 {
		return r.finishUnchanged("", settingsUnchanged)
	}
	after, err := r.Broker.TopicAdmin.ValidateUpdateTopic(r.ctx, r.Caller, t.Name, patch)
	if err != nil {
		return "", err
	}
	changes := describePatch(patch, t, after)
	loss := preview.TopicChange(t, after, config)
	ctx, cancel := context.WithTimeout(r.ctx, checkTimeout)
	defer cancel()
	loss.AddReaders(ctx, previewSource{r}, after)
	action := "Apply changes"
	if loss.MayDelete() {
		action = "Apply and delete records"
	}
	effect := strings.Join(changes, "\n") + "\n\n" + strings.Join(loss.Sentences("would delete"), " ")
	identity := []any{t.ID, changes, action}
	for _, victim := range loss.Victims {
		identity = append(identity, victim.Name)
	}
	question := &confirmation{Action: action, Effect: strings.TrimSpace(effect), Identity: identity, Loss: loss.AtMost()}
	if err := r.review(question); err != nil {
		return "", err
	}
	_, err = r.Broker.TopicAdmin.UpdateTopic(r.ctx, r.Caller, t.Name, patch)
	return r.finish(err, "", settingsSaved)
}
