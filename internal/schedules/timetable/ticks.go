package timetable

import (
	"container/heap"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transactions/outbox/redo"
)

const (
	// Grace is how late a tick may start and still get its own record. It covers a failover. After a
	// longer outage, the latest due tick stands for the earlier ones (S2).
	Grace = 5 * time.Second

	// A failing tick is retried after a quarter of the time that it has failed, within these bounds.
	minRetry = 200 * time.Millisecond
	maxRetry = 5 * time.Second

	// clockInterval bounds how long a step of the wall clock goes unnoticed. Timers do not follow it.
	clockInterval = 10 * time.Second

	// writerBase plus the partition identifies this machine's batches in a topic. The coordinators of
	// HTTP transactions have the numbers below it.
	writerBase = 1 << 16
)

// batch holds the records of ticks that have fired.
type batch struct {
	redo.Batch
	Number    int32       `json:"number"`
	Timestamp int64       `json:"timestamp"`
	Ticks     []firedTick `json:"ticks"` // in the order of the records
}

type firedTick struct {
	Name   string `json:"name"`
	At     int64  `json:"at"`
	Next   int64  `json:"next"` // the schedule's following tick
	Manual bool   `json:"manual,omitempty"`
}

// completion ends a batch.
type completion struct {
	Number int32 `json:"number"`
	// Offset is that of the first record. It is nil if the topic was deleted, or if the outcome can no
	// longer be learned.
	Offset *topology.Offset `json:"offset,omitempty"`
}

// NextTick implements statelog.Machine.
func (m *Machine) NextTick() time.Time {
	if len(m.queue) == 0 {
		return time.Time{}
	}
	due := time.UnixMilli(m.queue[0].dueAt())
	if m.recheck.IsZero() {
		return time.UnixMilli(1) // Tick has not run yet
	}
	if m.recheck.Before(due) {
		return m.recheck
	}
	return due
}

// Tick implements statelog.Machine. It starts the due ticks.
func (m *Machine) Tick(now time.Time) {
	m.recheck = now.Add(clockInterval)
	m.checkClock(now)
	byTopic := map[string][]Tick{}
	for len(m.queue) > 0 && m.queue[0].dueAt() <= now.UnixMilli() {
		e := heap.Pop(&m.queue).(*entry)
		if e.unusable != nil {
			m.retryLater(now, e, e.unusable)
			continue
		}
		m.attempts++
		e.attempt = m.attempts
		byTopic[e.Topic] = append(byTopic[e.Topic], e.dueTick(now))
	}
	for _, topic := range slices.Sorted(maps.Keys(byTopic)) {
		m.seal(topic, byTopic[topic])
	}
}

// dueTick returns the manual tick if there is one, and otherwise the regular one.
func (e *entry) dueTick(now time.Time) Tick {
	tick := Tick{Name: e.Name, Definition: e.ScheduleDefinition, Creator: e.Creator, Charged: e.charged, attempt: e.attempt}
	if e.Requested != 0 {
		tick.At = e.Requested
		tick.Manual = true
		return tick
	}
	at := e.Next
	if now.UnixMilli()-at > Grace.Milliseconds() {
		at = e.timing.Latest(at, now.UnixMilli())
	}
	tick.At = at
	tick.Awaited = e.awaited()
	return tick
}

// current returns the schedule of t, or nil if that has changed since t started.
func (m *Machine) current(t Tick) *entry {
	if e := m.entries[t.Name]; e != nil && e.attempt == t.attempt {
		return e
	}
	return nil
}

// seal is step 1.
func (m *Machine) seal(topic string, ticks []Tick) {
	call := &Seal{Topic: topic, Ticks: ticks}
	m.log.Send(call, func(now time.Time) {
		if call.Standby {
			m.awaitOpening(now, ticks)
		}
		m.skip(call.Skipped)
		for _, f := range call.Failures {
			m.fail(now, f.Ticks, f.Err)
		}
		for _, d := range call.Drafts {
			m.askFloor(d)
		}
	})
}

// askFloor is step 2.
func (m *Machine) askFloor(d Draft) {
	call := &Floor{Batch: d.SealedBatch}
	m.log.Send(call, func(now time.Time) {
		unchanged := slices.DeleteFunc(slices.Clone(d.Ticks), func(t Tick) bool { return m.current(t) == nil })
		switch {
		case call.Err != nil:
			m.fail(now, unchanged, call.Err)
		case len(unchanged) == len(d.Ticks):
			m.fire(d, call.Offset)
		case len(unchanged) > 0: // the batch has a record that must not be written
			m.seal(d.Topic, unchanged)
		}
	})
}

