package timetable

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/core"
)

// steady schedules are only ever set to the same definition, so all their ticks are known.
var steady = map[string]time.Duration{"steady-1": time.Second, "steady-3": 3 * time.Second, "steady-20": 20 * time.Second}

type model struct {
	*world
	rng       *rand.Rand
	created   int      // schedules so far; each has its number as its key
	zombies   []*Write // of deposed coordinators, which may still arrive
	requested []int64  // the manual ticks of steady-3 that were confirmed
}

// TestS1Model runs random changes, faults, failovers and steps of the clock.
func TestS1Model(t *testing.T) {
	for _, seed := range seeds.Range(0, 25) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			m := &model{world: newWorld(t), rng: rand.New(rand.NewPCG(seed, 0))}
			start := m.now.UnixMilli()
			for _, name := range []string{"steady-1", "steady-3", "steady-20"} {
				m.put(every(name, steady[name]))
			}
			m.flush()
			for range 1500 {
				m.act()
			}
			m.run(time.UnixMilli(m.highest).Sub(m.now) + maxRetry)
			for _, late := range m.zombies {
				m.perform(late, false)
			}
			m.checkReplay()
			m.checkRecords(start)
		})
	}
}

func (m *model) act() {
	switch n := m.rng.IntN(100); {
	case n < 45:
		m.completeEffect()
	case n < 65:
		m.flush()
	case n < 83:
		m.advance(time.Duration(m.rng.IntN(700)) * time.Millisecond)
	case n < 84:
		m.advance(time.Duration(m.rng.IntN(150)-20) * time.Second)
	case n < 86:
		m.runNow()
	case n < 93:
		m.change()
	case n < 95:
		m.put(every("steady-3", steady["steady-3"]))
	case n < 97:
		m.writeTwice()
	case n < 98:
		m.checkReplay()
	default:
		m.crash()
	}
}

func (m *model) runNow() {
	tick, err := m.m.Run(m.now, core.ScheduleTarget{Name: "steady-3"})
	m.must(err)
	m.flush()
	m.requested = append(m.requested, tick)
}

func (m *model) completeEffect() {
	if len(m.effects) == 0 {
		return
	}
	i := m.rng.IntN(len(m.effects))
	e := m.effects[i]
	m.effects = slices.Delete(m.effects, i, i+1)
	m.perform(e.Call, m.rng.IntN(8) == 0)
	number := m.m.number
	e.Done(m.now)
	if m.m.number == number {
		return
	}
	// A tick fires only with the current definition of a running schedule.
	b := m.m.batches[m.m.number]
	for _, r := range decodeBatch(m.world, b) {
		s, err := m.m.Describe(r.Name)
		if err != nil || s.Paused || string(s.Key) != r.Key || string(s.Value) != r.Value {
			m.t.Fatalf("%+v has fired for %+v, %v", r, s, err)
		}
	}
}

func (m *model) change() {
	target := core.ScheduleTarget{Name: fmt.Sprint("changing-", m.rng.IntN(4))}
	current, err := m.m.Describe(target.Name)
	exists := err == nil
	switch n := m.rng.IntN(6); {
	case exists && n == 0:
		m.must(m.m.Delete(target))
	case exists && n < 3:
		_, err := m.m.Pause(m.now, target, !current.Paused)
		m.must(err)
	default:
		r := every(target.Name, time.Duration(1+m.rng.IntN(2))*time.Second)
		if m.rng.IntN(5) == 0 {
			r.Definition.ScheduleTiming = core.ScheduleTiming{Cron: "* * * * *", TimeZone: "UTC"}
		}
		r.Definition.Topic = []string{"t", "u"}[m.rng.IntN(2)]
		r.Definition.Value = fmt.Append(nil, m.rng.IntN(3))
		r.Definition.Key = current.Key
		r.Definition.SkipIfUnfinished = m.rng.IntN(2) == 0
		if !exists {
			m.created++
			r.Definition.Key = fmt.Append(nil, m.created)
		}
		m.put(r)
	}
}

// writeTwice stores a part of a batch, and then all of it, as a driver does after an unknown outcome.
func (m *model) writeTwice() {
	b := m.m.log.Unwritten()
	m.log = append(m.log, b.Records[:m.rng.IntN(len(b.Records)+1)]...)
	m.store(b)
}

// crash fails over during a write, which may have been a repetition.
func (m *model) crash() {
	b := m.m.log.Unwritten()
	for range m.rng.IntN(3) {
		m.log = append(m.log, b.Records[:m.rng.IntN(len(b.Records)+1)]...)
	}
	for _, e := range m.effects {
		if write, ok := e.Call.(*Write); ok {
			m.zombies = append(m.zombies, write)
		}
	}
	m.failOver()
	if len(m.zombies) > 0 {
		m.perform(m.zombies[m.rng.IntN(len(m.zombies))], false)
	}
}

// checkReplay checks that a successor would have the same state, even if the driver had repeated any
// part of the last batch.
func (m *model) checkReplay() {
	b := m.m.log.Unwritten()
	m.store(b)
	successor := m.replay(fair.NewPool("test", 1<<20), map[State]int{})
	m.checkEqual(successor)
	for _, repeated := range b.Records {
		m.must(successor.Apply(repeated))
		m.checkEqual(successor)
	}
}

func (m *model) checkEqual(successor *Machine) {
	if len(successor.entries) != len(m.m.entries) || successor.number != m.m.number || !reflect.DeepEqual(successor.batches, m.m.batches) {
		m.t.Fatalf("replayed %+v, want %+v", successor, m.m)
	}
	for name, e := range m.m.entries {
		if got := successor.entries[name]; got == nil || !reflect.DeepEqual(got.stored, e.stored) {
			m.t.Fatalf("replayed %+v, want %+v", got, e)
		}
	}
}

func (m *model) checkRecords(start int64) {
	last := map[[2]string]int64{} // by name and key
	for name := range steady {
		last[[2]string{name, ""}] = start
	}
	shown := map[[2]string]int64{} // like last, with the manual ticks
	var manual []int64
	for _, r := range m.records {
		id := [2]string{r.Name, r.Key}
		shown[id] = r.At
		if r.Manual {
			manual = append(manual, r.At)
			continue
		}
		if r.At <= last[id] || r.At > r.Sealed {
			m.t.Fatalf("%+v is early, or does not follow the tick at %d", r, last[id])
		}
		if interval := steady[r.Name].Milliseconds(); interval != 0 {
			due := last[id] + interval
			wasOverdue := r.Sealed-due > Grace.Milliseconds()
			if (r.At-start)%interval != 0 || r.At != due && !wasOverdue {
				m.t.Fatalf("%+v is not the tick at %d", r, due)
			}
		}
		last[id] = r.At
	}
	want := slices.Compact(m.requested)
	if !slices.Equal(manual, want) {
		m.t.Errorf("got the manual ticks %v, want %v", manual, want)
	}
	for _, s := range m.m.List(core.ScheduleQuery{Limit: 100}).Schedules {
		if !s.Paused && (s.Next <= m.now.UnixMilli() || s.Error != "") {
			m.t.Errorf("%+v has not recovered at %d", s, m.now.UnixMilli())
		}
		if want := shown[[2]string{s.Name, string(s.Key)}]; s.Last.Tick != want {
			m.t.Errorf("%+v does not show its last tick, %d", s, want)
		}
		if r := m.records[s.Last.Offset]; s.Last.Tick != 0 && (r.Name != s.Name || r.At != s.Last.Tick) {
			m.t.Errorf("%+v points to %+v", s, r)
		}
	}
}
