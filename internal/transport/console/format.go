package console

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
)

func formatSize(n int64) string         { return units.RoundSize(n) }
func formatCount(n any) string          { return units.Thousands(n) }
func countOf(n any, noun string) string { return units.CountThousands(n, noun) }

// formatRelative returns a time such as "5m 3s ago" or "in 2d 4h", in its two largest units.
func formatRelative(t time.Time) string {
	const minute, hour, day = 60, 60 * 60, 24 * 60 * 60
	until := int64(time.Until(t).Round(time.Second).Seconds())
	var text string
	switch s := max(until, -until); {
	case s == 0:
		return "now"
	case s < minute:
		text = fmt.Sprintf("%ds", s)
	case s < hour:
		text = fmt.Sprintf("%dm %ds", s/minute, s%minute)
	case s < day:
		text = fmt.Sprintf("%dh %dm", s/hour, s%hour/minute)
	default:
		text = fmt.Sprintf("%dd %dh", s/day, s%day/hour)
	}
	if until > 0 {
		return "in " + text
	}
	return text + " ago"
}

func formatAge(seconds float64) string {
	if seconds == 0 {
		return "–"
	}
	return (time.Duration(math.Ceil(seconds)) * time.Second).String()
}

func formatTime(unixMilli int64) string { return time.UnixMilli(unixMilli).UTC().Format(time.DateTime) }

// formatTimestamp is formatTime for the times of records and jobs, many of which share a second.
func formatTimestamp(unixMilli int64) string {
	return time.UnixMilli(unixMilli).UTC().Format(time.DateTime + ".000")
}

// formatWords turns a constant such as FULL_TRANSITIVE into words.
func formatWords(s string) string {
	first := min(len(s), 1)
	return s[:first] + strings.ToLower(strings.ReplaceAll(s[first:], "_", " "))
}

// formatRange names a range by its position on the ring, which is easier to read than its tokens.
func formatRange(r token.Range) string {
	from, to := turns(r)
	return fmt.Sprintf("%.1f–%.1f%%", 100*from, 100*to)
}

// badge is a status label. Its tone is the CSS class ok, warn or bad, or empty.
type badge struct{ Label, Tone string }

func verdictOf(s lag.Status) badge {
	switch {
	case s == lag.OK:
		return badge{s.Label(), "ok"}
	case s == lag.Warn:
		return badge{s.Label(), "warn"}
	case s > lag.Warn:
		return badge{s.Label(), "bad"}
	}
	return badge{s.Label(), ""}
}

// verdictOfReader is verdictOf for a group, or for a queue with the given settings.
func verdictOfReader(s lag.Status, queue *topology.QueueSettings) badge {
	if queue != nil && queue.Paused {
		return badge{lag.PausedLabel, "warn"}
	}
	return verdictOf(s)
}
