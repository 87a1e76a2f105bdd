package topics

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/cobra"
)

// noLimit is how the commands print a limit that is turned off.
const noLimit = "none"

// switchFlags need no value.
var switchFlags = []string{"retain-unsettled", "keep-key-order"}

// topicSettings is in the order of the output.
var topicSettings = topology.TopicSettings("retentionMs", "retentionBytes", "retainUnsettled", "keepKeyOrder")

// findSetting returns the setting with a name in any of its spellings.
func findSetting(name string) (topology.Setting, error) {
	s, found := topology.FindTopicSetting(name)
	if found {
		return s, nil
	}
	if name == topology.ConfigMaxMessageBytes {
		return s, errors.New("this limits a Kafka batch, and is set with Kafka's tools; max-record-bytes limits a record")
	}
	var known []string
	for _, s := range topicSettings {
		if known = append(known, s.Name); s.FileName != "" {
			known = append(known, s.FileName)
		}
	}
	slices.Sort(known)
	hint := ""
	if strings.Contains(name, ".") {
		hint = "; set Kafka's other configs with its own tools, such as kafka-configs.sh"
	}
	return s, fmt.Errorf("unknown setting; expected one of %s%s", strings.Join(known, ", "), hint)
}

// parseSetting parses a value that was given under a name. Only a name that says so takes milliseconds
// without a unit.
func parseSetting(s topology.Setting, name, text string) (any, error) {
	takesMillis := s.Kind == topology.DurationSetting && !s.NeedsUnit(name)
	if n, err := strconv.ParseInt(text, 10, 64); err == nil && n > 0 && takesMillis {
		return n, nil
	}
	return s.ParseTyped(text)
}

// settingFlags are the flags of all topic settings on one command.
type settingFlags struct {
	pairs []string // of --config
}

// settingValue is the unparsed value of a setting's flag.
type settingValue struct {
	topology.Setting
	text string
}

func (v *settingValue) String() string        { return v.text }
func (v *settingValue) Set(text string) error { v.text = text; return nil }

func (v *settingValue) Type() string {
	switch {
	case v.Kind == topology.SizeSetting:
		return "size"
	case v.Kind == topology.DurationSetting:
		return "duration"
	case v.Name == "cleanupPolicy":
		return "policy"
	}
	return "string"
}

func (f *settingFlags) register(c *cobra.Command, change bool) {
	for _, s := range topicSettings {
		help := s.Help
		if change {
			help += ", default"
		}
		c.Flags().Var(&settingValue{Setting: s}, s.Flag, help)
		command.CompleteFlag(c, s.Flag, command.Words(s.Keywords...))
	}
	for _, flag := range switchFlags {
		c.Flags().Lookup(flag).NoOptDefVal = "true"
	}
	c.Flags().StringArrayVarP(&f.pairs, "config", "c", nil, "a setting as `NAME=VALUE`, also under Kafka's name: retention.ms=3600000 (repeatable)")
}

// patch returns the config changes that the given flags request.
func (f *settingFlags) patch(c *cobra.Command) (map[string]any, error) {
	for _, arg := range c.Flags().Args() {
		_, err := topology.Setting{Kind: topology.SwitchSetting}.Parse(arg, false)
		given := slices.IndexFunc(switchFlags, c.Flags().Changed)
		if err == nil && given >= 0 { // it would be taken for a topic
			return nil, fmt.Errorf("write --%s=%s, with an equals sign", switchFlags[given], arg)
		}
	}
	patch := map[string]any{}
	for _, s := range topicSettings {
		if !c.Flags().Changed(s.Flag) {
			continue
		}
		value, err := parseSetting(s, s.Flag, c.Flag(s.Flag).Value.String())
		if err != nil {
			return nil, fmt.Errorf("--%s: %w", s.Flag, err)
		}
		patch[s.Name] = value
	}
	for _, pair := range f.pairs {
		name, text, ok := strings.Cut(pair, "=")
		if !ok || strings.Contains(text, "=") {
			return nil, fmt.Errorf("invalid --config %q: write one NAME=VALUE, and repeat the flag for more", pair)
		}
		name = strings.TrimSpace(name)
		s, err := findSetting(name)
		if _, twice := patch[s.Name]; twice {
			err = errors.New("set twice")
		} else if err == nil {
			patch[s.Name], err = parseSetting(s, name, strings.TrimSpace(text))
		}
		if err != nil {
			return nil, fmt.Errorf("--config %s: %w", name, err)
		}
	}
	return patch, nil
}

// withoutNull returns config without the entries that select a default, which a new topic does not
// need.
func withoutNull(config map[string]any) map[string]any {
	config = maps.Clone(config)
	maps.DeleteFunc(config, func(_ string, value any) bool { return value == nil })
	return config
}

// configValues returns the settings of a config by field, as int64, bool or string.
func configValues(config topology.TopicConfig) map[string]any {
	values := map[string]any{}
	for _, s := range topicSettings {
		if value := s.Value(config); value != nil {
			values[s.Name] = value
		}
	}
	return values
}

// configRows returns a topic's effective settings, and marks those that are defaults.
func configRows(topic core.TopicInfo) [][2]string {
	own, all := configValues(topic.Config), configValues(topic.EffectiveConfig)
	var rows [][2]string
	for _, s := range topicSettings {
		text := "default"
		if value, ok := all[s.Name]; ok {
			text = s.Format(value, noLimit)
			if _, set := own[s.Name]; !set {
				text += "  (default)"
			}
		} else if s.Unset != "" {
			continue
		}
		rows = append(rows, [2]string{s.Flag, text})
	}
	return rows
}
