package lag

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Status is a verdict. Its numbers are Burrow's, which dashboards and templates rely on.
type Status int

// A group is NotFound, OK, Warn or Err. A partition is OK, Warn, Stop, Stall or Rewind.
const (
	NotFound Status = iota
	OK              // keeps up, or catches up
	Warn            // commits, but falls behind
	Err             // a partition is in one of the states below
	Stop            // has lag, and no longer commits
	Stall           // the consumer is alive, but its offset does not advance
	Rewind          // the offset moved back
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

// Limits configure the evaluation. Zero fields mean their defaults.
type Limits struct {
	Intervals       int           // commits in a full window, and end offsets kept per partition; default 10
	Refresh         time.Duration // how often the source reports end offsets; default 10s
	AllowedLag      int64         // a partition with no more records than this to read is OK
	MinimumComplete float64       // share of the window, 0 to 1, below which a partition is OK unless it has stopped
	StopAfterLeast  time.Duration // STOP comes no sooner; default 30s
	StopAfterMost   time.Duration // and no later; default 10m
	Strict          bool          // judge exactly as Burrow does, with its quirks (docs/internals/lag-evaluation.md)
}

// WithDefaults fills the fields that are zero.
func (l Limits) WithDefaults() Limits {
	l.Intervals = cmp.Or(l.Intervals, 10)
	l.Refresh = cmp.Or(l.Refresh, 10*time.Second)
	l.StopAfterLeast = cmp.Or(l.StopAfterLeast, 30*time.Second)
	l.StopAfterMost = cmp.Or(l.StopAfterMost, max(10*time.Minute, l.StopAfterLeast))
	return l
}

// window returns the time in which a source takes a full window of samples.
func (l *Limits) window() time.Duration { return time.Duration(l.Intervals) * l.Refresh }

// Unknown stands for a lag that is not known.
const Unknown = -1

// Slot is a commit in a window. Times are in milliseconds since the epoch.
type Slot struct {
	Offset int64 `json:"offset"`
	Time   int64 `json:"committed"` // when it was committed
	Order  int64 `json:"order"`
	Lag    int64 `json:"lag"`  // when it was committed, or Unknown
	Seen   int64 `json:"seen"` // when the monitor received it
}

// Window holds a group's recent commits to one partition.
type Window struct {
	Commits  []Slot  // the last ones, oldest first, without gaps
	Ends     []int64 // newest ends of the partition, oldest first
	Lag      int64   // records from the newest commit to the newest end; 0 without a commit
	CaughtUp int64   // when it was last seen with no more than the allowed lag, ms; 0 for never
	Listed   bool    // a member was seen that owns the partition
	Streaks  Streaks
	// CatchingUp means that the group's lag on the whole topic is falling.
	CatchingUp bool
}

// Judgement is the result of Evaluate.
type Judgement struct {
	Status   Status
	Complete float64 // share of the window that is filled
	Cause    string  // for people; empty when the status is OK
}

// Evaluate judges one window. It reads no clock, so the same input gives the same judgement.
// [State] adds what only several partitions show: see trend.go and turns.go.
func Evaluate(w *Window, limits *Limits, now time.Time) Judgement {
	if limits.Strict {
		return evaluateStrict(w, limits, now)
	}
	j := Judgement{Status: OK, Complete: float64(len(w.Commits)) / float64(limits.Intervals)}
	if len(w.Commits) == 0 || w.Lag <= limits.AllowedLag {
		return j
	}
	first, last := w.Commits[0], w.Commits[len(w.Commits)-1]
	if hasStopped(w, limits, now) {
		j.Status = Stop
		j.Cause = fmt.Sprintf("no commit for %s; lag is %d", now.Sub(time.UnixMilli(last.Time)).Round(time.Second), w.Lag)
		return j
	}
	if j.Complete < limits.MinimumComplete || len(w.Commits) < 2 {
		return j
	}
	// A rewind counts until the group has regained the window's highest offset.
	if high := slices.MaxFunc(w.Commits, byOffset).Offset; last.Offset < high {
		j.Status = Rewind
		j.Cause = fmt.Sprintf("offset moved back from %d to %d", high, last.Offset)
		return j
	}
	if hadLagAtMost(w.Commits, limits.AllowedLag) || w.CaughtUp >= first.Time {
		return j
	}
	// A short window may hold nothing but one burst, or the wait for a new group's first commit.
	longEnough := w.span() >= limits.window()*3/4
	if j.Complete < 1 && !longEnough {
		return j
	}
	switch {
	case isStalled(w.Commits):
		// Sources also sample the offset of a live member, so the window does not prove any commit.
		j.Status = Stall
		j.Cause = fmt.Sprintf("offset has not advanced from %d for %s; lag is %d", last.Offset, w.duration(w.Streaks.SameOffset), w.Lag)
	case longEnough && !w.CatchingUp && losesGround(w.Commits):
		j.Status = Warn
		j.Cause = fmt.Sprintf("lag has not decreased for %s; lag is %d", w.duration(w.Streaks.NoDecrease), w.Lag)
	}
	return j
}

// span returns the time from the first commit of w to the last.
func (w *Window) span() time.Duration {
	return time.Duration(w.Commits[len(w.Commits)-1].Time-w.Commits[0].Time) * time.Millisecond
}

// hasStopped reports whether records have waited for a commit for longer than the window spans,
// within the limits. Time in which the group had nothing to read does not count.
func hasStopped(w *Window, limits *Limits, now time.Time) bool {
	lastCommit := w.Commits[len(w.Commits)-1].Time
	waited := now.Sub(time.UnixMilli(max(lastCommit, w.CaughtUp)))
	return waited > min(max(w.span(), limits.StopAfterLeast), limits.StopAfterMost)
}

func byOffset(a, b Slot) int { return cmp.Compare(a.Offset, b.Offset) }

func hadLagAtMost(commits []Slot, allowed int64) bool {
	return slices.ContainsFunc(commits, func(c Slot) bool { return c.Lag != Unknown && c.Lag <= allowed })
}

func isStalled(commits []Slot) bool {
	return !slices.ContainsFunc(commits, func(c Slot) bool { return c.Offset != commits[0].Offset })
}

// losesGround reports whether every commit advanced the offset, and yet left more lag than the one
// before. The newest commit may have no lag yet, or repeat the one before it.
func losesGround(commits []Slot) bool {
	previous, last := commits[len(commits)-2], commits[len(commits)-1]
	repeats := last.Offset == previous.Offset && last.Lag >= previous.Lag
	if last.Lag == Unknown || repeats {
		commits = commits[:len(commits)-1]
	}
	if len(commits) < trendParts {
		return false
	}
	for i, c := range commits[1:] {
		before := commits[i]
		if before.Lag == Unknown || c.Lag <= before.Lag || c.Offset <= before.Offset {
			return false
		}
	}
	return true
}
