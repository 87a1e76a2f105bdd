// Package txnmachine is the coordinator of Kafka transactions as a pure state machine. It has no
// clock, I/O or locks. Package statelog describes its life cycle.
//
// A transaction takes these steps:
//
//  1. Join stores each participant, a partition or a group, before anything is written to it (X2).
//  2. End, a timeout or a successor stores the decision. Nothing else decides (X1).
//  3. Once the decision is on a quorum, an effect writes a marker to every participant.
//  4. When all have theirs, the next transaction may begin.
//
// The record of step 4 only saves a successor from sending the markers again. It is delayed, so that
// a busy producer's next Join replaces it instead of waiting behind it.
package txnmachine

import (
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

const (
	completeDelay = time.Second
	// minTickInterval limits how often Tick visits all unfinished transactions.
	minTickInterval = 100 * time.Millisecond
	sweepInterval   = 10 * time.Minute
)

// Config configures a Machine. Only ExpiryTime is optional.
type Config struct {
	NewProducerID func() int64 // positive; never repeats, even across machines
	MaxTimeout    time.Duration
	SnapshotBytes int // a smaller log is never replaced by a snapshot
	MaxBytes      int // limit on the estimated memory; see fair.Allows
	Observer      Observer
	// Retention returns how long an id without an unfinished transaction is kept. No id expires unless
	// the period is confirmed (T11).
	Retention func() (_ time.Duration, confirmed bool)
	// ExpiryTime replaces the time of a Tick for the purposes of that period.
	ExpiryTime func(period time.Duration) time.Time
}

// Observer receives the events that metrics and logs report.
type Observer interface {
	// Decided is called once the decision is on a quorum.
	Decided(id string, outcome Outcome)
	// Unfinished reports a change in the number of unfinished transactions.
	Unfinished(delta int)
	// Rejected reports that owner has used its share of the memory.
	Rejected(owner string)
}

// Outcome is how a transaction ended, as the metrics name it.
type Outcome string

// Outcomes. The last two are aborts that the producer did not ask for.
const (
	Committed Outcome = "committed"
	Aborted   Outcome = "aborted"
	TimedOut  Outcome = "timed_out"
	Fenced    Outcome = "fenced"
)

// Reply receives the response to a request.
type Reply[T any] = journal.Reply[T]

// Machine holds the transactional ids of one log. It is not safe for concurrent use.
type Machine struct {
	cfg        Config
	log        *journal.Journal
	entries    map[string]*entry
	unfinished map[int64]*entry  // by the producer id of the transaction's batches
	unsaved    map[string]*entry // complete, while the log still has them as prepared
	memory     memory

	next      time.Time // when Tick is due; zero if there is no timer
	nextSweep time.Time
}

// New returns a Machine without transactional ids.
func New(cfg Config) *Machine {
	m := &Machine{
		cfg: cfg, entries: map[string]*entry{}, unfinished: map[int64]*entry{}, unsaved: map[string]*entry{},
		memory: memory{held: map[string]int{}},
	}
	m.log = journal.New(cfg.SnapshotBytes, m.snapshot)
	return m
}

// Journal returns the records, responses and effects that wait for the log.
func (m *Machine) Journal() *journal.Journal { return m.log }

// Start ends the replay, and resumes the transactions that a predecessor left unfinished (X1).
func (m *Machine) Start(now time.Time) {
	for _, e := range sorted(m.entries) {
		m.charge(e)
		switch e.State {
		case core.TxnOngoing:
			e.Started = min(e.Started, now.UnixMilli()) // the predecessor's clock may have been ahead
			m.addUnfinished(e.Producer.ID, e)
			m.wakeAt(e.deadline())
		case core.TxnPrepareCommit, core.TxnPrepareAbort:
			m.addUnfinished(e.Marker.ID, e)
			m.sendMarkers(e) // again
		}
	}
	retention, _ := m.cfg.Retention()
	m.nextSweep = now.Add(min(sweepInterval, retention/4))
	if len(m.entries) > 0 {
		m.wakeAt(m.nextSweep)
	}
}

// Close fails all waiting requests with err.
func (m *Machine) Close(err error) {
	for id := range m.unfinished {
		m.removeUnfinished(id)
	}
	m.log.Abort(err)
}

func (m *Machine) addUnfinished(producerID int64, e *entry) {
	m.unfinished[producerID], e.finished = e, make(chan struct{})
	m.cfg.Observer.Unfinished(1)
}

func (m *Machine) removeUnfinished(producerID int64) {
	close(m.unfinished[producerID].finished)
	delete(m.unfinished, producerID)
	m.cfg.Observer.Unfinished(-1)
}

// NextTick returns when Tick is due, or the zero time if no timer is running.
func (m *Machine) NextTick() time.Time { return m.next }

func (m *Machine) wakeAt(t time.Time) {
	if m.next.IsZero() || t.Before(m.next) {
		m.next = t
	}
}

// Tick aborts the transactions that have timed out (X8), stores completions and expires ids.
func (m *Machine) Tick(now time.Time) {
	if m.next.IsZero() || now.Before(m.next) {
		return
	}
	m.next = time.Time{}
	for _, e := range sorted(m.unfinished) {
		switch {
		case e.State != core.TxnOngoing:
		case now.Before(e.deadline()):
			m.wakeAt(e.deadline())
		default:
			m.decide(now, e, TimedOut, true)
		}
	}
	for _, e := range sorted(m.unsaved) {
		if due := time.UnixMilli(e.Updated).Add(completeDelay); now.Before(due) {
			m.wakeAt(due)
		} else {
			m.save(now, e)
		}
	}
	if !now.Before(m.nextSweep) {
		retention, confirmed := m.cfg.Retention()
		m.nextSweep = now.Add(min(sweepInterval, retention/4))
		expiryTime := now
		if m.cfg.ExpiryTime != nil {
			expiryTime = m.cfg.ExpiryTime(retention)
		}
		m.expire(func(e *entry) bool { return confirmed && e.idleFor(expiryTime, retention) })
	}
	if len(m.entries) > 0 {
		m.wakeAt(m.nextSweep)
	}
	if earliest := now.Add(minTickInterval); !m.next.IsZero() && m.next.Before(earliest) {
		m.next = earliest
	}
}

// Finished returns a channel that is closed once id is not writing the markers of its current
// transaction, or the Machine is closed.
func (m *Machine) Finished(id string) <-chan struct{} {
	if e := m.entries[id]; e != nil && e.isEnding() {
		return e.finished
	}
	done := make(chan struct{})
	close(done)
	return done
}

// IsCommitting reports whether a committed transaction may still lack markers.
func (m *Machine) IsCommitting() bool {
	for _, e := range m.unfinished {
		if e.State == core.TxnPrepareCommit {
			return true
		}
	}
	return false
}

// Unfinished returns the number of the producer's unfinished transaction if that includes all of p,
// and otherwise 0.
func (m *Machine) Unfinished(producerID int64, p Participants, reply Reply[core.TxnNumber]) {
	var number core.TxnNumber
	if e := m.unfinished[producerID]; e != nil && e.includes(p) {
		number = e.Number
	}
	journal.Hold(m.log, reply)(number, nil)
}

// Topics returns the topics that this Machine or a successor may still send markers to.
func (m *Machine) Topics(now time.Time, reply Reply[[]uuid.UUID]) {
	for _, e := range sorted(m.unsaved) {
		m.save(now, e)
	}
	var topics []uuid.UUID
	for _, e := range m.unfinished {
		topics = slices.AppendSeq(topics, maps.Keys(e.Partitions))
	}
	journal.Hold(m.log, reply)(topics, nil)
}

// Description is a transactional id with the participants of its unfinished transaction.
type Description struct {
	core.Transaction // without Partitions and Coordinator
	Logs             []topology.LogID
}

// Describe describes a transactional id.
func (m *Machine) Describe(id string, reply Reply[Description]) {
	reply = journal.Hold(m.log, reply)
	if e := m.entries[id]; e != nil {
		reply(e.describe(), nil)
	} else {
		reply(Description{}, core.ErrUnknownTransaction)
	}
}

// pageBytes is the estimated memory of the ids at which ListAfter ends a page.
const pageBytes = 2 << 20

// ListAfter returns the next page of ids in order, or nothing at the end.
func (m *Machine) ListAfter(id string, onlyUnfinished bool, reply Reply[[]core.Transaction]) {
	var page []core.Transaction
	size := 0
	for _, e := range sorted(m.entries) {
		if e.ID > id && size < pageBytes && (!onlyUnfinished || e.State.Unfinished()) {
			page = append(page, e.summary())
			size += entryOverhead + len(e.ID)
		}
	}
	journal.Hold(m.log, reply)(page, nil)
}

func sorted[K int64 | string](entries map[K]*entry) []*entry {
	list := make([]*entry, 0, len(entries))
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		list = append(list, entries[key])
	}
	return list
}
