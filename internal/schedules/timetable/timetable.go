// Package timetable is the coordinator of schedules, as a pure state machine on statelog (S1-S3).
//
// A due tick becomes a record in these steps. The ticks for one partition share them, so that
// thousands of schedules can be due at once:
//
//  1. Seal checks the creators' permissions and encodes a batch for each partition. It skips the ticks
//     that must not overlap an unfinished job.
//  2. Floor asks the partition's leader for a committed offset, which also shows that it accepts writes.
//     Nothing is stored up to here. After a failure the tick is still due, and starts again.
//  3. One record stores the batch and its floor, and moves each schedule past its tick. The ticks have
//     now fired, and neither a failover nor a change of their schedules undoes that.
//  4. Write stores the batch exactly once, as it does for an HTTP transaction (H2).
//  5. A second record drops the batch. Only then does the next tick of these schedules start.
//
// A successor repeats steps 4 and 5. Producing with an idempotency key would need no step 3, but keys
// are forgotten by age and by count, and an outage can last longer than either.
package timetable

import (
	"container/heap"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
	"github.com/skeinmq/skein/internal/schedules/timing"
)

// State is what the metrics count a schedule as.
type State string

// The states of a schedule.
const (
	Active  State = "active"
	Paused  State = "paused"
	Failing State = "failing"
)

// Config configures a Machine. All fields are required.
type Config struct {
	Partition   topology.Partition
	Memory      *fair.Pool // charged to the creators; the machines of a broker share it
	MinLogBytes int        // before a snapshot
	// Count adds n to the number of schedules in a state.
	Count func(state State, n int)
}

// record is one change in the log. It has Seq, Number and at most one other field.
type record struct {
	// Seq increases with every record. The driver may repeat records, and replay skips those.
	Seq int64 `json:"seq"`
	// Number is that of the last batch. It counts from 1, modulo 2^31.
	Number int32 `json:"number,omitempty"`

	Schedule *stored     `json:"schedule,omitempty"`
	Deleted  string      `json:"deleted,omitempty"`
	Fired    *batch      `json:"fired,omitempty"`    // step 3
	Pending  *batch      `json:"pending,omitempty"`  // in a snapshot, whose schedules reflect step 3
	Finished *completion `json:"finished,omitempty"` // step 5
}

// stored is the stored state of a schedule.
type stored struct {
	core.Schedule
	Batch int32 `json:"batch,omitempty"` // the number of the batch with the tick in Writing
	Fired int64 `json:"fired,omitempty"` // the latest tick that has fired; Next is later, or 0
	// Requested is the time of a manual tick that has not fired, or 0.
	Requested int64 `json:"requested,omitempty"`
}

// entry is a schedule. It is in the queue if it has a further tick, regular or manual, and none in
// one of the steps.
type entry struct {
	stored
	timing   timing.Timing
	unusable error // why this broker cannot parse the timing, or nil

	attempt      int64 // identifies the tick in steps 1 and 2, or is 0
	charged      bool  // Tick.Charged of the last failed attempt
	failure      string
	failingSince int64
	retryAt      int64
	index        int // in the queue, or -1
}

// Estimates of memory. A record counts twice, because a batch holds a copy.
const (
	entryBytes  = 1024
	headerBytes = 64
)

func sizeOf(d *core.ScheduleDefinition) int64 {
	return int64(entryBytes + len(d.Cron) + 2*d.RecordBytes() + headerBytes*len(d.Headers))
}

func (e *entry) state() State {
	switch {
	case e.Paused:
		return Paused
	case e.failure != "":
		return Failing
	}
	return Active
}

func (e *entry) status() core.ScheduleStatus {
	return core.ScheduleStatus{Schedule: e.Schedule, Error: e.failure, FailingSince: e.failingSince, ZoneData: e.timing.ZoneData()}
}

// Machine implements statelog.Machine for one partition of topology.SchedulesTopic. It is not safe for
// concurrent use.
type Machine struct {
	cfg    Config
	log    *journal.Journal
	seq    int64
	number int32
	bytes  int64

	entries  map[string]*entry
	batches  map[int32]*batch // in step 4, by number
	queue    queue
	attempts int64     // started so far
	recheck  time.Time // when to read the clock again, in case it has stepped forward

	lastReading  int64 // of the wall clock, in Unix ms
	clockCheckAt int64 // when checkClock next visits the schedules
}

// New returns a Machine without schedules.
func New(cfg Config) *Machine {
	m := &Machine{cfg: cfg, entries: map[string]*entry{}, batches: map[int32]*batch{}}
	m.log = journal.New(cfg.MinLogBytes, m.snapshot)
	return m
}

// Journal implements statelog.Machine.
func (m *Machine) Journal() *journal.Journal { return m.log }

// Bytes implements statelog.Machine.
func (m *Machine) Bytes() int { return int(m.bytes) }

