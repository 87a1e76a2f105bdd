package timetable

import (
	"errors"
	"maps"
	"math"
	"slices"
	"time"
)

var errClockWasAhead = errors.New("ticks are left out until the next run, because a broker's clock was ahead or is now behind; " +
	"once the clocks are right, delete the schedule and set it again to restart it earlier")

// checkClock reports the schedules that miss ticks because ticks only ascend (S2). It visits them only
// at the start, after the clock has stepped back, and while some are affected.
func (m *Machine) checkClock(now time.Time) {
	steppedBack := now.UnixMilli() < m.lastReading
	m.lastReading = now.UnixMilli()
	if !steppedBack && now.UnixMilli() < m.clockCheckAt {
		return
	}

	m.clockCheckAt = math.MaxInt64
	for _, e := range m.entries {
		switch {
		case e.isAhead(now):
			m.clockCheckAt = now.Add(clockInterval).UnixMilli()
			if !e.Paused {
				m.setFailure(now, e, errClockWasAhead)
			}
		case e.failure == errClockWasAhead.Error():
			m.clearFailure(e)
			m.requeue(e)
		}
	}
}

// isAhead reports whether a new schedule with the same timing would run earlier. Grace allows for the
// skew between coordinators.
func (e *entry) isAhead(now time.Time) bool {
	if e.unusable != nil {
		return false
	}
	first := e.timing.First(now.Add(Grace).UnixMilli())
	return first != 0 && first < e.Next
}

// realignAll moves the next ticks that were computed with other time zone data.
func (m *Machine) realignAll(now time.Time) {
	for _, name := range slices.Sorted(maps.Keys(m.entries)) {
		m.realign(now, m.entries[name])
	}
}

func (m *Machine) realign(now time.Time, e *entry) {
	if e.unusable != nil {
		return
	}
	s := e.stored
	s.Next = e.timing.Realign(s.Next, s.Fired, now.UnixMilli())
	if s.Next != e.Next {
		m.commit(&record{Schedule: &s})
	}
}
