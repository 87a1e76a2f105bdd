package timetable

import (
	"encoding/json"
	"errors"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
	"github.com/skeinmq/skein/internal/transactions/outbox/redo"
)

var errFault = errors.New("injected fault")

// written is a record in a topic.
type written struct {
	Name, Key, Value string
	At               int64
	Sealed           int64 // the highest time that the clock had shown by then
	Manual           bool  `json:",omitempty"`
}

// world runs a Machine as its driver does, against one topic that stores each batch number once (H2).
type world struct {
	t       *testing.T
	now     time.Time
	highest int64 // of now, in Unix ms
	memory  *fair.Pool
	counts  map[State]int

	m       *Machine
	log     [][]byte
	effects []journal.Effect

	records []written
	offsets map[int32]topology.Offset // by batch number
}

func newWorld(t *testing.T) *world {
	w := &world{
		t: t, now: time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC),
		memory: fair.NewPool("test", 1<<20), counts: map[State]int{}, offsets: map[int32]topology.Offset{},
	}
	w.failOver()
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) replay(memory *fair.Pool, counts map[State]int) *Machine {
	m := New(Config{Memory: memory, MinLogBytes: 8 << 10, Count: func(s State, n int) { counts[s] += n }})
	for _, record := range w.log {
		w.must(m.Apply(record))
	}
	return m
}

// failOver replaces the machine, and loses its unwritten records and its effects.
func (w *world) failOver() {
	if w.m != nil {
		w.m.Close(errFault)
	}
	if w.memory.Used() != 0 || w.counts[Active] != 0 || w.counts[Paused] != 0 || w.counts[Failing] != 0 {
		w.t.Fatalf("a closed machine has %d bytes and the counts %v", w.memory.Used(), w.counts)
	}
	w.effects = nil
	w.m = w.replay(w.memory, w.counts)
	w.m.Start(w.now)
}

// advance moves the clock, and runs the timer only if the machine has asked for it.
func (w *world) advance(d time.Duration) {
	w.now = w.now.Add(d)
	w.highest = max(w.highest, w.now.UnixMilli())
	if next := w.m.NextTick(); !next.IsZero() && !next.After(w.now) {
		w.m.Tick(w.now)
	}
}

// flush writes the machine's records, and takes the effects that waited for them.
func (w *world) flush() {
	w.store(w.m.log.Unwritten())
}

func (w *world) store(b journal.Batch) {
	if b.Snapshot > 0 {
		w.log = append([][]byte{}, b.Records[b.Snapshot:]...)
	} else {
		w.log = append(w.log, b.Records...)
	}
	w.m.log.Written(b)
	w.effects = append(w.effects, w.m.log.Effects()...)
}

// perform makes the call of an effect, and fills in its result. With fails, it reports an error, even
// though a write has happened.
func (w *world) perform(call any, fails bool) {
	switch call := call.(type) {
	case *Seal:
		if fails {
			call.Failures = []Failure{{call.Ticks, errFault}}
			return
		}
		var records []written
		var ticks []Tick
		for _, t := range call.Ticks {
			if len(t.Awaited) > 0 && t.At%3000 == 0 { // some jobs are unfinished
				call.Skipped = append(call.Skipped, t)
				continue
			}
			ticks = append(ticks, t)
			records = append(records, written{t.Name, string(t.Definition.Key), string(t.Definition.Value), t.At, w.highest, t.Manual})
		}
		if len(ticks) == 0 {
			return
		}
		encoded, _ := json.Marshal(records)
		batch := core.SealedBatch{RoutedPartition: core.RoutedPartition{Topic: call.Topic}, Records: len(records), Bytes: encoded}
		call.Drafts = []Draft{{SealedBatch: batch, Ticks: ticks}}
	case *Floor:
		call.Offset = topology.Offset(len(w.records))
		if fails {
			call.Err = errFault
		}
	case *Write:
		offset, found := w.offsets[call.Number]
		if !found || offset < call.Floor {
			var records []written
			w.must(json.Unmarshal(call.Bytes, &records))
			offset = topology.Offset(len(w.records))
			w.offsets[call.Number] = offset
			w.records = append(w.records, records...)
		}
		if fails {
			call.Err = errFault
		} else {
			call.Result = redo.WriteResult{Offset: &offset}
		}
	}
}

// step completes the oldest effect, and returns its call.
func (w *world) step(fails bool) any {
	w.flush()
	e := w.effects[0]
	w.effects = w.effects[1:]
	w.perform(e.Call, fails)
	e.Done(w.now)
	return e.Call
}

// run advances the clock by d, and then works without faults until nothing is due.
func (w *world) run(d time.Duration) {
	for w.advance(d); ; w.advance(0) {
		if w.flush(); len(w.effects) == 0 {
			return
		}
		w.step(false)
	}
}

func every(name string, interval time.Duration) core.SchedulePut {
	return core.SchedulePut{
		ScheduleTarget: core.ScheduleTarget{Name: name},
		Definition:     core.ScheduleDefinition{Topic: "t", ScheduleTiming: core.ScheduleTiming{Every: topology.Duration(interval)}},
	}
}

func (w *world) put(r core.SchedulePut) core.ScheduleStatus {
	w.t.Helper()
	status, _, err := w.m.Put(w.now, r)
	w.must(err)
	return status
}
