package topology

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
)

// Bounds of a Rate.
const (
	maxRateJobs   = 1_000_000_000
	minRatePeriod = time.Millisecond
	maxRatePeriod = 24 * time.Hour
)

// Rate is a number of jobs per period, written as "100/1m". The zero value means no limit.
type Rate struct {
	Jobs   int
	Period time.Duration
}

var (
	ratePattern = regexp.MustCompile(`^(\d+)(?:\s*/\s*|\s+per\s+)(.+)$`)
	// bareUnit matches a period without a number.
	bareUnit = regexp.MustCompile(`^[A-Za-z]+$`)
)

// ParseRate parses a rate such as "100/1m", "100/m" or "10 per second". "", "0" and "none" mean no limit.
// Any other bare number is rejected, because other job systems disagree on its period.
func ParseRate(text string) (Rate, error) {
	invalid := func(reason string) (Rate, error) {
		return Rate{}, fmt.Errorf("%w maxRate %.100q: %s", ErrInvalid, text, reason)
	}
	trimmed := strings.TrimSpace(text)
	if trimmed == "" || trimmed == "0" || trimmed == "none" {
		return Rate{}, nil
	}
	match := ratePattern.FindStringSubmatch(trimmed)
	if match == nil {
		return invalid(`must be a whole number of jobs and a period, such as "10/s", "100/1m" or "1/2h"`)
	}
	jobs, err := strconv.Atoi(match[1])
	if err != nil || jobs > maxRateJobs {
		return invalid(fmt.Sprintf("must be at most %d jobs per period", maxRateJobs))
	}
	if jobs == 0 {
		return invalid(`must be at least 1 job; pause the queue to stop it, or use "none" for no limit`)
	}
	period, err := parsePeriod(match[2])
	if err != nil || period < minRatePeriod || period > maxRatePeriod {
		return invalid("the period must be a duration between 1ms and 1d, such as s, 10s, 1m or 1h")
	}
	return Rate{Jobs: jobs, Period: period}, nil
}

func parsePeriod(text string) (time.Duration, error) {
	if bareUnit.MatchString(text) {
		text = "1" + text
	}
	return units.ParseDuration(units.Abbreviate(text))
}

// IsZero reports whether r is no limit.
func (r Rate) IsZero() bool { return r.Jobs == 0 }

// PerSecond returns the jobs per second of a rate that is not zero.
func (r Rate) PerSecond() float64 { return float64(r.Jobs) / r.Period.Seconds() }

// String returns the form that ParseRate reads, which is empty for no limit.
func (r Rate) String() string {
	if r.IsZero() {
		return ""
	}
	return strconv.Itoa(r.Jobs) + "/" + units.FormatDuration(r.Period)
}

// MarshalText implements encoding.TextMarshaler.
func (r Rate) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (r *Rate) UnmarshalText(text []byte) (err error) {
	*r, err = ParseRate(string(text))
	return err
}