// Apply implements statelog.Machine.
func (m *Machine) Apply(encoded []byte) error {
	var r record
	if err := m.log.Decode(encoded, &r); err != nil {
		return fmt.Errorf("decode a schedule's record: %w", err)
	}
	if r.Seq > m.seq {
		m.seq, m.number = r.Seq, r.Number
		m.apply(&r)
	}
	return nil
}

// Start implements statelog.Machine.
func (m *Machine) Start(now time.Time) {
	// Lost records may be repaired later (P4), and must not hide the ones that follow.
	m.seq = max(m.seq, now.UnixMicro())
	for _, number := range slices.Sorted(maps.Keys(m.batches)) {
		m.write(m.batches[number], m.batches[number].Floor)
	}
	for _, e := range m.entries {
		if e.Batch != 0 && m.batches[e.Batch] == nil { // its record was lost
			e.Batch, e.Writing = 0, core.ScheduleRun{}
			m.requeue(e)
		}
	}
	m.realignAll(now)
}

// Close implements statelog.Machine.
func (m *Machine) Close(err error) {
	for name := range m.entries {
		m.remove(name)
	}
	m.log.Abort(err)
}

func (m *Machine) snapshot() {
	for _, number := range slices.Sorted(maps.Keys(m.batches)) {
		m.add(&record{Pending: m.batches[number]})
	}
	for _, name := range slices.Sorted(maps.Keys(m.entries)) {
		m.add(&record{Schedule: &m.entries[name].stored})
	}
	m.add(&record{}) // keeps Seq and Number
}

func (m *Machine) add(r *record) {
	m.seq++
	r.Seq, r.Number = m.seq, m.number
	m.log.Add(r)
}

// commit makes a change, in the same way as a replay will.
func (m *Machine) commit(r *record) {
	m.add(r)
	m.apply(r)
}

func (m *Machine) apply(r *record) {
	switch {
	case r.Schedule != nil:
		m.remove(r.Schedule.Name)
		m.insert(r.Schedule)
	case r.Deleted != "":
		m.remove(r.Deleted)
	case r.Pending != nil:
		m.batches[r.Pending.Number] = r.Pending
	case r.Fired != nil:
		m.applyFired(r.Fired)
	case r.Finished != nil:
		m.applyFinished(r.Finished)
	}
}

func (m *Machine) insert(s *stored) {
	e := &entry{stored: *s, index: -1}
	e.timing, e.unusable = timing.Parse(s.ScheduleTiming)
	m.entries[e.Name] = e
	m.account(e, 1)
	m.requeue(e)
}

func (m *Machine) remove(name string) {
	e := m.entries[name]
	if e == nil {
		return
	}
	delete(m.entries, name)
	m.account(e, -1)
	if e.index >= 0 {
		heap.Remove(&m.queue, e.index)
	}
}

// account adds e to the memory pool and the counts if sign is 1, and subtracts it if sign is -1.
func (m *Machine) account(e *entry, sign int) {
	size := int64(sign) * sizeOf(&e.ScheduleDefinition)
	m.bytes += size
	m.cfg.Memory.Charge(e.Creator.Principal, size)
	m.cfg.Count(e.state(), sign)
}

// requeue follows every change of e that affects when its next tick starts.
func (m *Machine) requeue(e *entry) {
	if e.index >= 0 {
		heap.Remove(&m.queue, e.index)
	}
	isBusy := e.attempt != 0 || e.Batch != 0
	hasRegularTick := !e.Paused && e.Next != 0
	hasTick := hasRegularTick || e.Requested != 0
	if hasTick && !isBusy {
		heap.Push(&m.queue, e)
	}
}

// Put creates or replaces a schedule, whose timing must be normalized. It fails with
// topology.ErrConflict or ErrBusy.
func (m *Machine) Put(now time.Time, r core.SchedulePut) (_ core.ScheduleStatus, created bool, _ error) {
	old, err := m.find(r.ScheduleTarget)
	if err != nil {
		return core.ScheduleStatus{}, false, err
	}
	parsed, err := timing.Parse(r.Definition.ScheduleTiming)
	if err != nil {
		return core.ScheduleStatus{}, false, err
	}
	s := stored{Schedule: core.Schedule{Name: r.Name}}
	if old != nil {
		s = old.stored
	}
	redefines := old == nil || r.TakeOver || !s.Equal(&r.Definition)
	togglesPause := r.Paused != nil && *r.Paused != s.Paused
	if !redefines && !togglesPause {
		return old.status(), false, nil
	}
	if s.ScheduleTiming != r.Definition.ScheduleTiming {
		s.Next = parsed.First(max(now.UnixMilli(), s.Fired)) // the clock may have stepped back
	}
	if redefines {
		if err := m.admit(old, r.Creator.Principal, &r.Definition); err != nil {
			return core.ScheduleStatus{}, false, err
		}
		s.ScheduleDefinition = r.Definition
		s.Creator = r.Creator
	}
	if togglesPause {
		s.setPaused(now, parsed, *r.Paused)
	}
	m.commit(&record{Schedule: &s})
	return m.entries[r.Name].status(), old == nil, nil
}

