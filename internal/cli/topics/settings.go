package topics

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/cobra"
)

// setting describes a topic setting and its names on the command line, in files and in the API.
type setting struct {
	flag           string // retention-bytes
	kafka          string // retention.bytes; "" if Kafka has no config with the same meaning
	field          string // retentionBytes; in the API and in files
	unitName       string // retention; a duration's name in files when its value has a unit
	bytes          bool   // a size, rather than a duration in milliseconds
	mayBeUnlimited bool   // accepts "none", which is -1 in the API
	mayBeZero      bool   // accepts 0
	onOff          bool   // a boolean
	optional       bool   // shown only if it has a value
	help           string
}

const (
	retainFlag   = "retain-unsettled"
	keyOrderFlag = "keep-key-order"
)

// switchFlags need no value.
var switchFlags = []string{retainFlag, keyOrderFlag}

var topicSettings = []setting{
	{flag: "retention", kafka: "retention.ms", field: "retentionMs", unitName: "retention", mayBeUnlimited: true, help: "delete records older than this: 12h, 7d, 1y, none"},
	{flag: "retention-bytes", kafka: "retention.bytes", field: "retentionBytes", bytes: true, mayBeUnlimited: true, help: "size per partition above which the oldest segments are deleted: 10GiB, none"},
	{flag: retainFlag, field: "retainUnsettled", onOff: true, optional: true, help: "keep each record until every queue has finished it: true, false"},
	{flag: keyOrderFlag, kafka: topology.KeepKeyOrderConfig, field: "keepKeyOrder", onOff: true, optional: true, help: "keep each key in order when partitions are added: true, false"},
	{flag: "max-record-bytes", field: "maxRecordBytes", bytes: true, help: "maximum record size, including key and headers: 1MiB"},
	{flag: "segment-bytes", kafka: "segment.bytes", field: "segmentBytes", bytes: true, help: "roll a segment at this size: 128MiB"},
	{flag: "segment-age", kafka: "segment.ms", field: "segmentMs", unitName: "segmentAge", help: "roll a segment at this age: 24h"},
	{flag: "partitioner", field: "partitioner", help: "hash of keys, fixed at creation: ring, murmur2, crc32, fnv1a"},
	{flag: "cleanup-policy", kafka: "cleanup.policy", field: "cleanupPolicy", help: `how old records are discarded: delete, compact, "compact,delete", none`},
	{flag: "delete-retention", kafka: "delete.retention.ms", field: "deleteRetentionMs", unitName: "deleteRetention", mayBeZero: true, help: "how long compaction keeps a tombstone: 24h"},
	{flag: "compaction-lag", kafka: "min.compaction.lag.ms", field: "minCompactionLagMs", unitName: "compactionLag", mayBeZero: true, help: "minimum age of a record before it is compacted: 1h"},
	{flag: "timestamp-type", kafka: "message.timestamp.type", field: "timestampType", help: "source of record timestamps: CreateTime, LogAppendTime"},
	{flag: "remote-storage", kafka: "remote.storage.enable", field: "remoteStorage", onOff: true, optional: true, help: "let archived records leave the disks: true, false"},
	{flag: "local-retention", kafka: "local.retention.ms", field: "localRetentionMs", unitName: "localRetention", mayBeUnlimited: true, optional: true, help: "with remote storage, keep records on the disks this long: 6h, none"},
	{flag: "local-retention-bytes", kafka: "local.retention.bytes", field: "localRetentionBytes", bytes: true, mayBeUnlimited: true, optional: true, help: "with remote storage, keep this much per partition on the disks: 1GiB, none"},
}

// findSetting returns the setting with a name in any of its spellings.
func findSetting(name string) (setting, error) {
	var known []string
	for _, s := range topicSettings {
		if name != "" && slices.Contains([]string{s.field, s.unitName, s.flag, s.kafka}, name) {
			return s, nil
		}
		if known = append(known, s.field); s.unitName != "" {
			known = append(known, s.unitName)
		}
	}
	slices.Sort(known)
	hint := ""
	if name == topology.ConfigMaxMessageBytes {
		return setting{}, errors.New("this limits a Kafka batch, and is set with Kafka's tools; max-record-bytes limits a record")
	} else if strings.Contains(name, ".") {
		hint = "; set Kafka's other configs with its own tools, such as kafka-configs.sh"
	}
	return setting{}, fmt.Errorf("unknown setting; expected one of %s%s", strings.Join(known, ", "), hint)
}

// parseAs is parse for a value that was given under a name. Only a name that says so takes
// milliseconds without a unit.
func (s setting) parseAs(name, text string) (any, error) {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil && n > 0 && (strings.HasSuffix(name, "Ms") || strings.HasSuffix(name, ".ms")) {
		return n, nil
	}
	return s.parse(text)
}

// parse parses a value. nil selects the broker's default.
func (s setting) parse(text string) (any, error) {
	switch {
	case strings.EqualFold(strings.TrimSpace(text), "default"):
		return nil, nil
	case topology.SettingKeywords[s.field] != nil:
		return topology.ParseSettingKeyword(s.field, text)
	case s.onOff:
		return topology.ParseSettingSwitch(text)
	case units.IsUnlimited(text):
		if s.mayBeUnlimited {
			return int64(-1), nil
		}
		return nil, fmt.Errorf("invalid value %q: this setting cannot be unlimited", text)
	}
	parse := parseMilliseconds
	if s.bytes {
		parse = units.ParseSize
	}
	n, err := parse(text)
	if err != nil {
		return nil, err
	}
	if n < 0 || n == 0 && !s.mayBeZero {
		return nil, fmt.Errorf("invalid value %q: must be greater than 0", text)
	}
	return n, nil
}

