package topology

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
)

// This file reads and writes settings as people type them: in flags, in files and in the console's forms.

var monthsPattern = regexp.MustCompile(`\d[\s\p{Zs}]*(M|(?i:mos?|mons?|months?))$`)

// ParseTyped is like Parse, but a duration needs a unit. It rejects what it can without asking a broker.
func (s Setting) ParseTyped(text string) (any, error) {
	if s.Kind == DurationSetting && monthsPattern.MatchString(strings.TrimSpace(text)) {
		return nil, fmt.Errorf("invalid duration %.100q: a month has no fixed length; write days, such as 30d", text)
	}
	value, err := s.Parse(text, false)
	n, isNumber := value.(int64)
	switch {
	case err != nil || !isNumber:
		return value, err
	case units.IsUnlimited(text):
		if !s.Unlimited {
			return nil, fmt.Errorf("invalid value %q: this setting cannot be unlimited", text)
		}
	case n < 0, n == 0 && s.Min > 0:
		return nil, fmt.Errorf("invalid value %q: must be greater than 0", text)
	}
	return n, nil
}

// Format formats a value so that ParseTyped accepts it. noLimit is one of units.UnlimitedWords.
func (s Setting) Format(value any, noLimit string) string {
	n, isNumber := value.(int64)
	switch {
	case !isNumber:
		return fmt.Sprint(value)
	case n < 0:
		return noLimit
	case s.Kind == DurationSetting:
		return units.FormatDays(time.Duration(n) * time.Millisecond)
	case n == 0 || n%(1<<10) != 0:
		return strconv.FormatInt(n, 10) + "B"
	}
	return units.FormatSize(n)
}

// ParseQueueSetting returns the value of a field in a patch for QueueSettings.Patched, which checks its
// range. "default" gives nil.
func ParseQueueSetting(field, text string) (any, error) {
	if text == "default" {
		return nil, nil
	}
	switch field {
	case "lease", "retryDelay", "retryDelayMax":
		if err := units.RequireUnit(text); err != nil {
			return nil, err
		}
		d, err := units.ParseDuration(units.Abbreviate(text))
		return Duration(d), err
	case "maxDeliveries", "maxLeased", "maxPerKey":
		n, err := strconv.Atoi(text)
		if err != nil {
			return nil, fmt.Errorf("%.40q is not an integer", text)
		}
		return n, nil
	case "delays", "paused":
		return units.ParseBool(text)
	case "deadLetterTopic", "push":
		if text == "none" {
			return "", nil
		}
	}
	return text, nil
}
