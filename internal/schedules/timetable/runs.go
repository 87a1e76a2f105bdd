package timetable

import (
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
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
	if target.SeenRun != nil {
		tick, err := e.manualTickAfter(*target.SeenRun)
		if tick != 0 || err != nil {
			return tick, err
		}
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

// manualTickAfter returns the tick of a manual run that came after the run with the tick seen, or 0.
func (e *entry) manualTickAfter(seen int64) (int64, error) {
	if e.Writing.Manual {
		return e.Writing.Tick, nil
	}
	runs := e.Runs()
	for _, run := range runs {
		if run.Tick == seen {
			return 0, nil
		}
		if run.Manual {
			return run.Tick, nil
		}
	}
	if len(runs) == core.MaxScheduleRuns {
		return 0, fmt.Errorf("%w: schedule %q has run too often since to tell whether this request is a repetition", topology.ErrConflict, e.Name)
	}
	return 0, nil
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
