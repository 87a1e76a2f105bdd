package adminhttp

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// topicSettings is the "config" of a topic request. A value is a number, a keyword, null for the default, or a
// string with a unit, such as "7d", "1Gi" or "unlimited". Names may also be spelled as in Kafka
// (retention.ms).
type topicSettings map[string]json.RawMessage

var settingNames = []string{
	"maxRecordBytes", "retentionBytes", "retentionMs", "segmentBytes", "segmentMs",
	"partitioner", "cleanupPolicy", "deleteRetentionMs", "minCompactionLagMs", "timestampType",
	"remoteStorage", "localRetentionMs", "localRetentionBytes", "retainUnsettled", "keepKeyOrder",
}

// decode stores the settings in v, a topology.TopicConfig or topology.TopicPatch.
func (s topicSettings) decode(v any) error {
	values := map[string]any{}
	for _, given := range slices.Sorted(maps.Keys(s)) {
		name, err := resolveSetting(given, s[given])
		if err != nil {
			return fmt.Errorf("%w body: %w", topology.ErrInvalid, err)
		}
		if _, seen := values[name]; seen {
			return fmt.Errorf("%w body: config.%s is set twice", topology.ErrInvalid, name)
		}
		if values[name], err = parseSetting(name, s[given]); err != nil {
			return fmt.Errorf("%w body: config.%s: %w", topology.ErrInvalid, name, err)
		}
	}
	canonical, err := json.Marshal(values)
	if err != nil {
		return err
	}
	return httpd.DecodeJSON(canonical, v)
}

// durationNames are the names in topics files and flags. Their values need a unit.
var durationNames = map[string]string{
	"retention": "retentionMs", "segmentAge": "segmentMs", "deleteRetention": "deleteRetentionMs",
	"compactionLag": "minCompactionLagMs", "localRetention": "localRetentionMs",
}

// resolveSetting returns the entry of settingNames that a given name stands for.
func resolveSetting(given string, value json.RawMessage) (string, error) {
	if plain, err := units.ParseEnum(given, slices.Collect(maps.Keys(durationNames))...); err == nil {
		if n, err := strconv.ParseFloat(strings.Trim(string(value), `" `), 64); err == nil && n > 0 {
			return "", fmt.Errorf(`config.%s needs a unit, as in "7d"; %s takes milliseconds`, plain, durationNames[plain])
		}
		return durationNames[plain], nil
	}
	if given == topology.KeepKeyOrderConfig {
		return "keepKeyOrder", nil
	}
	if given == topology.ConfigMaxMessageBytes {
		return "", fmt.Errorf("config has the Kafka setting %s, which limits a batch; maxRecordBytes limits a record", given)
	}
	name, err := units.ParseEnum(strings.ReplaceAll(strings.TrimSuffix(strings.TrimPrefix(given, "message."), ".enable"), ".", ""), settingNames...)
	if err != nil {
		return "", fmt.Errorf("config has the unknown setting %.50q; expected %s", given, strings.Join(settingNames, ", "))
	}
	return name, nil
}

// parseSetting returns a keyword, a number of milliseconds or bytes, or nil for null.
func parseSetting(name string, raw json.RawMessage) (any, error) {
	var text *string
	isSwitch := name == "remoteStorage" || name == "retainUnsettled" || name == "keepKeyOrder"
	switch {
	case topology.SettingKeywords[name] != nil && string(raw) != "null":
		return topology.ParseSettingKeyword(name, strings.Trim(string(raw), `"`))
	case isSwitch && string(raw) != "null":
		return topology.ParseSettingSwitch(strings.Trim(string(raw), `"`))
	case json.Unmarshal(raw, &text) != nil:
		n, err := wholeNumber(string(raw))
		return &n, err
	case text == nil:
		return nil, nil
	case units.IsUnlimited(*text):
		return new(int64(-1)), nil
	case strings.HasSuffix(name, "Ms"):
		d, err := units.ParseDurationOrMillis(*text)
		return new(d.Milliseconds()), err
	default:
		n, err := units.ParseSize(*text)
		return &n, err
	}
}

// wholeNumber parses an integer. It may be written as a float (6.0, 6.048e+08), as Python and Helm do.
func wholeNumber(text string) (int64, error) {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n, nil
	}
	f, err := strconv.ParseFloat(text, 64)
	if err != nil || f != math.Trunc(f) || math.Abs(f) > 1<<53 {
		return 0, fmt.Errorf("expected a whole number, found %.40s", text)
	}
	return int64(f), nil
}
