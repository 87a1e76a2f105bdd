package topology_test

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/topology"
)

var update = flag.Bool("update", false, "rewrite docs/reference/settings.md")

func jsonNames[T any]() (names []string) {
	for field := range reflect.TypeFor[T]().Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		names = append(names, name)
	}
	return names
}

func TestEveryFieldHasARow(t *testing.T) {
	rows := []string{"kafka", "-"}
	for _, s := range topology.TopicSettings() {
		rows = append(rows, s.Name)
	}
	for _, name := range slices.Concat(jsonNames[topology.TopicConfig](), jsonNames[topology.TopicPatch]()) {
		if !slices.Contains(rows, name) {
			t.Errorf("topic_settings.go lacks %s", name)
		}
	}
}

func TestEveryRowIsComplete(t *testing.T) {
	openAPI, err := os.ReadFile("../../../api/openapi.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range topology.TopicSettings() {
		if s.Flag == "" || s.Help == "" || s.Label == "" || s.Hint == "" {
			t.Errorf("%s lacks a flag or a text", s.Name)
		}
		for _, entry := range []string{s.Name + ":\n", s.Name + ": { type: ["} {
			if !strings.Contains(string(openAPI), " "+entry) {
				t.Errorf("openapi.yaml lacks %s in TopicConfig or TopicPatch", s.Name)
			}
		}
		for _, name := range []string{s.Name, s.Flag, s.FileName, s.KafkaName} {
			isSpelling := name != "" && name != topology.ConfigMaxMessageBytes
			if found, ok := topology.FindTopicSetting(name); ok != isSpelling || ok && found.Name != s.Name {
				t.Errorf("%s: the name %q finds %q", s.Name, name, found.Name)
			}
		}

		var value any = s.Max
		switch s.Kind {
		case topology.SwitchSetting:
			value = true
		case topology.KeywordSetting:
			value = s.Keywords[0]
		}
		var patch topology.TopicPatch
		s.Set(&patch, value)
		config := patch.Apply(topology.TopicConfig{})
		got, _ := json.Marshal(config)
		want, _ := json.Marshal(map[string]any{s.Name: value})
		if string(got) != string(want) || s.Value(config) != value {
			t.Errorf("%s: the config is %s, want %s", s.Name, got, want)
		}
		if !(topology.TopicConfig{}).Over(config).Equal(config) {
			t.Errorf("TopicConfig.Over lacks %s", s.Name)
		}
	}
}

func TestSettingParse(t *testing.T) {
	for input, want := range map[string]string{
		"retention=7d":                  "604800000",
		"retention=1y":                  "31536000000",
		"retention=365 days":            "31536000000",
		"retention=1 hour 30 minutes":   "5400000",
		"retention=Forever":             "-1",
		"retention= Default ":           "<nil>",
		"retention=7":                   "invalid duration",
		"retention=1M":                  "invalid duration",
		"retentionMs=7":                 "7",
		"retention.ms=1y":               "31536000000",
		"SEGMENT_BYTES=10 MB":           "10000000",
		"segment-bytes=1y":              "invalid size",
		"cleanupPolicy=delete, Compact": "compact,delete",
		"cleanupPolicy=none":            "none",
		"partitioner=default":           "<nil>",
		"partitioner=none":              `"none" is not one of`,
		"remote.storage.enable=ON":      "true",
		"keepKeyOrder=1":                `"1" is neither true nor false`,
	} {
		name, text, _ := strings.Cut(input, "=")
		s, _ := topology.FindTopicSetting(name)
		value, err := s.Parse(text, !s.NeedsUnit(name))
		if err == nil && fmt.Sprint(value) != want || err != nil && !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: got %v, %v; want %s", input, value, err, want)
		}
	}
}

// topicDefaults has the defaults of the settings that brokers always have one for.
var topicDefaults = map[string]string{
	"retentionMs": "7 days", "retentionBytes": "unlimited", "maxRecordBytes": "1 MiB", "segmentBytes": "128 MiB", "segmentMs": "1 day",
	"partitioner": "`murmur2`", "cleanupPolicy": "`delete`", "deleteRetentionMs": "1 day", "minCompactionLagMs": "0",
	"timestampType": "`CreateTime`",
}

func code(text string) string {
	if text == "" {
		return "None"
	}
	return "`" + text + "`"
}

func allowedValues(s topology.Setting) string {
	var text string
	switch s.Kind {
	case topology.SwitchSetting:
		return "`true`, `false`"
	case topology.KeywordSetting:
		return "`" + strings.Join(s.Keywords, "`, `") + "`"
	case topology.DurationSetting:
		text = "A duration from " + units.FormatDuration(time.Duration(s.Min)*time.Millisecond)
	case topology.SizeSetting:
		text = "A size from " + units.FormatSize(s.Min)
	}
	switch {
	case s.Unlimited:
		text += ", or `none`"
	case s.Name == "maxRecordBytes":
		text += " to the broker's `max-request-bytes`"
	case s.Kind == topology.SizeSetting:
		text += " to " + units.FormatSize(s.Max)
	}
	return text
}

// TestSettingsPage fills the tables of topic settings into testdata/settings.md.tmpl.
func TestSettingsPage(t *testing.T) {
	template, err := os.ReadFile("testdata/settings.md.tmpl")
	if err != nil {
		t.Fatal(err)
	}
	var meanings, spellings []string
	for _, s := range topology.TopicSettings() {
		meaning, _, _ := strings.Cut(s.Help, ":")
		meaning = strings.ToUpper(meaning[:1]) + meaning[1:]
		byDefault := cmp.Or(topicDefaults[s.Name], s.Unset)
		if byDefault == "" {
			t.Errorf("topicDefaults lacks %s", s.Name)
		}
		meanings = append(meanings, fmt.Sprintf("| `%s` | %s | %s | %s |", s.Name, byDefault, allowedValues(s), meaning))
		spellings = append(spellings, fmt.Sprintf("| `%s` | `--%s` | `%s` | %s | %s |",
			s.Name, s.Flag, cmp.Or(s.FileName, s.Name), code(s.KafkaName), s.Label))
	}
	page := strings.NewReplacer("{{meanings}}", strings.Join(meanings, "\n"), "{{spellings}}", strings.Join(spellings, "\n")).Replace(string(template))

	_, queueSection, _ := strings.Cut(page, "## Queue settings")
	for _, name := range jsonNames[topology.QueueSettings]() {
		if !strings.Contains(queueSection, "\n| `"+name+"` |") {
			t.Errorf("the template lacks the queue setting %s", name)
		}
	}

	const path = "../../../docs/reference/settings.md"
	if *update {
		if err := os.WriteFile(path, []byte(page), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if stored, err := os.ReadFile(path); err != nil || string(stored) != page {
		t.Errorf("%s is outdated; run this test with -update (%v)", path, err)
	}
}