// admit returns an error unless creator has the memory to replace old, which may be nil, with d.
func (m *Machine) admit(old *entry, creator string, d *core.ScheduleDefinition) error {
	growth := sizeOf(d)
	if old != nil && old.Creator.Principal == creator {
		growth -= sizeOf(&old.ScheduleDefinition)
	}
	if m.cfg.Memory.Allows(creator, growth) {
		return nil
	}
	m.cfg.Memory.CountRejection()
	return fmt.Errorf("%w: this principal has used its share of the memory for schedules; delete some, or make their records smaller", topology.ErrBusy)
}

// admitImport is admit for a link or a restore. A principal's share depends on who came first, which a
// copy does not preserve, so only the size of the whole pool applies.
func (m *Machine) admitImport(old *entry, d *core.ScheduleDefinition) error {
	growth := sizeOf(d)
	if old != nil {
		growth -= sizeOf(&old.ScheduleDefinition)
	}
	pool := m.cfg.Memory
	if growth <= 0 || pool.Used()+growth <= fair.Bound(pool.Limit()) {
		return nil
	}
	pool.CountRejection()
	return fmt.Errorf("%w: this broker's memory for schedules is full; delete some, or add brokers", topology.ErrBusy)
}

// setPaused skips the ticks that have passed when it resumes.
func (s *stored) setPaused(now time.Time, t timing.Timing, paused bool) {
	s.Paused = paused
	hasPassed := s.Next != 0 && s.Next <= now.UnixMilli()
	if !paused && hasPassed {
		s.Next = t.After(s.Next, now.UnixMilli())
	}
}

// Pause pauses or resumes a schedule. It fails with topology.ErrNotFound or ErrConflict.
func (m *Machine) Pause(now time.Time, target core.ScheduleTarget, paused bool) (core.ScheduleStatus, error) {
	e, err := m.require(target)
	if err != nil {
		return core.ScheduleStatus{}, err
	}
	if e.Paused == paused {
		return e.status(), nil
	}
	if !paused && e.unusable != nil {
		return core.ScheduleStatus{}, e.unusable
	}
	s := e.stored
	s.setPaused(now, e.timing, paused)
	m.commit(&record{Schedule: &s})
	return m.entries[target.Name].status(), nil
}

// Delete deletes a schedule. It fails with topology.ErrNotFound or ErrConflict.
func (m *Machine) Delete(target core.ScheduleTarget) error {
	if _, err := m.require(target); err != nil {
		return err
	}
	m.commit(&record{Deleted: target.Name})
	return nil
}

// Import adds a schedule from a backup, unless its name is taken. It fails with topology.ErrBusy.
func (m *Machine) Import(now time.Time, s core.Schedule) error {
	if m.entries[s.Name] != nil {
		return nil
	}
	if err := m.admitImport(nil, &s.ScheduleDefinition); err != nil {
		return err
	}
	s.Writing = core.ScheduleRun{} // its batch stays in the cluster that took the backup
	m.commit(&record{Schedule: &stored{Schedule: s, Fired: s.Last.Tick}})
	m.realign(now, m.entries[s.Name])
	m.clockCheckAt = 0
	return nil
}

// Describe fails with topology.ErrNotFound.
func (m *Machine) Describe(name string) (core.ScheduleStatus, error) {
	e, err := m.require(core.ScheduleTarget{Name: name})
	if err != nil {
		return core.ScheduleStatus{}, err
	}
	return e.status(), nil
}

// maxPageBytes ends a page of List early, as measured by sizeOf.
const maxPageBytes = 1 << 20

// List returns the first schedules that match q.
func (m *Machine) List(q core.ScheduleQuery) (page core.SchedulePage) {
	var names []string
	for name, e := range m.entries {
		matchesTopic := q.Topic == "" || q.Topic == e.Topic
		if matchesTopic && name > q.After {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	var size int64
	for _, name := range names {
		if len(page.Schedules) >= q.Limit || size > maxPageBytes {
			page.More = true
			break
		}
		e := m.entries[name]
		page.Schedules = append(page.Schedules, e.status())
		size += sizeOf(&e.ScheduleDefinition)
	}
	return page
}

// find returns nil if the schedule does not exist.
func (m *Machine) find(target core.ScheduleTarget) (*entry, error) {
	e := m.entries[target.Name]
	if e == nil || target.Checked == nil {
		return e, nil
	}
	if *target.Checked != (core.ScheduleAccess{Topic: e.Topic, Creator: e.Creator.Principal}) {
		return nil, fmt.Errorf("%w: another request has just changed schedule %q", topology.ErrConflict, target.Name)
	}
	return e, nil
}

func (m *Machine) require(target core.ScheduleTarget) (*entry, error) {
	e, err := m.find(target)
	if e == nil && err == nil {
		err = topology.ErrNotFound
	}
	return e, err
}
