package adminhttp

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/core/topology"
)

// topicSettings is the "config" of a topic request. A value is a number, a keyword, null for the default, or a
// string with a unit, such as "7d", "1Gi" or "unlimited". Names may also be spelled as in Kafka
// (retention.ms).
type topicSettings map[string]json.RawMessage

// patch returns the changes that s asks for.
func (s topicSettings) patch() (p topology.TopicPatch, _ error) {
	for _, given := range slices.Sorted(maps.Keys(s)) {
		setting, err := resolveSetting(given, s[given])
		if err != nil {
			return p, fmt.Errorf("%w body: %w", topology.ErrInvalid, err)
		}
		if setting.IsChangedBy(p) {
			return p, fmt.Errorf("%w body: config.%s is set twice", topology.ErrInvalid, setting.Name)
		}
		value, err := parseSetting(setting, s[given])
		if err != nil {
			return p, fmt.Errorf("%w body: config.%s: %w", topology.ErrInvalid, setting.Name, err)
		}
		setting.Set(&p, value)
	}
	return p, nil
}

// resolveSetting returns the setting that a given name stands for.
func resolveSetting(given string, value json.RawMessage) (topology.Setting, error) {
	s, found := topology.FindTopicSetting(given)
	number, err := strconv.ParseFloat(strings.Trim(string(value), `" `), 64)
	lacksUnit := err == nil && number > 0
	switch {
	case lacksUnit && s.NeedsUnit(given):
		return s, fmt.Errorf(`config.%s needs a unit, as in "7d"; %s takes milliseconds`, s.FileName, s.Name)
	case found:
		return s, nil
	case given == topology.ConfigMaxMessageBytes:
		return s, fmt.Errorf("config has the Kafka setting %s, which limits a batch; maxRecordBytes limits a record", given)
	}
	var names []string
	for _, known := range topology.TopicSettings("maxRecordBytes", "retentionBytes") {
		names = append(names, known.Name)
	}
	return s, fmt.Errorf("config has the unknown setting %.50q; expected %s", given, strings.Join(names, ", "))
}

// parseSetting is Setting.Parse for a JSON value.
func parseSetting(s topology.Setting, raw json.RawMessage) (any, error) {
	text := string(raw) // unless it is a JSON string
	isString := json.Unmarshal(raw, &text) == nil
	isNumeric := s.Kind == topology.DurationSetting || s.Kind == topology.SizeSetting
	switch {
	case string(raw) == "null":
		return nil, nil
	case isNumeric && !isString:
		return wholeNumber(text)
	}
	return s.Parse(text, true)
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
