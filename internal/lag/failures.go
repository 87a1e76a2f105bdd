package lag

import (
	"fmt"
	"time"
)

// Failures describes the nacked records of a native group on a partition. They are no lag, because
// the committed offset passes them.
type Failures struct {
	Retries     int64 `json:"r,omitempty"` // records that await redelivery
	DeadLetters int64 `json:"d,omitempty"` // written by the partition's current leader
	Streak      int64 `json:"n,omitempty"` // records that have failed since one last succeeded
	First       int64 `json:"f,omitempty"` // times of the failures in the streak, Unix ms
	Last        int64 `json:"l,omitempty"`
	// Blocked means that the member reports a record that it retries in place, or is stuck in.
	Blocked bool `json:"b,omitempty"`
	// RetriedInPlace means the former. Unlike a slow call, it is a warning before the offset has stalled.
	RetriedInPlace bool `json:"p,omitempty"`
}

// failingStreak is the number of consecutive failed records that stalls a group.
const failingStreak = 5

// groupStreak returns the number of records that have failed since the last success on any partition of
// g, the time of that success, and the sum of the committed offsets. Single failures on many quiet
// partitions thus add up only if nothing succeeds in between.
func (g *group) groupStreak() (streak, succeeded, consumed int64) {
	var failing []*Failures
	for _, parts := range g.topics {
		for _, p := range parts {
			if p.failures.Streak > 0 {
				failing = append(failing, &p.failures)
			} else {
				succeeded = max(succeeded, p.committedAt)
			}
			if n := len(p.commits); n > 0 {
				consumed += p.commits[n-1].Offset
			}
		}
	}
	for _, f := range failing {
		if f.First >= succeeded {
			streak += f.Streak
		}
	}
	return streak, succeeded, consumed
}

// judgeFailures adds the failures of g to the statuses of its partitions. A streak is a warning. A
// long one that has lasted and is not over is a stall.
func (s *State) judgeFailures(g *group, list []PartitionStatus, now time.Time) {
	total, succeeded, consumed := g.groupStreak()
	for i := range list {
		out := &list[i]
		f := g.topics[out.Topic][out.Partition].failures
		out.Retries, out.DeadLetters = f.Retries, f.DeadLetters
		isStuck := out.Status == Stall || out.Status == Stop
		if f.Blocked && isStuck {
			out.Cause = "a record blocks the handler; " + out.Cause
		}
		if f.RetriedInPlace && out.Status == OK {
			out.blame(Warn, "a record keeps failing, and blocks the handler")
		}
		streak, status := f.Streak, OK
		if streak > 0 && f.First >= succeeded {
			if streak = total; total > 1 || total >= consumed {
				status = Warn
			}
		}
		lasted := now.Sub(time.UnixMilli(f.First))
		if streak >= failingStreak {
			status = Warn
			if lasted > s.cfg.Limits.StopAfterLeast && (f.Retries > 0 || now.Sub(time.UnixMilli(f.Last)) < s.cfg.Limits.StopAfterMost) {
				status = Stall
			}
		}
		if status > out.Status {
			out.blame(status, fmt.Sprintf("records are failing: %d since the last success", streak))
		}
	}
}
