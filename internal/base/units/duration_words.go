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

// RequireUnit returns an error if s is an integer other than 0. ParseDurationOrMillis would read it as
// milliseconds, whereas most job systems count seconds.
func RequireUnit(s string) error {
	n, err := strconv.ParseInt(strings.TrimSpace(s), 10, 64)
	if err != nil || n == 0 {
		return nil
	}
	return fmt.Errorf("invalid duration %q: it has no unit; write %ds for seconds, or %dms", s, n, n)
}