// fire is step 3.
func (m *Machine) fire(d Draft, floor topology.Offset) {
	m.number = m.number%math.MaxInt32 + 1
	b := &batch{Batch: redo.Batch{SealedBatch: d.SealedBatch, Floor: floor}, Number: m.number, Timestamp: d.Timestamp}
	for _, t := range d.Ticks {
		e := m.entries[t.Name]
		next := e.Next
		if !t.Manual {
			next = e.timing.After(t.At, t.At)
		}
		b.Ticks = append(b.Ticks, firedTick{Name: t.Name, At: t.At, Next: next, Manual: t.Manual})
	}
	m.commit(&record{Fired: b})
	m.write(b, floor)
}

func (m *Machine) applyFired(b *batch) {
	m.batches[b.Number] = b
	for _, t := range b.Ticks {
		e := m.entries[t.Name]
		if e == nil { // its record was lost (P4)
			continue
		}
		e.attempt = 0
		e.charged = false
		if t.Manual {
			e.Requested = 0
		} else {
			e.Fired = t.At
		}
		e.Next = t.Next
		e.Batch = b.Number
		e.Writing = core.ScheduleRun{Tick: t.At, Topic: b.Topic, TopicID: b.TopicID, Partition: b.Partition, Offset: b.Floor, Timestamp: b.Timestamp, Manual: t.Manual}
		m.requeue(e)
	}
}

// write is step 4.
func (m *Machine) write(b *batch, floor topology.Offset) {
	call := &Write{Write: redo.Write{Batch: b.Batch, Outbox: writerBase + m.cfg.Partition, Number: b.Number}}
	call.Floor = floor
	m.log.Send(call, func(now time.Time) {
		result := call.Result
		switch {
		case call.Err != nil:
			problem := fmt.Errorf("the record is not confirmed yet: %w", call.Err)
			m.eachWriting(b, func(_ int, e *entry) { m.setFailure(now, e, problem) })
			m.write(b, floor)
		case result.Offset != nil:
			m.commit(&record{Finished: &completion{Number: b.Number, Offset: result.Offset}})
		case result.Dropped:
			m.abandon(now, b, errTickDropped)
		case result.Blind: // the batch may have been written and removed, so it is not repeated
			m.abandon(now, b, errTickUnknown)
		default:
			m.write(b, result.Floor)
		}
	})
}

// Why a tick has ended without a known record.
var (
	errTickDropped = errors.New("the topic was deleted before the last tick was written")
	errTickUnknown = errors.New("the last tick may not have been written; records were removed before it was confirmed")
)

// abandon finishes a batch that has no known offset. Its schedules show the cause until a tick is written.
func (m *Machine) abandon(now time.Time, b *batch, cause error) {
	var affected []*entry
	m.eachWriting(b, func(_ int, e *entry) { affected = append(affected, e) })
	m.commit(&record{Finished: &completion{Number: b.Number}})
	for _, e := range affected {
		m.setFailure(now, e, cause)
	}
}

// applyFinished is step 5.
func (m *Machine) applyFinished(c *completion) {
	b := m.batches[c.Number]
	if b == nil { // its record was lost (P4)
		return
	}
	delete(m.batches, c.Number)
	m.eachWriting(b, func(i int, e *entry) {
		if c.Offset != nil {
			e.AddRun(e.Writing)
			e.Last.Offset = *c.Offset + topology.Offset(i)
		}
		e.Batch, e.Writing = 0, core.ScheduleRun{}
		m.clearFailure(e)
		m.requeue(e)
	})
}

// eachWriting visits the schedules that wait for b, with the index of their records. The others were deleted.
func (m *Machine) eachWriting(b *batch, visit func(i int, e *entry)) {
	for i, t := range b.Ticks {
		if e := m.entries[t.Name]; e != nil && e.Batch == b.Number {
			visit(i, e)
		}
	}
}

// fail ends the attempts at some ticks before they have fired.
func (m *Machine) fail(now time.Time, ticks []Tick, err error) {
	for _, t := range ticks {
		if e := m.current(t); e != nil {
			e.charged = t.Charged
			m.retryLater(now, e, err)
		}
	}
}

func (m *Machine) retryLater(now time.Time, e *entry, err error) {
	m.setFailure(now, e, err)
	failedFor := time.Duration(now.UnixMilli()-e.failingSince) * time.Millisecond
	e.retryAt = now.Add(min(max(failedFor/4, minRetry), maxRetry)).UnixMilli()
	e.attempt = 0
	m.requeue(e)
}

// setFailure stores nothing. A successor finds the tick still due, and meets the same error.
func (m *Machine) setFailure(now time.Time, e *entry, err error) {
	m.cfg.Count(e.state(), -1)
	if e.failure == "" {
		e.failingSince = now.UnixMilli()
	}
	e.failure = err.Error()
	m.cfg.Count(e.state(), 1)
}

func (m *Machine) clearFailure(e *entry) {
	if e.failure == "" {
		return
	}
	m.cfg.Count(e.state(), -1)
	e.failure = ""
	e.failingSince, e.retryAt = 0, 0
	m.cfg.Count(e.state(), 1)
}
