package console

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// settingField is a topic setting in a form. An empty value selects the default.
type settingField struct {
	Name, Label, Hint string
	Value, Default    string
}

func (f settingField) Choices() []string {
	if isSwitch(f.Name) {
		return []string{"true", "false"}
	}
	return topology.SettingKeywords[f.Name]
}

func isSwitch(name string) bool {
	return name == "remoteStorage" || name == "retainUnsettled" || name == "keepKeyOrder"
}

var settingFields = []settingField{
	{Name: "retentionMs", Label: "Retention time", Hint: "For example 12h, 7d or unlimited."},
	{Name: "retentionBytes", Label: "Retention size", Hint: "Per partition, for example 10GiB."},
	{Name: "retainUnsettled", Label: "Keep unsettled jobs", Default: "false", Hint: "Retention waits until every queue has finished a record."},
	{Name: "keepKeyOrder", Label: "Keep key order", Default: "false", Hint: "Each key stays in order when partitions are added while this is on."},
	{Name: "cleanupPolicy", Label: "Cleanup policy", Hint: "Compaction keeps the last record of each key."},
	{Name: "partitioner", Label: "Partitioner", Hint: "Fixed at creation. Kafka's Java client uses murmur2."},
	{Name: "maxRecordBytes", Label: "Maximum record size", Hint: "Key, value and headers together."},
	{Name: "timestampType", Label: "Timestamp type", Hint: "The producer's time or the broker's."},
	{Name: "segmentBytes", Label: "Segment size", Hint: "A segment file rolls at this size."},
	{Name: "segmentMs", Label: "Segment age", Hint: "A segment file rolls at this age."},
	{Name: "deleteRetentionMs", Label: "Tombstone retention", Hint: "How long compaction keeps a deletion."},
	{Name: "minCompactionLagMs", Label: "Minimum compaction lag", Hint: "Younger records are not compacted."},
	{Name: "remoteStorage", Label: "Tiered storage", Default: "false", Hint: "Archived records may leave the disks. Needs archive-url."},
	{Name: "localRetentionMs", Label: "Local retention time", Default: "as retention time", Hint: "With tiered storage, older records leave the disks."},
	{Name: "localRetentionBytes", Label: "Local retention size", Default: "as retention size", Hint: "With tiered storage, the size on disk per partition."},
}

// formatSetting returns a setting as parseSetting reads it, or "" if it is unset.
func formatSetting(c topology.TopicConfig, name string) string {
	var fields map[string]json.RawMessage
	encoded, _ := json.Marshal(c) // numbers and strings always round-trip
	_ = json.Unmarshal(encoded, &fields)
	switch n, err := strconv.ParseInt(string(fields[name]), 10, 64); {
	case err != nil:
		return strings.Trim(string(fields[name]), `"`)
	case n < 0:
		return "unlimited"
	case strings.HasSuffix(name, "Ms"):
		return units.FormatDuration(time.Duration(n) * time.Millisecond)
	default:
		return units.FormatSize(n)
	}
}

func parseSetting(name, text string) (any, error) {
	switch {
	case text == "":
		return nil, nil
	case topology.SettingKeywords[name] != nil:
		return topology.ParseSettingKeyword(name, text)
	case isSwitch(name):
		return topology.ParseSettingSwitch(text)
	case units.IsUnlimited(text):
		return -1, nil
	case strings.HasSuffix(name, "Ms"):
		d, err := units.ParseDuration(text)
		return d.Milliseconds(), err
	}
	return units.ParseSize(text)
}

// readPatch returns the differences between the form and t, and describes each in a line.
func readPatch(r *request, t topology.Topic) (patch topology.TopicPatch, changes string, err error) {
	values := map[string]any{}
	for _, f := range settingFields {
		old, text := formatSetting(t.Config, f.Name), strings.TrimSpace(r.Get(f.Name))
		if !r.Form.Has(f.Name) || text == old {
			continue
		}
		if values[f.Name], err = parseSetting(f.Name, text); err != nil {
			return patch, "", core.Invalid("%s: %v", strings.ToLower(f.Label), err)
		}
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
	encoded, err := json.Marshal(values)
	if err == nil {
		err = json.Unmarshal(encoded, &patch)
	}
	if patch.Partitions != 0 {
		after := patch.Apply(t.Config)
		changes += fmt.Sprintf("Partitions: %d → %d. Keys will map to different partitions. %s\n", t.Partitions, patch.Partitions, orderAfterGrowth(after))
		if after.Compacts() {
			changes += "Compaction keeps a moved key's last value in its old partition, even after a tombstone.\n"
		}
	}
	return patch, changes, err
}

func orderAfterGrowth(c topology.TopicConfig) string {
	if c.KeepsKeyOrder() {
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
	for _, f := range settingFields {
		if f.Value = formatSetting(t.Config, f.Name); f.Value == "" {
			f.Default = cmp.Or(formatSetting(t.EffectiveConfig, f.Name), f.Default)
		} else {
			f.Default = "" // the broker's default is unknown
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
