package conf

import (
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
)

// A RetentionSetting is the name of a setting that deletes data when it is lowered. Its value in
// Settings is only this broker's request: package clusterretention finds the one in effect.
//
// The local limits of tiering are not among them, because they only evict what the archive holds.
type RetentionSetting string

// The retention settings.
const (
	RetentionAge             RetentionSetting = "retention-age"
	RetentionBytes           RetentionSetting = "retention-bytes"
	GroupRetention           RetentionSetting = "group-retention"
	TransactionalIDRetention RetentionSetting = "transactional-id-retention"
	BackupRetention          RetentionSetting = "backup-retention"
)

// RetentionSettings lists them all.
var RetentionSettings = []RetentionSetting{RetentionAge, RetentionBytes, GroupRetention, TransactionalIDRetention, BackupRetention}

// keptIfUnset ends the help of a retention setting.
const keptIfUnset = " If it is unset, the cluster keeps its value ([cluster.md](../operate/cluster.md#change-the-default-retention))."

// A Limit is the value of a retention setting, in milliseconds or bytes. A higher one keeps more.
type Limit int64

// Unlimited keeps everything.
const Unlimited Limit = math.MaxInt64

// Limits holds values of retention settings.
type Limits map[RetentionSetting]Limit

// NewLimit converts milliseconds or bytes, where 0 or less means unlimited.
func NewLimit(n int64) Limit {
	if n <= 0 {
		return Unlimited
	}
	return Limit(n)
}

// TopicValue returns l as the value of a topic setting, where -1 means unlimited.
func (l Limit) TopicValue() int64 {
	if l == Unlimited {
		return -1
	}
	return int64(l)
}

// Duration returns a limit in time, or 0 if it is unlimited.
func (l Limit) Duration() time.Duration {
	if l == Unlimited {
		return 0
	}
	return time.Duration(l) * time.Millisecond
}

// Format returns l as an operator would write it.
func (name RetentionSetting) Format(l Limit) string {
	switch {
	case l == Unlimited:
		return "unlimited"
	case name == RetentionBytes:
		return units.FormatSize(int64(l))
	}
	return units.FormatDuration(l.Duration())
}

// Limits returns the retention settings, with the defaults of those that were not given.
func (s Settings) Limits() Limits {
	return Limits{
		RetentionAge:             NewLimit(s.RetentionAge.Milliseconds()),
		RetentionBytes:           NewLimit(s.RetentionBytes),
		GroupRetention:           NewLimit(s.GroupRetention.Milliseconds()),
		TransactionalIDRetention: NewLimit(s.TransactionalIDRetention.Milliseconds()),
		BackupRetention:          NewLimit(s.BackupRetention.Milliseconds()),
	}
}

// WithLimits returns s with other retention settings. limits must have all of them.
func (s Settings) WithLimits(limits Limits) Settings {
	s.RetentionAge = limits[RetentionAge].Duration()
	if limits[RetentionAge] == Unlimited {
		s.RetentionAge = -1
	}
	s.RetentionBytes = limits[RetentionBytes].TopicValue()
	s.GroupRetention = limits[GroupRetention].Duration()
	s.TransactionalIDRetention = limits[TransactionalIDRetention].Duration()
	s.BackupRetention = limits[BackupRetention].Duration()
	return s
}

// ParseLimits returns the retention settings in the result of a broker's Settings.Shared.
func ParseLimits(shared map[string]string) (Limits, error) {
	limits := Limits{}
	for _, name := range RetentionSettings {
		text, ok := shared[string(name)]
		if !ok {
			continue
		}
		n, err := name.parseShared(text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		limits[name] = NewLimit(n)
	}
	return limits, nil
}

func (name RetentionSetting) parseShared(text string) (int64, error) {
	if name == RetentionBytes {
		return strconv.ParseInt(text, 10, 64)
	}
	d, err := time.ParseDuration(text)
	return d.Milliseconds(), err
}

func (s *Settings) findExplicitRetention(given map[string]value, _ system) error {
	for _, name := range RetentionSettings {
		if given[string(name)].source != "" {
			s.ExplicitRetention = append(s.ExplicitRetention, name)
		}
	}
	return nil
}
