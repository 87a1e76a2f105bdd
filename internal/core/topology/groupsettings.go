package topology

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/units"
)

// GroupSettings say how a group deals with records that its consumers refuse (nack).
type GroupSettings struct {
	MaxDeliveries   int      `json:"maxDeliveries"` // a record that was refused so often becomes a dead letter; 0: never
	RetryDelay      Duration `json:"retryDelay"`    // before the second delivery; doubles with each further one
	RetryDelayMax   Duration `json:"retryDelayMax"` // and is never longer than this
	DeadLetterTopic string   `json:"deadLetterTopic"`
	CountTimeouts   bool     `json:"countTimeouts"` // a session timeout or crash counts toward MaxDeliveries
}

// DeadLetterCycleTopic receives the dead letters that would otherwise return to a topic they came from.
const DeadLetterCycleTopic = "dlq-cycles"

// Bounds of GroupSettings.
const (
	MaxDeliveries = 1000
	MaxRetryDelay = Duration(7 * 24 * time.Hour)
)

// DefaultGroupSettings are those of a group that has set none.
func DefaultGroupSettings(group string) GroupSettings {
	return GroupSettings{MaxDeliveries: 5, RetryDelay: Duration(time.Second), RetryDelayMax: Duration(5 * time.Minute), DeadLetterTopic: deadLetterTopic(group)}
}

// groupsSpace is the name space of what stands for names of groups that are no names of topics.
var groupsSpace = uuid.MustParse("0b9d5c0e-6a53-5f1c-8a56-3a2d7c1f4e22")

// deadLetterTopic is dlq.GROUP, where that is the name of a topic; else characters that names of topics do not have are -,
// and a hash keeps apart what would be the same then.
func deadLetterTopic(group string) string {
	if name := "dlq." + group; CheckTopicName(name, false) == nil {
		return name
	}
	plain := strings.Map(func(r rune) rune {
		if r < 0x80 && CheckTopicName(string(r)+"x", true) == nil {
			return r
		}
		return '-'
	}, group)
	return "dlq." + plain[:min(len(plain), 200)] + "-" + uuid.NewSHA1(groupsSpace, []byte(group)).String()[:8]
}

// Check refuses settings that make no sense, with ErrInvalid.
func (g *GroupSettings) Check() error {
	switch {
	case g.MaxDeliveries < 0 || g.MaxDeliveries > MaxDeliveries:
		return fmt.Errorf("%w maxDeliveries %d: must be between 0 (unlimited) and %d", ErrInvalid, g.MaxDeliveries, MaxDeliveries)
	case g.RetryDelay < 0 || g.RetryDelay > MaxRetryDelay:
		return fmt.Errorf("%w retryDelay %s: must be between 0s and %s", ErrInvalid, g.RetryDelay, MaxRetryDelay)
	case g.RetryDelayMax < g.RetryDelay || g.RetryDelayMax > MaxRetryDelay:
		return fmt.Errorf("%w retryDelayMax %s: must be between retryDelay (%s) and %s", ErrInvalid, g.RetryDelayMax, g.RetryDelay, MaxRetryDelay)
	}
	if err := CheckTopicName(g.DeadLetterTopic, false); err != nil {
		return fmt.Errorf("deadLetterTopic: %w", err)
	}
	return nil
}

// Delay is how long a record waits that was refused for the nth time.
func (g *GroupSettings) Delay(n int) time.Duration {
	d := g.RetryDelay
	for ; n > 1 && d < g.RetryDelayMax; n-- {
		d = max(2*d, 1)
		if g.RetryDelay == 0 {
			return 0
		}
	}
	return time.Duration(min(d, g.RetryDelayMax))
}

// GroupSettingsChange is what a group has set: nil fields have their default.
type GroupSettingsChange struct {
	MaxDeliveries   *int      `json:"maxDeliveries,omitempty"`
	RetryDelay      *Duration `json:"retryDelay,omitempty"`
	RetryDelayMax   *Duration `json:"retryDelayMax,omitempty"`
	DeadLetterTopic *string   `json:"deadLetterTopic,omitempty"`
	CountTimeouts   *bool     `json:"countTimeouts,omitempty"`
}

// Over is the settings of a group that has set c.
func (c *GroupSettingsChange) Over(g GroupSettings) GroupSettings {
	g.MaxDeliveries = *cmp.Or(c.MaxDeliveries, &g.MaxDeliveries)
	g.RetryDelay = *cmp.Or(c.RetryDelay, &g.RetryDelay)
	g.RetryDelayMax = *cmp.Or(c.RetryDelayMax, &g.RetryDelayMax)
	g.DeadLetterTopic = *cmp.Or(c.DeadLetterTopic, &g.DeadLetterTopic)
	g.CountTimeouts = *cmp.Or(c.CountTimeouts, &g.CountTimeouts)
	return g
}

// Patch takes the fields of a JSON object over: one that is null goes back to its default, others stay. Unknown ones are
// refused with ErrInvalid.
func (c *GroupSettingsChange) Patch(body []byte) error {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(body, &fields); err != nil || fields == nil {
		return fmt.Errorf(`%w group settings %.100q: expected a JSON object such as {"maxDeliveries":5}`, ErrInvalid, body)
	}
	for name, value := range fields {
		var err error
		var allowed string
		switch name {
		case "maxDeliveries":
			err, allowed = patch(&c.MaxDeliveries, value), "an integer"
		case "retryDelay":
			err, allowed = patch(&c.RetryDelay, value), `a duration such as "500ms", "5m" or "1d"`
		case "retryDelayMax":
			err, allowed = patch(&c.RetryDelayMax, value), `a duration such as "500ms", "5m" or "1d"`
		case "deadLetterTopic":
			err, allowed = patch(&c.DeadLetterTopic, value), "a topic name"
		case "countTimeouts":
			err, allowed = patch(&c.CountTimeouts, value), "true or false"
		default:
			return fmt.Errorf("%w group setting %.100q: must be one of maxDeliveries, retryDelay, retryDelayMax, deadLetterTopic, countTimeouts", ErrInvalid, name)
		}
		if err != nil {
			return fmt.Errorf("%w %s %.100s: must be %s", ErrInvalid, name, value, allowed)
		}
	}
	return nil
}

func patch[T any](field **T, value json.RawMessage) error {
	*field = nil // copies of the change share the old value
	return json.Unmarshal(value, field)
}

// Duration is a time span that JSON shows as "1s" or "5m".
type Duration time.Duration

// String leaves out the zeros that time.Duration shows.
func (d Duration) String() string { return units.TrimDuration(time.Duration(d)) }

// MarshalText implements encoding.TextMarshaler.
func (d Duration) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Duration) UnmarshalText(b []byte) error {
	v, err := units.ParseDurationOrMillis(units.Abbreviate(string(b)))
	if err != nil {
		return fmt.Errorf(`%w duration %.100q: use a value such as "500ms", "5m" or "1d"`, ErrInvalid, b)
	}
	*d = Duration(v)
	return nil
}

// ErrGone means that a record is not stored any more. HTTP 410.
var ErrGone = errors.New("the record is gone")

// RedeliverRequest sends a record back to a group: it is delivered once more.
type RedeliverRequest struct {
	Topic     string    `json:"topic"`
	Partition Partition `json:"partition"`
	Offset    Offset    `json:"offset"`
}
