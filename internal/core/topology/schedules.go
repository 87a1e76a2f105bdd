package topology

import (
	"encoding/json"
	"time"

	"github.com/google/uuid"
)

// SchedulesTopic is the internal log of schedules and their ticks.
var SchedulesTopic = Topic{
	Name:       "@schedules",
	ID:         uuid.MustParse("9d1f6c47-2b8e-5c31-a4d0-6e7b35c8f106"),
	Partitions: TopicsTopic.Partitions,
	State:      TopicActive,
}

// HeaderScheduledAt is the record header with the time of a schedule's tick, in RFC 3339 and UTC.
const HeaderScheduledAt = "skein-scheduled-at"

// Schedule is a schedule as the HTTP API returns it.
type Schedule struct {
	Name  string `json:"name"`
	Topic string `json:"topic"`

	// Key, Value, Text and Headers have the form of a JSON record. They are absent if Redacted is set,
	// because the caller may not read the topic.
	Key      json.RawMessage `json:"key,omitempty"`
	Value    json.RawMessage `json:"value,omitempty"`
	Text     bool            `json:"text,omitempty"`
	Headers  json.RawMessage `json:"headers,omitempty"`
	Redacted bool            `json:"redacted,omitempty"`

	Every    Duration `json:"every,omitempty"`
	Cron     string   `json:"cron,omitempty"`
	TimeZone string   `json:"timeZone,omitempty"`
	Paused   bool     `json:"paused"`
	Creator  string   `json:"creator,omitempty"`

	NextRun      time.Time `json:"nextRun,omitzero"` // zero while it is paused; in the past while it fails
	LastRun      time.Time `json:"lastRun,omitzero"` // the tick of the last record
	LastJobID    string    `json:"lastJobId,omitempty"`
	Error        string    `json:"error,omitempty"` // why the current tick is not written yet
	FailingSince time.Time `json:"failingSince,omitzero"`
	StandbyOf    string    `json:"standbyOf,omitempty"` // the link at whose source the ticks fire

	SkipIfUnfinished bool              `json:"skipIfUnfinished,omitempty"`
	LastSkipped      time.Time         `json:"lastSkipped,omitzero"`
	TimeZoneData     string            `json:"timeZoneData,omitempty"` // IANA's version, such as "2026f"
	Outcomes         *ScheduleOutcomes `json:"outcomes,omitempty"`     // if they were requested
}

// ScheduleList is a page of schedules, ordered by name.
type ScheduleList struct {
	Schedules []Schedule `json:"schedules"`
	Next      string     `json:"next,omitempty"` // the parameter "after" of the next page, if there is one
}
