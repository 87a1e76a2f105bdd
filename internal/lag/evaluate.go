package lag

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Status is a verdict. The numbers are those that dashboards and templates know.
type Status int

// The verdicts. Groups are NotFound to Err, partitions OK, Warn, and Stop to Rewind.
const (
	NotFound Status = iota
	OK              // keeps up, or catches up
	Warn            // commits, but falls behind
	Err             // a partition is in one of the states below
	Stop            // has stopped to commit
	Stall           // the consumer is alive, but its offset does not advance
	Rewind          // has gone back
)

var statusNames = [...]string{"NOTFOUND", "OK", "WARN", "ERR", "STOP", "STALL", "REWIND"}

// String is the name in capitals, as the API shows it.
func (s Status) String() string {
	if s < 0 || int(s) >= len(statusNames) {
		return "UNKNOWN"
	}
	return statusNames[s]
}

// MarshalText writes the name.
func (s Status) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText reads the name.
func (s *Status) UnmarshalText(b []byte) error {
	for i, name := range statusNames {
		if name == string(b) {
			*s = Status(i)
			return nil
		}
	}
	return fmt.Errorf("unknown status %q", b)
}

// Limits say how windows are judged. The zero value means the defaults.
type Limits struct {
	Intervals       int           // commits in a full window, and ends that are remembered; default 10
	AllowedLag      int64         // a partition with no more records than this to read is OK
	MinimumComplete float64       // share of the window, 0 to 1, below which a partition is OK unless it has stopped
	StopAfterLeast  time.Duration // STOP comes no sooner; default 30s
	StopAfterMost   time.Duration // and no later; default 10m
	Strict          bool          // judge exactly as Burrow does, with its quirks (docs/internals/lag-evaluation.md)
}

// WithDefaults fills the fields that are zero.
func (l Limits) WithDefaults() Limits {
	l.Intervals = cmp.Or(l.Intervals, 10)
	l.StopAfterLeast = cmp.Or(l.StopAfterLeast, 30*time.Second)
	l.StopAfterMost = cmp.Or(l.StopAfterMost, max(10*time.Minute, l.StopAfterLeast))
	return l
}

// Unknown stands for a lag that is not known.
const Unknown = -1

// Slot is a commit in a window. Times are in milliseconds since the epoch.
type Slot struct {
	Offset int64 `json:"offset"`
	Time   int64 `json:"committed"` // when it was committed
	Order  int64 `json:"order"`
	Lag    int64 `json:"lag"`  // when it was committed, or Unknown
	Seen   int64 `json:"seen"` // when the monitor heard of it
}

// Window is what is known of a group on one partition.
type Window struct {
	Commits  []Slot  // the last ones, oldest first, without gaps
	Ends     []int64 // newest ends of the partition, oldest first
	Lag      int64   // records from the newest commit to the newest end; 0 without a commit
	CaughtUp int64   // when it was last seen with no more than the allowed lag, ms; 0 for never
	Listed   bool    // a member was seen that owns the partition
	Streaks  Streaks
}

// Judgement is what Evaluate finds.
type Judgement struct {
	Status   Status
	Complete float64 // share of the window that is filled
	Cause    string  // for people; empty when the status is OK
}

