package console

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/lag"
)

// formatCount groups the digits of a non-negative integer of any type.
func formatCount(n any) string {
	s := fmt.Sprintf("%d", n)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

func formatSize(n int64) string {
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	power := int(math.Log2(float64(n))) / 10
	return fmt.Sprintf("%.1f %ciB", math.Ldexp(float64(n), -10*power), "KMGTPE"[power-1])
}

func formatAge(seconds float64) string {
	if seconds == 0 {
		return "–"
	}
	return (time.Duration(math.Ceil(seconds)) * time.Second).String()
}

func formatTime(unixMilli int64) string { return time.UnixMilli(unixMilli).UTC().Format(time.DateTime) }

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
	return map[lag.Status]badge{
		lag.NotFound: {"No data", ""},
		lag.OK:       {"Healthy", "ok"},
		lag.Warn:     {"Falling behind", "warn"},
		lag.Err:      {"Failing", "bad"},
		lag.Stop:     {"Stopped", "bad"},
		lag.Stall:    {"Stalled", "bad"},
		lag.Rewind:   {"Rewound", "bad"},
	}[s]
}
