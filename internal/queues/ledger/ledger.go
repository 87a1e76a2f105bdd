// Package ledger is the state of all work queues on one partition, as a pure state machine on
// statelog (Q1-Q13). It never reads a record: its driver reports what the log holds.
//
// A queue has next, the first offset that it has not examined, and an entry for each unsettled record
// below next. A receive takes four steps, and the driver reads the log between them:
//
//  1. Plan returns the ready offsets, and where to scan if there are too few.
//  2. Examine turns the records from next on into entries.
//  3. Lease takes the ready entries whose records the driver has read.
//  4. Settle later removes an entry, or makes it wait, ready or dead.
//
// Only unsettled records take state, so one that is stuck blocks no other (Q4). A window of offsets,
// as Kafka has, would need no entries for delayed records, but stops at the oldest unsettled one.
//
// transitions.go has every change of a job's state, and turns.go chooses the next job. crashes.go finds the
// jobs that crash their workers, and stopping.go waits for the handlers of canceled ones.
// Most waiting entries are packed (parking.go). Jobs without an entry are counted by a survey (survey.go).
// Marks record the jobs that ended without an ack (outcomes.go). latest.go replaces jobs with later ones.
package ledger

import (
	"container/heap"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues/history"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

const (
	// failoverGrace is how long open leases last, at least, after a leader has started (Q2).
	failoverGrace = 5 * time.Second
	// deletionMemory is how long a deleted queue's revision is kept, to reject delayed definitions (Q8).
	deletionMemory = time.Hour
)

// Config configures a Machine. Only OnEvents, OnReplaced and OnEnd are optional.
type Config struct {
	Self        topology.Ordinal
	Memory      *fair.Pool // shared by the machines of a broker, and charged to each queue's creator
	Parked      *Budget    // likewise, for parked entries
	Surveys     *Budget    // and for surveys
	Outcomes    *Budget    // and for marks
	MinLogBytes int        // before a snapshot
	// IsServing reports whether requests can reach the Machine. Its timers also run while they cannot.
	IsServing func() bool
	// OnReady is called when Plan may have more for a queue. It must not block or call the Machine.
	OnReady func(queue string)
	// OnEvents gets the starts and ends of deliveries, before they are stored. The same rules apply, and it
	// must not keep the slice.
	OnEvents func(*topology.Queue, []history.Event)
	// OnReplaced gets the number of jobs that an operation has replaced, under the same rules.
	OnReplaced func(_ *topology.Queue, jobs int64)
	// OnEnd is called when jobs at the offsets [from, to) may have finished, under the same rules.
	OnEnd func(queue string, from, to topology.Offset)
}

// Definition is a queue's definition, as it applies to one partition. It is immutable.
type Definition struct {
	topology.Queue       // without Topics; of SQS, it has only Created
	Revision       int64 `json:"revision"` // grows with every change; at least the Unix ms of the change
	// Reset is the revision that last moved the queue to Start in this partition.
	Reset   int64           `json:"reset"`
	Start   topology.Offset `json:"start"`
	Deleted bool            `json:"deleted,omitempty"`

	// Skip is the revision of a forward seek to Start after Reset, or 0.
	Skip      int64           `json:"skip,omitempty"`
	PushOwner *core.PushOwner `json:"pushOwner,omitempty"`

	drainsLanes bool // MaxPerKey was removed while jobs waited in lanes
}

// Machine implements statelog.Machine. It is not safe for concurrent use.
type Machine struct {
	cfg    Config
	log    *journal.Journal
	queues map[string]*Queue // with the deleted ones that are still remembered
	number int64             // of the last record
	parts  []State           // during the replay, the leading parts of a queue's state
	bytes  int64             // of the entries that are not parked
	now    int64             // Unix ms, of the current operation

	timers       timers
	events       events
	retryLetters time.Time // when failed dead letters are tried again; zero if there are none

	confirmed topology.Offset // see Confirm
	released  topology.Offset // retention may be deleting the records below it (Q10)
}

// Queue changes the jobs of one queue, and stores the changes. It is valid only during the operation
// that obtained it.
type Queue struct {
	jobTable
	m *Machine

	capacity capacity
	survey   survey
	letters  letters
	replay   replay

	// What the next record needs (record.go):
	storedNext topology.Offset // next, as of the last record
	dirty      []*entry        // changed since the last record
	departures departures

	// For retention:
	trimmed, cleaned topology.Offset // of the Log for which the survey started over
	storedFloor      topology.Offset // a floor that no failover can lower

	keySearch       keySearch
	durableKeyFloor topology.Offset // see DurableKeyFloor

	contested     map[uint64]bool // see contest
	newlyReplaced int64           // for OnReplaced

	droppedAt int64 // see Activity; not stored

	woken    bool // OnReady is due
	parksAll bool // of the entries that have begun to wait, however few are waiting
}

// New returns a Machine without queues.
func New(cfg Config) *Machine {
	m := &Machine{cfg: cfg, queues: map[string]*Queue{}}
	m.events.notify = cfg.OnEvents
	m.log = journal.New(cfg.MinLogBytes, m.snapshot)
	return m
}

// Journal implements statelog.Machine.
func (m *Machine) Journal() *journal.Journal { return m.log }

// Bytes implements statelog.Machine.
func (m *Machine) Bytes() int { return int(m.bytes) }

// session returns the value of fields.Session for this broker.
func (m *Machine) session() int32 { return int32(m.cfg.Self) + 1 }

// Queue returns the named queue for an operation at the given time, or nil.
func (m *Machine) Queue(now time.Time, name string) *Queue {
	m.now = now.UnixMilli()
	if q := m.queues[name]; q != nil && !q.Deleted {
		return q
	}
	return nil
}

// Queues returns all queues by name, for an operation at the given time.
func (m *Machine) Queues(now time.Time) []*Queue {
	m.now = now.UnixMilli()
	return slices.DeleteFunc(m.sorted(), func(q *Queue) bool { return q.Deleted })
}

func (m *Machine) sorted() (list []*Queue) {
	for _, name := range slices.Sorted(maps.Keys(m.queues)) {
		list = append(list, m.queues[name])
	}
	return list
}

// Define creates, changes, resets or deletes a queue, unless it has a later revision (Q8).
func (m *Machine) Define(now time.Time, d *Definition) {
	m.now = now.UnixMilli()
	if d.Deleted { // a quiet log has no snapshot for about a thousand deletions
		m.forgetDeleted()
	}
	switch q := m.queues[d.Name]; {
	case q != nil && q.Revision == d.Revision && q.SQS == nil && d.SQS != nil:
		// A stored definition may lack SQS. It is filled in after each load, so nothing is written.
		completed := *q.Definition
		completed.SQS = d.SQS
		q.Definition = &completed
	case q != nil && q.Revision >= d.Revision:
	case q != nil && !q.Deleted && !d.Deleted && q.Reset == d.Reset:
		skips := d.Skip > q.Skip
		q.adopt(d)
		q.woken = true
		if skips {
			q.skipToStart()
		} else {
			q.writeDefinition()
		}
		q.commit()
	case q != nil && !q.Deleted && !d.Deleted && q.ID == d.ID:
		m.replace(d, q.stateAfterReset(d), parkedSet{})
	case q != nil && d.Deleted && q.mayHaveFinishedJobs():
		m.replace(d, &State{Next: max(d.Start, q.next)}, parkedSet{}) // see DeletedEnd
	default:
		m.replace(d, &State{Next: d.Start}, parkedSet{})
	}
}

func (q *Queue) mayHaveFinishedJobs() bool { return q.Deleted || q.Finished() > 0 }

// DeletedEnd returns the offset below which a deleted queue may have finished or skipped jobs (Q16).
func (m *Machine) DeletedEnd() topology.Offset {
	if q := m.furthestDeleted(); q != nil {
		return q.next
	}
	return 0
}

// furthestDeleted returns the deleted queue that had read furthest, or nil.
func (m *Machine) furthestDeleted() (furthest *Queue) {
	for _, q := range m.sorted() {
		isFurther := furthest == nil || q.next > furthest.next
		if q.Deleted && isFurther {
			furthest = q
		}
	}
	return furthest
}

// forgetDeleted drops the queues that were deleted over deletionMemory ago. It writes nothing, so a replay
// brings back those since the last snapshot.
func (m *Machine) forgetDeleted() {
	kept := m.furthestDeleted() // for DeletedEnd, and so that no snapshot is empty
	maps.DeleteFunc(m.queues, func(_ string, q *Queue) bool {
		return q.Deleted && m.now-q.Revision > deletionMemory.Milliseconds() && q != kept
	})
}

// adopt changes the settings of a queue whose entries are linked.
func (q *Queue) adopt(d *Definition) {
	own := *d
	own.drainsLanes = d.MaxPerKey == 0 && q.hasLanes()
	if own.UsesLanes() != q.UsesLanes() {
		q.survey.restart() // it groups jobs by lane
	}
	q.Definition = &own
	if d.MaxPerKey != q.entries.turns.limit {
		q.entries.setLimit(d.MaxPerKey)
	}
}

func (m *Machine) replace(d *Definition, s *State, parked parkedSet) *Queue {
	if old := m.queues[d.Name]; old != nil {
		old.close()
	}
	q := m.install(d, s, parked)
	q.outcomes.ackedAt = m.now
	q.index()
	q.woken = true
	q.writeState()
	q.commit()
	return q
}

// Start implements statelog.Machine.
func (m *Machine) Start(now time.Time) {
	// Even after records were lost, no number is used again.
	m.number, m.parts = max(m.number, now.UnixMicro()), nil
	for _, q := range m.Queues(now) {
		if q.index(); q.replay.rewound {
			q.writeState()
		}
		for _, e := range q.entries.sorted() {
			if e.State == leased {
				q.inherit(e)
			}
		}
		q.woken = true
		q.publish()
	}
}

// Close implements statelog.Machine.
func (m *Machine) Close(err error) {
	for _, q := range m.queues {
		q.capacity.charge(charges{})
		q.outcomes.endings.reportAll()
	}
	m.log.Abort(err)
}

// close drops the entries of a queue that is being replaced.
func (q *Queue) close() {
	q.m.timers = slices.DeleteFunc(q.m.timers, func(e *entry) bool { return e.queue == q })
	for i, e := range q.m.timers {
		e.timer = int32(i)
	}
	heap.Init(&q.m.timers)
	q.entries.active = nil
	q.outcomes.endings.reportAll()
	q.capacity.charge(charges{})
}

// NextTick implements statelog.Machine.
func (m *Machine) NextTick() time.Time {
	if len(m.timers) > 0 && (m.retryLetters.IsZero() || m.timers[0].Due < m.retryLetters.UnixMilli()) {
		return time.UnixMilli(m.timers[0].Due)
	}
	return m.retryLetters
}

// Tick implements statelog.Machine. It writes nothing that a successor would derive.
func (m *Machine) Tick(now time.Time) {
	if next := m.NextTick(); next.IsZero() || now.Before(next) {
		return
	}
	retry := !m.retryLetters.IsZero() && !now.Before(m.retryLetters)
	if retry {
		m.retryLetters = time.Time{}
	}
	for m.now = now.UnixMilli(); len(m.timers) > 0 && m.timers[0].Due <= m.now; {
		switch e := m.timers[0]; {
		case e == &e.queue.entries.alarm:
			e.queue.entries.stopAlarm()
			e.queue.woken = true
		case e.State == stopping:
			e.queue.endStop(e)
		case e.State == leased:
			e.excused = e.excused || !m.cfg.IsServing()
			e.queue.expire(e)
		default:
			e.queue.readySince(e, e.fields, e.Due)
		}
	}
	for _, q := range m.Queues(now) {
		q.letters.blocked = q.letters.blocked && !retry
		q.publish()
	}
}

// commit ends an operation whose changes must be stored before its response.
func (q *Queue) commit() {
	q.deferReturns()
	q.flush()
	q.publish()
}

// publish ends an operation.
func (q *Queue) publish() {
	q.m.events.flush()
	q.reportReplaced()
	q.startLetters()
	q.letters.notifyWritten()
	q.deferReturns()
	q.park()
	if q.outcomes.grew {
		q.forgetOutcomes()
	}
	q.entries.setAlarm()
	q.capacity.recharge()
	if q.woken {
		q.woken = false
		q.m.cfg.OnReady(q.Name)
	}
}
