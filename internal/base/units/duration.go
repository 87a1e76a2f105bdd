package units

import (
	"cmp"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const day = 24 * time.Hour

// durationPattern captures the sign, the weeks, the days and the rest in Go's syntax.
var durationPattern = regexp.MustCompile(`^([-+]?)(?:` + decimal + `w)?(?:` + decimal + `d)?([\d.].*)?$`)

// ParseDuration parses a Go duration, optionally preceded by weeks and days: 500ms, 1h30m, 1.5d, 2w,
// 1d12h. Only 0 may omit the unit. Units are lower case, since 1M could mean a month. The result
// may be negative.
func ParseDuration(s string) (time.Duration, error) {
	if d, err := time.ParseDuration(s); err == nil {
		return d, nil
	}
	m := durationPattern.FindStringSubmatch(strings.TrimSpace(s))
	if m == nil || m[0] == m[1] {
		return 0, invalidDuration(s)
	}
	rest, err := time.ParseDuration(cmp.Or(m[4], "0"))
	if err != nil {
		return 0, invalidDuration(s)
	}
	total := big.NewInt(int64(rest))
	total.Add(total, scale(m[2], int64(7*day))).Add(total, scale(m[3], int64(day)))
	if m[1] == "-" {
		total.Neg(total)
	}
	if !total.IsInt64() {
		return 0, fmt.Errorf("invalid duration %.100q: out of range", s)
	}
	return time.Duration(total.Int64()), nil
}

// ParseDurationOrMillis is like ParseDuration, but also accepts an integer number of milliseconds.
func ParseDurationOrMillis(s string) (time.Duration, error) {
	const limit = int64(math.MaxInt64 / time.Millisecond)
	ms, err := strconv.ParseInt(strings.TrimSpace(s), 10, 64)
	if err != nil {
		return ParseDuration(s)
	}
	if ms < -limit || ms > limit {
		return 0, fmt.Errorf("invalid duration %.100q: out of range", s)
	}
	return time.Duration(ms) * time.Millisecond, nil
}

func invalidDuration(s string) error {
	return fmt.Errorf("invalid duration %.100q: use a number and a unit, such as 500ms, 10s, 15m, 12h, 7d or 2w", s)
}

// FormatDuration formats d exactly: in days if it is a whole number of days, and otherwise in Go's
// syntax without trailing zero units.
func FormatDuration(d time.Duration) string {
	if d == 0 {
		return "0"
	}
	if d%day == 0 {
		return strconv.FormatInt(int64(d/day), 10) + "d"
	}
	return strings.Replace(TrimDuration(d), "µ", "u", 1)
}

// FormatDays formats d for people, with days and without trailing zero units: "1d12h".
func FormatDays(d time.Duration) string {
	if d.Abs() < day {
		return TrimDuration(d)
	}
	days := strconv.Itoa(int(d/day)) + "d"
	if d%day == 0 {
		return days
	}
	return days + TrimDuration((d % day).Abs())
}

// TrimDuration formats d in Go's syntax without trailing zero units: "1h" instead of "1h0m0s".
func TrimDuration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}