// Evaluate judges one window. It reads no clock, so that the same window gives the same judgement.
func Evaluate(w *Window, limits *Limits, now time.Time) Judgement {
	if limits.Strict {
		return evaluateStrict(w, limits, now)
	}
	j := Judgement{Status: OK, Complete: float64(len(w.Commits)) / float64(limits.Intervals)}
	if len(w.Commits) == 0 || w.Lag <= limits.AllowedLag {
		return j
	}
	if waited, stopped := hasStopped(w, limits, now); stopped {
		j.Status = Stop
		j.Cause = fmt.Sprintf("no commit for %s; lag is %d", waited.Round(time.Second), w.Lag)
		return j
	}
	if j.Complete < limits.MinimumComplete || len(w.Commits) < 2 {
		return j
	}
	last := w.Commits[len(w.Commits)-1]
	// A rewind counts until the group has regained the window's highest offset.
	if high := slices.MaxFunc(w.Commits, byOffset).Offset; last.Offset < high {
		j.Status = Rewind
		j.Cause = fmt.Sprintf("offset moved back from %d to %d", high, last.Offset)
		return j
	}
	if hadLagAtMost(w.Commits, limits.AllowedLag) || w.CaughtUp >= w.Commits[0].Time {
		return j
	}
	span := time.Duration(last.Time-w.Commits[0].Time) * time.Millisecond
	if span < limits.StopAfterLeast && j.Complete < 1 { // it has just begun, and may be at work on its first records
		return j
	}
	switch known, falling := lagFalls(w.Commits); {
	case isStalled(w.Commits):
		// Sources also sample the offset of a live member, so the window does not prove any commit.
		j.Status = Stall
		j.Cause = fmt.Sprintf("offset has not advanced from %d for %s; lag is %d", last.Offset, w.duration(w.Streaks.SameOffset), w.Lag)
	case known >= 2 && !falling:
		j.Status = Warn
		j.Cause = fmt.Sprintf("lag has not decreased for %s; lag is %d", w.duration(w.Streaks.NoDecrease), w.Lag)
	}
	return j
}

// hasStopped tells whether records wait for longer than the commits before were apart in all, within bounds. A group that had nothing to do
// has not stopped, however long ago its last commit is.
func hasStopped(w *Window, limits *Limits, now time.Time) (waited time.Duration, stopped bool) {
	last := w.Commits[len(w.Commits)-1].Time
	waited = now.Sub(time.UnixMilli(max(last, w.CaughtUp)))
	span := time.Duration(last-w.Commits[0].Time) * time.Millisecond
	return now.Sub(time.UnixMilli(last)), waited > min(max(span, limits.StopAfterLeast), limits.StopAfterMost)
}

func byOffset(a, b Slot) int { return cmp.Compare(a.Offset, b.Offset) }

func hadLagAtMost(commits []Slot, allowed int64) bool {
	return slices.ContainsFunc(commits, func(c Slot) bool { return c.Lag != Unknown && c.Lag <= allowed })
}

func isStalled(commits []Slot) bool {
	return !slices.ContainsFunc(commits, func(c Slot) bool { return c.Offset != commits[0].Offset })
}

// lagFalls tells how many lags are known, and whether one of them is smaller than the one before.
func lagFalls(commits []Slot) (known int, falls bool) {
	before := int64(Unknown)
	for _, c := range commits {
		if c.Lag != Unknown {
			falls = falls || c.Lag < before
			before = c.Lag
			known++
		}
	}
	return known, falls
}

// evaluateStrict follows the rules of Burrow in their order.
func evaluateStrict(w *Window, limits *Limits, now time.Time) Judgement {
	j := Judgement{Status: OK}
	if len(w.Commits) == 0 {
		if w.Listed {
			j.Complete = 1 / float64(limits.Intervals)
		}
		return j
	}
	j.Complete = float64(len(w.Commits)) / float64(limits.Intervals)
	if j.Complete < limits.MinimumComplete || w.Lag <= limits.AllowedLag {
		return j
	}
	first, last := w.Commits[0], w.Commits[len(w.Commits)-1]
	_, falls := lagFalls(w.Commits)
	wasAtEnd := slices.ContainsFunc(w.Ends, func(end int64) bool { return end <= last.Offset })
	switch {
	case now.Unix()*1000-last.Time > last.Time-first.Time && !wasAtEnd:
		j.Status, j.Cause = Stop, "no commit for longer than the window spans"
	case wentBack(w.Commits):
		j.Status, j.Cause = Rewind, "offset moved back"
	case hadLagAtMost(w.Commits, limits.AllowedLag):
	case isStalled(w.Commits):
		j.Status, j.Cause = Stall, "offset has not advanced"
	case !falls:
		j.Status, j.Cause = Warn, "lag has not decreased"
	}
	return j
}

// wentBack looks at the first place where the offset goes down, and whether a later commit made up for it.
func wentBack(commits []Slot) bool {
	for i := 1; i < len(commits); i++ {
		if commits[i].Offset >= commits[i-1].Offset {
			continue
		}
		return !slices.ContainsFunc(commits[i:], func(c Slot) bool { return c.Offset >= commits[i-1].Offset })
	}
	return false
}
