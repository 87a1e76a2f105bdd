package command

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/base/units"
)

// FormatBytes formats a size in binary units, rounded to at most four digits.
func FormatBytes(n int64) string { return units.RoundSize(n) }

// FormatDuration formats d with days, and without trailing zero units.
func FormatDuration(d time.Duration) string { return units.FormatDays(d) }

// ParseTime parses the value of a time flag, and warns if it is an implausible number.
func (env *Env) ParseTime(flag, value string) (time.Time, error) {
	t, err := units.ParseTimeOrAgo(value, time.Local, env.Now())
	if err != nil {
		return t, fmt.Errorf("--%s: %w", flag, err)
	}
	if warning := units.TimeWarning(value); warning != "" {
		env.Warn("--" + flag + " " + warning)
	}
	return t, nil
}

// Ago formats the time since t to the second, or "-" for the zero time.
func (env *Env) Ago(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return FormatDuration(max(0, env.Now().Sub(t)).Round(time.Second))
}

func FormatTime(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.UTC().Format(time.RFC3339)
}

// Optional formats an integer, or "-" for nil.
func Optional[T any](n *T) string {
	if n == nil {
		return "-"
	}
	return Decimal(*n)
}

// PrintableID quotes an id that a terminal would not show as it is. Kafka accepts any string.
func PrintableID(id string) string {
	if !utf8.ValidString(id) || strings.HasPrefix(id, `"`) || strings.ContainsFunc(id, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(id)
	}
	return id
}

// EscapeControls keeps the text of a record or a worker from breaking a table or controlling the terminal.
func EscapeControls(text string) string {
	quoted := strconv.Quote(text)
	return unquoter.Replace(quoted[1 : len(quoted)-1])
}

var unquoter = strings.NewReplacer(`\"`, `"`, `\\`, `\`)

// Thousands formats n with commas as thousands separators.
func Thousands(n int64) string { return units.Thousands(n) }

// Count is like units.Count, with thousands separators.
func Count(n int64, noun string) string { return units.CountThousands(n, noun) }

// Progress formats a counter that is sampled once a second.
type Progress struct{ last int64 }

func (p *Progress) Text(what string, now int64) string {
	gained := now - p.last
	p.last = now
	return fmt.Sprintf("%s %s (%s/s)", Thousands(now), what, Thousands(gained))
}

// Distinct returns names without repetitions, in their order.
func Distinct[T comparable](names []T) (once []T) {
	for _, name := range names {
		if !slices.Contains(once, name) {
			once = append(once, name)
		}
	}
	return once
}

// LowerBound returns text, which shows a total. It marks a total that omits some of its parts.
func LowerBound(text string, total int64, isPartial bool) string {
	switch {
	case !isPartial:
		return text
	case total == 0:
		return "unknown"
	}
	return ">=" + text
}
