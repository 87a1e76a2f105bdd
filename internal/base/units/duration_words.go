package units

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// unitWords has the spelled-out units, in the singular. Months and years have no fixed length.
var unitWords = map[string]string{
	"msec": "ms", "millisecond": "ms", "sec": "s", "second": "s", "min": "m", "minute": "m",
	"hr": "h", "hour": "h", "day": "d", "week": "w",
}

var durationTerm = regexp.MustCompile(`(\d\.?) ?([A-Za-z]+)(?:,? and |,? )?`)

// Abbreviate rewrites a duration such as "1 hour 30 minutes" for ParseDuration, and returns any other
// text unchanged. Use it only where the parsed value is stored: ParseDuration rejects the words.
func Abbreviate(s string) string {
	const maxBytes = 100
	_, err := ParseDurationOrMillis(s)
	if err == nil || len(s) > maxBytes {
		return s
	}
	spaced := strings.Join(strings.Fields(s), " ")
	short := durationTerm.ReplaceAllStringFunc(spaced, func(term string) string {
		match := durationTerm.FindStringSubmatch(term)
		unit, isWord := unitWords[strings.TrimSuffix(strings.ToLower(match[2]), "s")]
		if !isWord {
			unit = match[2]
		}
		return match[1] + unit
	})
	_, err = ParseDuration(short)
	if err != nil {
		return s
	}
	return short
}

// MillisWarning returns a warning if ParseDurationOrMillis reads the named value as milliseconds for lack
// of a unit. Other job systems count seconds. It returns "" for any other value, and for 0.
func MillisWarning(name, value string) string {
	n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
	if err != nil || n <= 0 {
		return ""
	}
	// The text omits the value, because clients log each distinct warning.
	return fmt.Sprintf("%s has no unit, so it is in milliseconds; add s for seconds, or ms", name)
}
