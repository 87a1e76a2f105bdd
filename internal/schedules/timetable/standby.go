package timetable

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// standbyRetry is how often a due tick checks whether its standby topic has opened.
const standbyRetry = time.Second

// Replacement is a compare-and-swap of a whole schedule, by which a link follows its source (M12).
type Replacement struct {
	Name string         `json:"name"`
	Old  string         `json:"old"`            // a result of Digest
	Want *core.Schedule `json:"want,omitempty"` // nil deletes the schedule
}

// Digest identifies the state of a schedule. s is nil if it does not exist.
func Digest(s *core.Schedule) string {
	encoded, _ := json.Marshal(s) // numbers and strings always encode
	return fmt.Sprintf("%x", sha256.Sum256(encoded))
}

// Replace can be repeated. It fails with topology.ErrConflict or ErrBusy.
func (m *Machine) Replace(r Replacement) error {
	e := m.entries[r.Name]
	current := Digest(nil)
	if e != nil {
		current = Digest(&e.Schedule)
	}
	switch {
	case current == Digest(r.Want):
		return nil
	case current != r.Old:
		return fmt.Errorf("%w: another request has just changed schedule %q", topology.ErrConflict, r.Name)
	case r.Want == nil:
		m.commit(&record{Deleted: r.Name})
		return nil
	}
	err := m.admitImport(e, &r.Want.ScheduleDefinition)
	if err != nil {
		return err
	}
	m.commit(&record{Schedule: &stored{Schedule: *r.Want, Fired: r.Want.Last.Tick}})
	return nil
}

// awaitOpening ends the attempts at the ticks of a standby topic. That is no failure, because the source
// fires them.
func (m *Machine) awaitOpening(now time.Time, ticks []Tick) {
	for _, t := range ticks {
		e := m.current(t)
		if e == nil {
			continue
		}
		m.clearFailure(e)
		e.retryAt = now.Add(standbyRetry).UnixMilli()
		e.attempt = 0
		m.requeue(e)
	}
}
