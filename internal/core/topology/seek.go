package topology

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
)

// Targets of a seek.
const (
	SeekEarliest = "earliest" // the start of the log
	SeekLatest   = "latest"   // its high watermark
	SeekOffset   = "offset"   // an absolute offset
	SeekShift    = "shift"    // relative to the committed offset
	SeekTime     = "time"     // the first record at that time or later
)

// The clocks that a time can refer to.
const (
	ClockAppend = "append" // when the leader appended a record; the default
	ClockRecord = "record" // the record's timestamp, which Kafka clients search by
)

// SeekRequest moves the committed offsets of a group on one topic.
type SeekRequest struct {
	Topic     string     `json:"topic"`
	Partition *Partition `json:"partition,omitempty"` // nil means all
	To        string     `json:"to"`                  // one of the Seek constants
	Offset    *Offset    `json:"offset,omitempty"`    // for SeekOffset
	Shift     *int64     `json:"shift,omitempty"`     // for SeekShift; negative rewinds
	Time      string     `json:"time,omitempty"`      // for SeekTime; see units.ParseTime
	Clock     string     `json:"clock,omitempty"`     // for SeekTime; empty means ClockAppend
	Force     bool       `json:"force,omitempty"`     // seek even if the group has live members
	// DryRun only reports the changes.
	DryRun bool `json:"dryRun,omitempty"`

	// Previewed has the targets that a dry run found. Unless it is empty, the seek moves no partition
	// forward beyond its entry, or 0 without one. It therefore skips no record that has arrived since.
	Previewed map[Partition]Offset `json:"previewed,omitempty"`
}

// PositionChange is the effect of a seek on one partition.
type PositionChange struct {
	Topic     string    `json:"topic"`
	Partition Partition `json:"partition"`
	From      *Offset   `json:"from"` // nil if there was no committed offset
	To        Offset    `json:"to"`
	Requested *Offset   `json:"requested,omitempty"` // the target, if it was clamped to the log or held back

	// For a queue, these are upper bounds of the jobs that the seek affects.
	MaxSkipped        int64 `json:"maxSkipped,omitempty"`        // unsettled ones that never run
	MaxSkippedDelayed int64 `json:"maxSkippedDelayed,omitempty"` // those of them that are delayed
	MaxRepeated       int64 `json:"maxRepeated,omitempty"`       // finished ones that run again
}

// Warnings describes how the changes that r caused may differ from what the user meant.
func (r *SeekRequest) Warnings(changes []PositionChange) (warnings []string) {
	clamped := 0
	for _, c := range changes {
		if c.Requested != nil && !r.HeldBack(c) {
			clamped++
		}
	}
	if clamped > 0 {
		warnings = append(warnings, fmt.Sprintf("the target is outside the log on %d of %s of %s; clamped to the nearest valid offset",
			clamped, units.Count(len(changes), "partition"), r.Topic))
		if r.Offset != nil && r.Offset.LooksLikeTime() {
			warnings = append(warnings, fmt.Sprintf("%d was used as an offset, but looks like a timestamp or date", *r.Offset))
		}
	}
	warnings = append(warnings, r.replayWarnings(changes)...)
	if warning := units.TimeWarning(r.Time); warning != "" {
		warnings = append(warnings, warning)
	}
	return append(warnings, jobWarnings(changes)...)
}

// jobWarnings describes what a seek does to the jobs of a queue.
func jobWarnings(changes []PositionChange) (warnings []string) {
	var skipped, delayed, repeated int64
	for _, c := range changes {
		skipped += c.MaxSkipped
		delayed += c.MaxSkippedDelayed
		repeated += c.MaxRepeated
	}
	if skipped > 0 {
		warnings = append(warnings, fmt.Sprintf("unfinished jobs that the seek drops: up to %d, including up to %d waiting", skipped, delayed))
	}
	if repeated > 0 {
		warnings = append(warnings, fmt.Sprintf("finished jobs that the seek runs again: up to %d", repeated))
	}
	return warnings
}

// LooksLikeTime reports whether o is also a plausible epoch timestamp or a date without separators.
func (o Offset) LooksLikeTime() bool {
	for _, layout := range []string{"20060102", "200601021504", "20060102150405"} {
		if t, err := time.Parse(layout, strconv.FormatInt(int64(o), 10)); err == nil && units.PlausibleEpoch(t.Unix(), time.Second) {
			return true
		}
	}
	return slices.ContainsFunc([]time.Duration{time.Second, time.Millisecond, time.Microsecond, time.Nanosecond},
		func(unit time.Duration) bool { return units.PlausibleEpoch(int64(o), unit) })
}
