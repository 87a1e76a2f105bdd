package topology

import (
	"strings"
	"time"
)

// Limits of a Failure, in bytes.
const (
	MaxFailureLocation = 256
	MaxFailureTrace    = 2048
)

// UnknownLocation groups and selects the failures that have no location.
const UnknownLocation = "(unknown)"

// Failure says where a delivery has failed. It is immutable. It is separate from the reason,
// which programs compare and group.
type Failure struct {
	Worker   string `json:"worker,omitempty"`
	Location string `json:"location,omitempty"` // one line, such as "shop/mail.py:12 in send"
	Trace    string `json:"trace,omitempty"`
}

// NewFailure returns nil if all parts are empty. They only inform, so it truncates instead of rejecting.
func NewFailure(worker, location, trace string) *Failure {
	f := Failure{
		Worker:   truncated(worker, MaxWorkerName),
		Location: NormalLocation(location),
		Trace:    truncated(trace, MaxFailureTrace),
	}
	if f == (Failure{}) {
		return nil
	}
	return &f
}

// NormalLocation returns the form in which a location is stored and compared.
func NormalLocation(text string) string {
	words := strings.Fields(truncated(text, MaxFailureLocation))
	return strings.Join(words, " ")
}

// truncated returns valid UTF-8 that does not keep the rest of text in memory.
func truncated(text string, limit int) string {
	start := text[:min(len(text), limit)]
	return strings.Clone(strings.ToValidUTF8(start, ""))
}

// Bytes estimates the memory of f, which may be nil.
func (f *Failure) Bytes() int {
	const structBytes = 48
	if f == nil {
		return 0
	}
	return structBytes + len(f.Worker) + len(f.Location) + len(f.Trace)
}

// Where returns the location of f, which may be nil, or else UnknownLocation.
func (f *Failure) Where() string {
	if f == nil || f.Location == "" {
		return UnknownLocation
	}
	return f.Location
}

// HasDeliveries reports whether e.Deliveries is known.
func (e QueueEntry) HasDeliveries() bool { return e.Deliveries > 0 || !e.State.IsFinished() }

// HasRunTime reports whether the start and the end of the job's last delivery are known.
func (e QueueEntry) HasRunTime() bool { return !e.StartedAt.IsZero() && !e.EndedAt.IsZero() }

// RunTime requires HasRunTime. The two times can be from different clocks.
func (e QueueEntry) RunTime() time.Duration { return max(0, e.EndedAt.Sub(e.StartedAt)) }

// WasInterrupted reports whether the job is known to have been canceled while a worker had it.
func (e QueueEntry) WasInterrupted() bool { return e.State == StateCanceled && !e.EndedAt.IsZero() }

// QueueActivity is the last hour of a queue, from the brokers' memory.
type QueueActivity struct {
	Minutes []ActivityMinute `json:"minutes"` // oldest first; the last one is in progress
	// CompleteSince is when the counts begin to include every broker. It is the present if one is down.
	CompleteSince time.Time `json:"completeSince"`
}

// ActivityMinute summarizes the deliveries that started or ended in one minute.
type ActivityMinute struct {
	At      time.Time `json:"at"`
	Started int64     `json:"started"`
	Acked   int64     `json:"acked"`
	Failed  int64     `json:"failed"` // includes the last failures of dead jobs
	Dead    int64     `json:"dead"`

	MeanWaitSeconds float64 `json:"meanWaitSeconds"` // from when a job was due to its start
	MaxWaitSeconds  float64 `json:"maxWaitSeconds"`
	MeanRunSeconds  float64 `json:"meanRunSeconds"`
	MaxRunSeconds   float64 `json:"maxRunSeconds"`
}

// IsIdle reports whether nothing was counted in the minute.
func (m *ActivityMinute) IsIdle() bool { return m.Started+m.Acked+m.Failed+m.Dead == 0 }

// Known returns the minutes without the leading ones of which nothing is known.
func (a *QueueActivity) Known() []ActivityMinute {
	minutes := a.Minutes
	for len(minutes) > 1 && minutes[0].IsIdle() && !minutes[1].At.After(a.CompleteSince) {
		minutes = minutes[1:]
	}
	return minutes
}
