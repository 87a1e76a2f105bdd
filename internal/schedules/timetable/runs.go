package timetable

import (
	"time"

	"github.com/skeinmq/skein/internal/core"
)

// Run requests a manual tick, and returns its time. That tick takes the steps of any other, but also
// during a pause, and leaves the next regular one as it is. Requests share a tick until it fires.
// Run fails with topology.ErrNotFound or ErrConflict.
func (m *Machine) Run(now time.Time, target core.ScheduleTarget) (tick int64, _ error) {
	e, err := m.require(target)
	if err != nil {
		return 0, err
	}
	if e.Requested != 0 {
		return e.Requested, nil
	}
	s := e.stored
	s.Requested = now.UnixMilli()
	for _, run := range append(s.Runs(), s.Writing) {
		if run.Manual { // the time identifies it
			s.Requested = max(s.Requested, run.Tick+1)
		}
	}
	m.commit(&record{Schedule: &s})
	return s.Requested, nil
}

// awaited returns the runs whose jobs must finish before the next regular tick: the last regular one,
// and the manual ones since.
func (e *entry) awaited() (runs []core.ScheduleRun) {
	if !e.SkipIfUnfinished {
		return nil
	}
	for _, run := range e.Runs() {
		runs = append(runs, run)
		if !run.Manual {
			break
		}
	}
	return runs
}

// skip moves schedules past their ticks without a record.
func (m *Machine) skip(ticks []Tick) {
	for _, t := range ticks {
		e := m.current(t)
		if e == nil {
			continue
		}
		s := e.stored
		s.Skipped = t.At
		s.Fired = t.At
		s.Next = e.timing.After(t.At, t.At)
		m.commit(&record{Schedule: &s})
	}
}
