package console

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// settingField is a topic setting in a form. An empty value selects the default.
type settingField struct {
	topology.Setting
	Value, Default string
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

// formatSetting returns a setting as Setting.Parse reads it, or "" if it is unset.
func formatSetting(c topology.TopicConfig, name string) string {
	s, _ := topology.FindTopicSetting(name)
	value := s.Value(c)
	switch n, isNumber := value.(int64); {
	case value == nil:
		return ""
	case !isNumber:
		return fmt.Sprint(value)
	case n < 0:
		return "unlimited"
	case s.Kind == topology.DurationSetting:
		return units.FormatDuration(time.Duration(n) * time.Millisecond)
	default:
		return units.FormatSize(n)
	}
}

// readPatch returns the differences between the form and t, and describes each in a line.
func readPatch(r *request, t topology.Topic) (patch topology.TopicPatch, changes string, _ error) {
	for _, f := range formSettings {
		old, text := formatSetting(t.Config, f.Name), strings.TrimSpace(r.Get(f.Name))
		if !r.Form.Has(f.Name) || text == old {
			continue
		}
		value, err := f.Parse(cmp.Or(text, "default"), false)
		if err != nil {
			return patch, "", core.Invalid("%s: %v", strings.ToLower(f.Label), err)
		}
		f.Set(&patch, value)
		changes += fmt.Sprintf("%s: %s → %s\n", f.Label, cmp.Or(old, "default"), cmp.Or(text, "default"))
	}
	if r.Get("partitions") != "" {
		n, err := r.number("partitions", 32)
		if err := cmp.Or(err, topology.CheckPartitions(int(n))); err != nil {
			return patch, "", err
		}
		if int(n) != t.Partitions {
			patch.Partitions = int(n)
		}
	}
	if patch.Partitions != 0 {
		order := orderAfterGrowth(patch.Apply(t.Config))
		changes += fmt.Sprintf("Partitions: %d → %d. Keys will map to different partitions. %s\n", t.Partitions, patch.Partitions, order)
	}
	return patch, changes, nil
}

func orderAfterGrowth(c topology.TopicConfig) string {
	if !c.AllowsReordering() {
		return "They keep their order, except with Kafka clients, so one unfinished record can hold up other keys. Writes pause briefly."
	}
	return "Without “Keep key order”, new records can overtake older ones of the same key."
}

type settingsView struct {
	Partitions        int // 0 for a new topic
	DefaultPartitions int
	Fields            []settingField
}

func settingsForm(r *request, t core.TopicInfo) settingsView {
	v := settingsView{Partitions: t.Partitions}
	for _, s := range formSettings {
		f := settingField{Setting: s, Value: formatSetting(t.Config, s.Name)}
		if f.Value == "" { // otherwise the broker's default is unknown
			f.Default = cmp.Or(formatSetting(t.EffectiveConfig, s.Name), s.Unset)
		}
		if r.in.PostForm.Has(f.Name) {
			f.Value = r.Get(f.Name)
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
	name := r.Get("topic")
	_, created, err := r.Broker.TopicAdmin.CreateTopic(r.ctx, r.Caller, name, patch.Partitions, patch.Apply(topology.TopicConfig{}))
	if err == nil && !created {
		err = fmt.Errorf("%w: topic %q already exists", topology.ErrConflict, name)
	}
	return link("/ui/topic", "topic", name, "done", "created"), err
}

func showSettings(r *request) (any, error) {
	t, err := describeTopic(r, r.Get("topic"))
	if err != nil {
		return nil, err
	}
	if err := authorizeSettings(r); err != nil {
		return nil, err
	}
	return settingsForm(r, t.TopicInfo), nil
}

// authorizeSettings guards the pages that show a topic's settings or compare a form with them.
func authorizeSettings(r *request) error {
	return r.authorize(core.OpDescribeConfigs, core.ResourceTopic, r.Get("topic"))
}

func updateTopic(r *request) (string, error) {
	t, err := r.Broker.Fetcher.FindTopic(r.ctx, r.Caller, r.Get("topic"))
	if err == nil {
		err = authorizeSettings(r)
	}
	if err != nil {
		return "", err
	}
	patch, changes, err := readPatch(r, t)
	if err != nil || changes == "" {
		return r.With(), err
	}
	if _, err := r.Broker.TopicAdmin.ValidateUpdateTopic(r.ctx, r.Caller, t.Name, patch); err != nil {
		return "", err
	}
	if err := r.confirm("Apply changes", changes+"\nRecords that retention or compaction removes cannot be restored."); err != nil {
		return "", err
	}
	_, err = r.Broker.TopicAdmin.UpdateTopic(r.ctx, r.Caller, t.Name, patch)
	return r.With("done", "saved"), err
}
