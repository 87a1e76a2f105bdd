package core

import (
	"bytes"
	"context"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Schedules write a record to a topic at set times. A missing schedule is topology.ErrNotFound.
type Schedules interface {
	// PutSchedule creates or replaces a schedule. It changes nothing if the definition is the current one.
	PutSchedule(ctx context.Context, c Caller, r SchedulePut) (_ ScheduleStatus, created bool, _ error)
	// PauseSchedule pauses or resumes a schedule. The ticks of a pause are skipped.
	PauseSchedule(ctx context.Context, c Caller, target ScheduleTarget, paused bool) (ScheduleStatus, error)
	DeleteSchedule(ctx context.Context, c Caller, target ScheduleTarget) error
	DescribeSchedule(ctx context.Context, c Caller, name string) (ScheduleStatus, error)
	// ListSchedules fails unless it can reach every coordinator.
	ListSchedules(ctx context.Context, c Caller, q ScheduleQuery) (SchedulePage, error)
	// RunSchedule writes the schedule's record once more, even during a pause. jobID is empty if the request
	// is stored, but the record is not written yet. Repeating it can write a second record, unless
	// target.SeenRun is set.
	RunSchedule(ctx context.Context, c Caller, target ScheduleTarget) (jobID string, _ error)
	// ScheduleOutcomes looks up the recent jobs of up to MaxScheduleOutcomes schedules that were returned
	// to the caller. An unavailable queue makes a result incomplete, and is no error.
	ScheduleOutcomes(ctx context.Context, c Caller, list []ScheduleStatus) ([]topology.ScheduleOutcomes, error)
}

// Limits of schedules.
const (
	MaxScheduleRecordBytes = 64 << 10
	MaxSchedulePage        = 1000
	MaxScheduleOutcomes    = 100
	MaxScheduleRuns        = 5 // that a schedule remembers
)

// ScheduleDefinition says what a schedule writes, and when. Its slices are immutable.
type ScheduleDefinition struct {
	Topic   string           `json:"topic"`
	Key     []byte           `json:"key"`   // nil for none
	Value   []byte           `json:"value"` // nil for null
	Headers []ScheduleHeader `json:"headers,omitempty"`
	ScheduleTiming
	// SkipIfUnfinished leaves out a tick until every queue on the topic has finished the previous job.
	SkipIfUnfinished bool `json:"skipIfUnfinished,omitempty"`
}

// ScheduleHeader is a header of a schedule's records.
type ScheduleHeader struct {
	Name  string `json:"name"`
	Value []byte `json:"value"` // nil for null
}

// ScheduleTiming has either Every, or Cron and TimeZone.
type ScheduleTiming struct {
	Every    topology.Duration `json:"every,omitempty"`
	Cron     string            `json:"cron,omitempty"`
	TimeZone string            `json:"timeZone,omitempty"`
}

// RecordBytes returns the size of the key, the value and the headers.
func (d *ScheduleDefinition) RecordBytes() int {
	n := len(d.Key) + len(d.Value)
	for _, h := range d.Headers {
		n += len(h.Name) + len(h.Value)
	}
	return n
}

// Equal reports whether d and other write the same records at the same times.
func (d *ScheduleDefinition) Equal(other *ScheduleDefinition) bool {
	same := func(a, b []byte) bool { return bytes.Equal(a, b) && (a == nil) == (b == nil) }
	sameHeader := func(a, b ScheduleHeader) bool { return a.Name == b.Name && same(a.Value, b.Value) }
	sameRecord := same(d.Key, other.Key) && same(d.Value, other.Value) && slices.EqualFunc(d.Headers, other.Headers, sameHeader)
	sameTicks := d.ScheduleTiming == other.ScheduleTiming && d.SkipIfUnfinished == other.SkipIfUnfinished
	return sameRecord && sameTicks && d.Topic == other.Topic
}

// Schedule is the state of a schedule, as its log and backups store it. Times are in Unix ms.
type Schedule struct {
	Name string `json:"name"`
	ScheduleDefinition
	Paused bool `json:"paused,omitempty"`
	// Creator has set the definition. Each tick needs its permission, as a push needs its owner's.
	Creator PushOwner `json:"creator,omitzero"`

	// Next is the first tick that has not fired, or 0 if there is none. It also fixes the phase of Every.
	Next int64 `json:"next"`
	// Last is the last record that is known to be written.
	Last ScheduleRun `json:"last,omitzero"`
	// Writing is a tick that has fired, while its record is not known to be written. Its offset is a
	// lower bound.
	Writing ScheduleRun `json:"writing,omitzero"`
	// Earlier has the runs before Last, the latest first. It is immutable.
	Earlier []ScheduleRun `json:"earlier,omitempty"`
	// Skipped is the latest tick that SkipIfUnfinished has left out.
	Skipped int64 `json:"skipped,omitempty"`
}

// Runs returns a copy of the recent runs on the schedule's current topic, the latest first.
func (s *Schedule) Runs() []ScheduleRun {
	runs := append([]ScheduleRun{s.Last}, s.Earlier...)
	return slices.DeleteFunc(runs, func(run ScheduleRun) bool { return run.Tick == 0 || run.Topic != s.Topic })
}

// AddRun makes run the last one.
func (s *Schedule) AddRun(run ScheduleRun) {
	earlier := s.Runs()
	s.Earlier = append([]ScheduleRun(nil), earlier[:min(len(earlier), MaxScheduleRuns-1)]...)
	s.Last = run
}

// ScheduleRun locates the record of one tick.
type ScheduleRun struct {
	Tick      int64              `json:"tick"`
	Topic     string             `json:"topic"`
	TopicID   uuid.UUID          `json:"id"`
	Partition topology.Partition `json:"partition"`
	Offset    topology.Offset    `json:"offset"`
	Timestamp int64              `json:"timestamp"`        // of the record
	Manual    bool               `json:"manual,omitempty"` // from RunSchedule; Tick is the time of the request
}

// JobID returns the id of the run's record.
func (r ScheduleRun) JobID() topology.JobID {
	return topology.NewJobID(r.Topic, r.Partition, r.Offset, r.Timestamp)
}

// ScheduleStatus is a schedule and its health.
type ScheduleStatus struct {
	Schedule
	Error        string `json:"error,omitempty"`
	FailingSince int64  `json:"failingSince,omitempty"` // Unix ms
	ZoneData     string `json:"zoneData,omitempty"`     // the version of the coordinator's time zone data
	Redacted     bool   `json:"-"`                      // the key, the value and the headers were removed
	StandbyOf    string `json:"-"`                      // the link at whose source the ticks fire (M12)
}

// ScheduleTarget names the schedule that a request changes.
type ScheduleTarget struct {
	Name string `json:"name"`
	// Checked, if set, is what the caller's permission was checked against. The request fails with
	// topology.ErrConflict if the schedule exists with another topic or creator.
	Checked *ScheduleAccess `json:"checked,omitempty"`
	// SeenRun, if set, is the Last.Tick that the caller of RunSchedule has read. A manual run after that
	// one satisfies the request. If the schedule no longer remembers that far back, the request fails with
	// topology.ErrConflict.
	SeenRun *int64 `json:"seenRun,omitempty"`
}

// ScheduleAccess is the part of a schedule that decides who may change it.
type ScheduleAccess struct {
	Topic   string `json:"topic"`
	Creator string `json:"creator,omitempty"`
}

// SchedulePut is the request of PutSchedule.
type SchedulePut struct {
	ScheduleTarget
	Definition ScheduleDefinition `json:"definition"`
	// Paused is nil to leave a pause as it is, so that a restarting application does not undo it.
	Paused *bool `json:"paused,omitempty"`

	// Creator becomes the schedule's creator if the definition changes, or with TakeOver.
	Creator  PushOwner `json:"creator,omitzero"`
	TakeOver bool      `json:"takeOver,omitempty"`
	// MayCreate, if set, can forbid the creation of a missing topic.
	MayCreate func(topic string) error `json:"-"`
}

// ScheduleQuery selects a page of schedules.
type ScheduleQuery struct {
	Topic string `json:"topic,omitempty"` // empty for all
	After string `json:"after,omitempty"` // a name
	Limit int    `json:"limit"`           // 1 to MaxSchedulePage
}

// SchedulePage holds schedules by name. It may have fewer than the limit, but is not empty if More is set.
type SchedulePage struct {
	Schedules []ScheduleStatus `json:"schedules"`
	More      bool             `json:"more,omitempty"`
}
