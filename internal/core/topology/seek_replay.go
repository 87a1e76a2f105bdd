package topology

import (
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
)

// A group's seek to a past time is a replay. It moves no partition forward, because a group that is
// behind that time would lose its unread records. Every other target may skip records.

// IsReplay reports whether r is a valid seek to a time that is not after now.
func (r *SeekRequest) IsReplay(now time.Time) bool {
	when, err := units.ParseTime(r.Time, time.UTC)
	return r.targetsTime() && err == nil && !when.After(now)
}

func (r *SeekRequest) targetsTime() bool {
	_, err := units.ParseEnum(r.To, SeekTime)
	return err == nil
}

// HoldBack makes the planned changes of a replay leave each partition that they would move forward, and
// sets its Requested to the offset of the time. It returns the other changes, which are to be applied.
func HoldBack(plan []PositionChange) (rest []PositionChange) {
	for i := range plan {
		c := &plan[i]
		if c.From != nil && *c.From < c.To {
			c.Requested = new(c.To)
			c.To = *c.From
		} else {
			rest = append(rest, *c)
		}
	}
	return rest
}

// HeldBack reports whether r has left a group's partition alone, because it is behind the time.
func (r *SeekRequest) HeldBack(c PositionChange) bool {
	return r.targetsTime() && c.Requested != nil && *c.Requested > c.To
}

// replayWarnings names the partitions that r has held back.
func (r *SeekRequest) replayWarnings(changes []PositionChange) []string {
	behind := 0
	for _, c := range changes {
		if r.HeldBack(c) {
			behind++
		}
	}
	if behind == 0 {
		return nil
	}
	return []string{fmt.Sprintf("the group is behind that time on %d of %s of %s, and is not moved there; to skip those unread records, seek to latest first",
		behind, units.Count(len(changes), "partition"), r.Topic)}
}
