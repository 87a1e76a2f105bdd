package topology

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/base/units"
)

// TopicSettings returns all topic settings, with those that have the given names first.
func TopicSettings(first ...string) (list []Setting) {
	for _, name := range first {
		s, _ := FindTopicSetting(name)
		list = append(list, s)
	}
	for _, s := range topicSettings {
		if !slices.Contains(first, s.Name) {
			list = append(list, s)
		}
	}
	return list
}

// FindTopicSetting returns the setting with a name in any of its spellings. It ignores case, hyphens
// and underscores. Kafka's max.message.bytes is not a spelling, because it limits a batch.
func FindTopicSetting(name string) (Setting, bool) {
	plain := strings.TrimSuffix(strings.TrimPrefix(name, "message."), ".enable")
	plain = strings.ReplaceAll(plain, ".", "")
	for _, s := range topicSettings {
		isKafkaName := name != "" && name == s.KafkaName && name != ConfigMaxMessageBytes
		if isKafkaName || isSpellingOf(plain, s.Name) || s.NeedsUnit(name) {
			return s, true
		}
	}
	return Setting{}, false
}

// NeedsUnit reports whether name is a spelling of s.FileName.
func (s Setting) NeedsUnit(name string) bool {
	return s.FileName != "" && isSpellingOf(name, s.FileName)
}

var nameSeparators = strings.NewReplacer("-", "", "_", "")

func isSpellingOf(text, name string) bool {
	return strings.EqualFold(nameSeparators.Replace(strings.TrimSpace(text)), name)
}

// Parse returns the value that text spells, as an int64, bool or string, or nil for the default. It does
// not check the bounds. With bareMillis, a duration without a unit is in milliseconds.
func (s Setting) Parse(text string, bareMillis bool) (any, error) {
	switch {
	case strings.EqualFold(strings.TrimSpace(text), "default"):
		return nil, nil
	case s.Kind == KeywordSetting:
		return ParseSettingKeyword(s.Name, text)
	case s.Kind == SwitchSetting:
		return parseSwitch(text)
	case units.IsUnlimited(text):
		return int64(-1), nil
	case s.Kind == SizeSetting:
		return units.ParseSize(text)
	}
	parse := units.ParseDuration
	if bareMillis {
		parse = units.ParseDurationOrMillis
	}
	d, err := parse(units.Abbreviate(yearsAsDays(text)))
	return d.Milliseconds(), err
}

// SettingKeywords returns the values of a KeywordSetting.
func SettingKeywords(name string) []string {
	s, _ := FindTopicSetting(name)
	return s.Keywords
}

// ParseSettingKeyword returns the canonical spelling of a value in SettingKeywords. It ignores
// case, spaces and the order of a list.
func ParseSettingKeyword(name, text string) (string, error) {
	words := strings.Fields(strings.ReplaceAll(strings.ToLower(text), ",", " "))
	slices.Sort(words)
	list := strings.Join(slices.Compact(words), ",")
	keywords := SettingKeywords(name)
	for _, keyword := range keywords {
		if strings.EqualFold(keyword, list) {
			return keyword, nil
		}
	}
	return "", fmt.Errorf("%.40q is not one of %q", text, keywords)
}

func parseSwitch(text string) (bool, error) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true", "on", "yes":
		return true, nil
	case "false", "off", "no":
		return false, nil
	}
	return false, fmt.Errorf("%.40q is neither true nor false", text)
}

var yearsPattern = regexp.MustCompile(`(?i)^(\d{1,4}(?:\.\d+)?)[\s\p{Zs}]*(?:y|yrs?|years?)$`)

// yearsAsDays counts a year as 365 days, because retention needs no calendar. It returns any other
// text unchanged.
func yearsAsDays(text string) string {
	match := yearsPattern.FindStringSubmatch(strings.TrimSpace(text))
	if match == nil {
		return text
	}
	years, _ := strconv.ParseFloat(match[1], 64) // the pattern admits only valid numbers
	return strconv.FormatFloat(years*365, 'f', 6, 64) + "d"
}

// Value returns the setting's value in c, as Parse would.
func (s Setting) Value(c TopicConfig) any {
	switch value := s.fieldOf(&c).Elem(); {
	case !value.IsValid():
		return nil
	case s.Kind == KeywordSetting:
		return value.String()
	case s.Kind == SwitchSetting:
		return value.Bool()
	default:
		return value.Int()
	}
}

// Set adds a value of a type that Parse returns to p. nil restores the default.
func (s Setting) Set(p *TopicPatch, value any) {
	change := s.fieldOf(p)
	change.SetZero()
	change.FieldByName("Set").SetBool(true)
	if value != nil {
		pointer := change.FieldByName("Value")
		valueType := pointer.Type().Elem()
		pointer.Set(reflect.New(valueType))
		pointer.Elem().Set(reflect.ValueOf(value).Convert(valueType))
	}
}

// Omit makes p leave the setting as it is.
func (s Setting) Omit(p *TopicPatch) { s.fieldOf(p).SetZero() }

// IsChangedBy reports whether p sets the setting or restores its default.
func (s Setting) IsChangedBy(p TopicPatch) bool { return s.fieldOf(&p).FieldByName("Set").Bool() }

// fieldOf returns the setting's field in a *TopicConfig or *TopicPatch.
func (s Setting) fieldOf(settings any) reflect.Value {
	return reflect.ValueOf(settings).Elem().FieldByName(s.field)
}

// checkBounds returns ErrInvalid if a duration or size is out of range.
func (s Setting) checkBounds(n int64) error {
	isUnlimited := s.Unlimited && n == -1
	isInRange := s.Min <= n && n <= s.Max
	if isUnlimited || isInRange {
		return nil
	}
	none := ""
	if s.Unlimited {
		none = "-1 (unlimited) or "
	}
	return fmt.Errorf("%w config: %s is %d; must be %s%d to %d", ErrInvalid, s.Name, n, none, s.Min, s.Max)
}