var (
	yearsPattern  = regexp.MustCompile(`(?i)^(\d{1,4}(?:\.\d+)?)[\s\p{Zs}]*(?:y|yrs?|years?)$`)
	monthsPattern = regexp.MustCompile(`\d[\s\p{Zs}]*(M|(?i:mos?|mons?|months?))$`)
)

// parseMilliseconds also accepts years of 365 days, because retention needs no calendar.
func parseMilliseconds(text string) (int64, error) {
	trimmed := strings.TrimSpace(text)
	if monthsPattern.MatchString(trimmed) {
		return 0, fmt.Errorf("invalid duration %.100q: a month has no fixed length; write days, such as 30d", text)
	}
	if match := yearsPattern.FindStringSubmatch(trimmed); match != nil {
		years, _ := strconv.ParseFloat(match[1], 64) // the pattern admits only valid numbers
		text = strconv.FormatFloat(years*365, 'f', 6, 64) + "d"
	}
	d, err := units.ParseDuration(units.Abbreviate(text))
	return d.Milliseconds(), err
}

// format formats a value so that parse accepts it.
func (s setting) format(value any) string {
	n, isNumber := value.(int64)
	switch {
	case !isNumber:
		return fmt.Sprint(value)
	case n < 0:
		return "none"
	case s.bytes && n < 1<<10:
		return strconv.FormatInt(n, 10) + "B"
	case s.bytes:
		return units.FormatSize(n)
	}
	return command.FormatDuration(time.Duration(n) * time.Millisecond)
}

// formatOver formats a topic's own value or, if that is nil, the default. Either may be nil.
func (s setting) formatOver(own, defaultValue any) string {
	switch {
	case own != nil:
		return s.format(own)
	case defaultValue != nil:
		return s.format(defaultValue) + " (default)"
	}
	return "default"
}

// settingFlags are the flags of all topic settings on one command.
type settingFlags struct {
	pairs []string // of --config
}

// settingValue is the unparsed value of a setting's flag.
type settingValue struct {
	setting
	text string
}

func (v *settingValue) String() string        { return v.text }
func (v *settingValue) Set(text string) error { v.text = text; return nil }

func (v *settingValue) Type() string {
	switch {
	case v.bytes:
		return "size"
	case v.unitName != "":
		return "duration"
	case v.field == "cleanupPolicy":
		return "policy"
	}
	return "string"
}

func (f *settingFlags) register(c *cobra.Command, change bool) {
	for _, s := range topicSettings {
		help := s.help
		if change {
			help += ", default"
		}
		c.Flags().Var(&settingValue{setting: s}, s.flag, help)
		command.CompleteFlag(c, s.flag, command.Words(topology.SettingKeywords[s.field]...))
	}
	for _, flag := range switchFlags {
		c.Flags().Lookup(flag).NoOptDefVal = "true"
	}
	c.Flags().StringArrayVarP(&f.pairs, "config", "c", nil, "a setting as `NAME=VALUE`, also under Kafka's name: retention.ms=3600000 (repeatable)")
}

// patch returns the config changes that the given flags request.
func (f *settingFlags) patch(c *cobra.Command) (map[string]any, error) {
	for _, arg := range c.Flags().Args() {
		_, err := setting{onOff: true}.parse(arg)
		given := slices.IndexFunc(switchFlags, c.Flags().Changed)
		if err == nil && given >= 0 { // it would be taken for a topic
			return nil, fmt.Errorf("write --%s=%s, with an equals sign", switchFlags[given], arg)
		}
	}
	patch := map[string]any{}
	for _, s := range topicSettings {
		if !c.Flags().Changed(s.flag) {
			continue
		}
		value, err := s.parse(c.Flag(s.flag).Value.String())
		if err != nil {
			return nil, fmt.Errorf("--%s: %w", s.flag, err)
		}
		patch[s.field] = value
	}
	for _, pair := range f.pairs {
		name, text, ok := strings.Cut(pair, "=")
		if !ok || strings.Contains(text, "=") {
			return nil, fmt.Errorf("invalid --config %q: write one NAME=VALUE, and repeat the flag for more", pair)
		}
		name = strings.TrimSpace(name)
		s, err := findSetting(name)
		if _, twice := patch[s.field]; twice {
			err = errors.New("set twice")
		} else if err == nil {
			patch[s.field], err = s.parseAs(name, strings.TrimSpace(text))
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
func configValues(config any) map[string]any {
	b, err := json.Marshal(config)
	values := map[string]json.RawMessage{}
	if err != nil || json.Unmarshal(b, &values) != nil {
		return nil
	}
	out := map[string]any{}
	for field, value := range values {
		if n, err := strconv.ParseInt(string(value), 10, 64); err == nil {
			out[field] = n
		} else if on, err := strconv.ParseBool(string(value)); err == nil {
			out[field] = on
		} else {
			out[field] = strings.Trim(string(value), `"`)
		}
	}
	return out
}

// configRows returns a topic's effective settings, and marks those that are defaults.
func configRows(topic core.TopicInfo) [][2]string {
	own, all := configValues(topic.Config), configValues(topic.EffectiveConfig)
	var rows [][2]string
	for _, s := range topicSettings {
		text := "default"
		if value, ok := all[s.field]; ok {
			text = s.format(value)
			if _, set := own[s.field]; !set {
				text += "  (default)"
			}
		} else if s.optional {
			continue
		}
		rows = append(rows, [2]string{s.flag, text})
	}
	return rows
}
