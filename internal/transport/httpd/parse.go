package httpd

import (
	"fmt"
	"net/url"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/topology"
)

// ParseWait parses a non-negative duration in a request. A number without a unit is in
// milliseconds. Errors match topology.ErrInvalid.
func ParseWait(s string) (time.Duration, error) {
	d, err := units.ParseDurationOrMillis(units.Abbreviate(s))
	if err != nil {
		return 0, invalidValue{err}
	}
	if d < 0 {
		return 0, fmt.Errorf("%w duration %.100q: must not be negative", topology.ErrInvalid, s)
	}
	return d, nil
}

// ParseBool parses a boolean parameter, or returns fallback if it is absent or empty. Errors match
// topology.ErrInvalid.
func ParseBool(q url.Values, name string, fallback bool) (bool, error) {
	text := q.Get(name)
	if text == "" {
		return fallback, nil
	}
	value, err := units.ParseBool(text)
	if err != nil {
		return false, fmt.Errorf("%w %s %.40q: must be true or false", topology.ErrInvalid, name, text)
	}
	return value, nil
}

// RequireUnits returns a topology.ErrInvalid if one of the named fields is a duration without a unit.
func (f Fields) RequireUnits(names ...string) error {
	for _, name := range names {
		if err := RequireUnit(name, f.Text(name)); err != nil {
			return err
		}
	}
	return nil
}

// RequireUnit returns a topology.ErrInvalid if the named delay or lease has no unit.
func RequireUnit(name, value string) error {
	if err := units.RequireUnit(value); err != nil {
		return invalidValue{fmt.Errorf("%s: %w", name, err)}
	}
	return nil
}

// ParseTime parses an absolute or relative time in a request. A time without a zone is in UTC, as
// is the result. Errors match topology.ErrInvalid.
func ParseTime(s string) (time.Time, error) {
	t, err := units.ParseTimeOrAgo(s, time.UTC, time.Now())
	if err != nil {
		return time.Time{}, invalidValue{err}
	}
	return t.UTC(), nil
}

// invalidValue marks a parse error as topology.ErrInvalid without changing its text.
type invalidValue struct{ error }

func (invalidValue) Is(target error) bool { return target == topology.ErrInvalid }
