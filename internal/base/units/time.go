package units

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const timeForms = "RFC 3339 (2026-03-01T08:00:00Z), a date (2026-03-01) or milliseconds since the epoch"

// printedUTC captures the date and the optional clock of a time that names its zone, as the console and
// Go print it. The console may append the time's age.
var printedUTC = regexp.MustCompile(`(?i)^(\d{4}-\d\d-\d\d)(?:[ T]([\d:.]+))? ?(?:\+0000 )?(?:UTC|GMT)(?: \([^()]*\))?$`)

// NormalizeTime rewrites "2026-03-01 08:00 UTC" in RFC 3339, and "5m 3s ago" as "5m3s". The parsers
// call it themselves. Call it before storing a time as text, so that every release can read that.
func NormalizeTime(s string) string {
	s = strings.Join(strings.Fields(s), " ")
	if m := printedUTC.FindStringSubmatch(s); m != nil {
		return m[1] + "T" + cmp.Or(m[2], "00:00") + "Z"
	}
	age := Abbreviate(strings.TrimSuffix(s, " ago"))
	if _, err := ParseDuration(age); err == nil {
		return age
	}
	return s
}

// ParseTime parses an absolute time: RFC 3339 (the seconds and the zone are optional, a space may
// replace the T, and UTC the Z), a date, or milliseconds since the epoch with an optional @ prefix.
// A time without a zone is in loc.
func ParseTime(s string, loc *time.Location) (time.Time, error) {
	if ms, err := strconv.ParseInt(strings.TrimPrefix(strings.TrimSpace(s), "@"), 10, 64); err == nil {
		return time.UnixMilli(ms).In(loc), nil
	}
	if t, err := time.ParseInLocation(time.RFC3339, s, loc); err == nil { // the usual form in records
		return t, nil
	}
	text := strings.ToUpper(NormalizeTime(s))
	if n := len(time.DateOnly); len(text) == n {
		text += "T00:00"
	} else if len(text) > n && text[n] == ' ' {
		text = text[:n] + "T" + text[n+1:]
	}
	for _, clock := range []string{"2006-01-02T15:04:05", "2006-01-02T15:04"} {
		for _, zone := range []string{"Z07:00", "", "Z0700", "Z07", " Z07:00", " Z0700"} {
			if t, err := time.ParseInLocation(clock+zone, text, loc); err == nil {
				return t, nil
			}
		}
	}
	return time.Time{}, fmt.Errorf("invalid time %.100q: use %s", s, timeForms)
}

// ParseTimeOrAgo is like ParseTime, but also accepts a duration before now, written as 15m, -15m
// or "15 minutes ago".
func ParseTimeOrAgo(s string, loc *time.Location, now time.Time) (time.Time, error) {
	if t, err := ParseTime(s, loc); err == nil {
		return t, nil
	}
	if d, err := ParseDuration(NormalizeTime(s)); err == nil && !strings.Contains(s, "+") {
		return now.Add(-d.Abs()), nil
	}
	return time.Time{}, fmt.Errorf("invalid time %.100q: use a duration before now (15m), %s", s, timeForms)
}

// The plausible range in seconds since the epoch: the years 1990 to 2199. It spans less than a
// factor of 1000, so a number is plausible in at most one unit.
const plausibleFrom, plausibleTo = 631152000, 7258118400

var epochUnits = map[time.Duration]string{
	time.Second: "seconds", time.Millisecond: "milliseconds", time.Microsecond: "microseconds", time.Nanosecond: "nanoseconds",
}

// PlausibleEpoch reports whether n units since the epoch is a time in the years 1990 to 2199. The
// unit is time.Second, Millisecond, Microsecond or Nanosecond.
func PlausibleEpoch(n int64, unit time.Duration) bool {
	seconds := n / int64(time.Second/unit)
	return plausibleFrom <= seconds && seconds < plausibleTo
}

// EpochWarning explains why n units since the epoch is probably not the time that the user meant.
// It returns "" for a plausible time and for 0, which is the same in every unit.
func EpochWarning(n int64, unit time.Duration) string {
	if n == 0 || PlausibleEpoch(n, unit) {
		return ""
	}
	format := func(unit time.Duration) string {
		return time.Unix(n/int64(time.Second/unit), 0).UTC().Format(time.RFC3339)
	}
	warning := fmt.Sprintf("%d is read as %s since the epoch, which is %s", n, epochUnits[unit], format(unit))
	for other, name := range epochUnits {
		if PlausibleEpoch(n, other) {
			return fmt.Sprintf("%s; it looks like %s (%s)", warning, name, format(other))
		}
	}
	if date, err := time.Parse("20060102", strconv.FormatInt(n, 10)); err == nil {
		return fmt.Sprintf("%s; write a date as %s", warning, date.Format(time.DateOnly))
	}
	return warning
}

// TimeWarning is EpochWarning for an argument of ParseTime. It returns "" unless s is a number.
func TimeWarning(s string) string {
	ms, err := strconv.ParseInt(strings.TrimPrefix(strings.TrimSpace(s), "@"), 10, 64)
	if err != nil {
		return ""
	}
	return EpochWarning(ms, time.Millisecond)
}
