// Package redo is the coordinator of HTTP transactions, as a pure state machine on statelog.
//
// The broker has all records of a transaction at once, so the coordinator keeps them in a redo log:
//
//  1. If the transaction acknowledges a poll, PlaceHolds has the delivering broker durably hold the
//     polled records (H1). Nothing is stored here yet: a hold whose transaction is unknown is released.
//  2. One record stores the batches and the list of holds. That is the decision (H4).
//  3. A Write for each batch stores it exactly once (H2).
//  4. A CommitHold for each hold commits the polled records (H3). Their partitions were paused until
//     now, so the results of later records cannot overtake those of earlier ones.
//  5. A second record replaces the batches with their receipts, for repeated requests.
//
// A successor repeats steps 3 to 5. A Kafka transaction would write the records only once, but it
// leaves aborted records and markers in the logs, and stops all committed readers of every partition
// until its coordinator returns. It would need the holds as well.
package redo

import (
	"container/list"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

// Patience is how long a request waits for its transaction to complete, at most.
const Patience = 5 * time.Second

// Config configures a Machine. The machines of a broker share the pools.
type Config struct {
	Partition   topology.Partition
	Window      time.Duration // how long results are kept
	Backlog     *fair.Pool    // bytes of incomplete transactions
	Results     *fair.Pool    // bytes of results
	MinLogBytes int           // before a snapshot
}

// Request is a validated transaction.
type Request struct {
	Key       string `json:"key"`    // equal for all repetitions
	Digest    string `json:"digest"` // of the content
	Principal string `json:"principal,omitempty"`
	// Repeatable means that the client can send the request again, so its result is needed.
	Repeatable bool              `json:"repeatable,omitempty"`
	ConsumerID string            `json:"consumer,omitempty"`
	PollID     string            `json:"poll,omitempty"`
	Batches    []Batch           `json:"batches,omitempty"`
	Layout     core.OutboxLayout `json:"layout,omitempty"`
	// Queue and Leases, its receipts, replace the consumer until the decision. PollID is their digest.
	Queue  string   `json:"queue,omitempty"`
	Leases []string `json:"leases,omitempty"`

	// ReplyBy, if set, ends the wait before Patience does, so that the caller is still listening.
	ReplyBy time.Time `json:"-"`
}

// Batch holds the records for one partition.
type Batch struct {
	core.SealedBatch
	// Floor is an offset that was committed before the decision, so no copy of the batch lies below it.
	Floor topology.Offset `json:"floor"`
}

// record is the stored state of a transaction. Without a key it only carries Number.
type record struct {
	Request
	Number    int32                `json:"number"`            // counts the decisions of a partition, and wraps to 1
	Decided   int64                `json:"decided,omitempty"` // Unix ms
	Holds     []core.Hold          `json:"holds,omitempty"`
	Completed int64                `json:"completed,omitempty"` // Unix ms; 0 until step 5
	Receipts  []core.OutboxReceipt `json:"receipts,omitempty"`  // from step 5 on
}

// transaction is in step 1 while Decided is 0, and pending from then until Completed is set.
type transaction struct {
	record
	receipts   []core.OutboxReceipt // of a pending transaction, by batch
	unfinished int                  // effects of the current step
	waiters    []*waiter

	backlogBytes, resultBytes int64         // charged to the pools
	inResults, inEvictable    *list.Element // nil unless it is listed there
}

type waiter struct {
	t         *transaction
	deadline  time.Time
	duplicate bool
	reply     journal.Reply[core.OutboxResult] // nil once it was called
}

// Machine implements statelog.Machine for one partition of the outbox.
type Machine struct {
	cfg    Config
	log    *journal.Journal
	number int32 // of the last decision; 0 means none
	bytes  int64

	byKey     map[string]*transaction
	pending   map[string]*transaction
	results   list.List             // of completed transactions, oldest first
	evictable map[string]*list.List // those with a poll, by principal
	waiters   []*waiter             // by deadline
}

// New returns a Machine without state.
func New(cfg Config) *Machine {
	m := &Machine{cfg: cfg, byKey: map[string]*transaction{}, pending: map[string]*transaction{}, evictable: map[string]*list.List{}}
	m.log = journal.New(cfg.MinLogBytes, m.snapshot)
	return m
}

// Journal implements statelog.Machine.
func (m *Machine) Journal() *journal.Journal { return m.log }

// Bytes implements statelog.Machine.
func (m *Machine) Bytes() int { return int(m.bytes) }

// Apply implements statelog.Machine.
func (m *Machine) Apply(encoded []byte) error {
	t := new(transaction)
	if err := m.log.Decode(encoded, &t.record); err != nil {
		return err
	}
	if ahead := (t.Number - m.number) & math.MaxInt32; ahead < 1<<30 || m.number == 0 {
		m.number = t.Number
	}
	if old := m.byKey[t.Key]; old != nil {
		m.remove(old)
	}
	switch {
	case t.Key == "", t.Completed != 0 && !t.Repeatable:
	case t.Completed != 0:
		m.byKey[t.Key] = t
		m.charge(t, 0, t.resultSize())
		m.keepResult(t)
	default:
		m.byKey[t.Key], m.pending[t.Key] = t, t
		m.charge(t, t.backlogSize(), t.resultSize())
	}
	return nil
}

func (m *Machine) snapshot() {
	for at := m.results.Front(); at != nil; at = at.Next() {
		m.log.Add(&at.Value.(*transaction).record)
	}
	for _, key := range slices.Sorted(maps.Keys(m.pending)) {
		m.log.Add(&m.pending[key].record)
	}
	m.log.Add(&record{Number: m.number})
}

// Start implements statelog.Machine.
func (m *Machine) Start(now time.Time) {
	m.Tick(now)
	for _, key := range slices.Sorted(maps.Keys(m.pending)) {
		m.write(m.pending[key], now)
	}
}

// Close implements statelog.Machine.
func (m *Machine) Close(err error) {
	for _, t := range m.byKey {
		m.remove(t)
	}
	for _, w := range m.waiters {
		m.respond(w, err)
	}
	m.log.Abort(err)
}

// Submit runs a transaction, or joins the one with the same key. A Rejection means that r has had no
// effect. After any other error the outcome is unknown.
func (m *Machine) Submit(now time.Time, r Request, reply journal.Reply[core.OutboxResult]) {
	if m.byKey[r.Key] != nil {
		m.Repeat(now, r, reply)
		return
	}
	t := &transaction{record: record{Request: r}}
	if err := m.admit(t); err != nil {
		reply(core.OutboxResult{}, Rejection{err})
		return
	}
	m.byKey[r.Key] = t
	m.wait(now, r.ReplyBy, t, false, reply)
	if r.PollID == "" {
		m.decide(t, now)
		return
	}
	call := &PlaceHolds{Transaction: r.Key, Principal: r.Principal, ConsumerID: r.ConsumerID, PollID: r.PollID, Queue: r.Queue, Leases: r.Leases}
	m.log.Send(call, func(now time.Time) {
		switch {
		case m.byKey[t.Key] != t: // abandoned, so its holds may have been released
		case call.Err != nil:
			m.abandon(t, call.Err)
		default:
			t.Holds, t.Queue, t.Leases = call.Holds, "", nil
			m.decide(t, now)
		}
	})
}

// Rejection is the error of a request that has had no effect.
type Rejection struct{ error }

func (r Rejection) Unwrap() error { return r.error }

// Repeat responds as for the transaction with the key of r, or rejects with topology.ErrNotFound.
func (m *Machine) Repeat(now time.Time, r Request, reply journal.Reply[core.OutboxResult]) {
	switch t := m.byKey[r.Key]; {
	case t == nil:
		reply(core.OutboxResult{}, Rejection{topology.ErrNotFound})
	case t.Digest != r.Digest:
		reply(core.OutboxResult{}, Rejection{core.ErrKeyReused})
	case t.Completed != 0:
		reply(core.OutboxResult{Duplicate: true, Receipts: t.Receipts, Layout: t.Layout}, nil)
	default:
		m.wait(now, r.ReplyBy, t, true, reply)
	}
}

// Needs reports whether a hold's transaction is pending or may still be decided. If not, it never
// will be: each poll is held once, and the transaction that got the hold has left step 1.
func (m *Machine) Needs(h core.Hold, reply journal.Reply[bool]) {
	t := m.byKey[h.Transaction]
	reply(t != nil && t.PollID == h.PollID && t.Completed == 0, nil)
}

// Pending returns the number of transactions that are decided but not complete, and when the oldest
// was decided.
func (m *Machine) Pending() (n int, oldest time.Time) {
	for _, t := range m.pending {
		if at := time.UnixMilli(t.Decided); oldest.IsZero() || at.Before(oldest) {
			oldest = at
		}
	}
	return len(m.pending), oldest
}

// WritesTo reports whether an incomplete transaction has records for a topic.
func (m *Machine) WritesTo(topic uuid.UUID) bool {
	for _, t := range m.byKey {
		if t.Completed == 0 && slices.ContainsFunc(t.Batches, func(b Batch) bool { return b.TopicID == topic }) {
			return true
		}
	}
	return false
}

// IsIdle reports whether every transaction is complete.
func (m *Machine) IsIdle() bool { return len(m.byKey) == m.results.Len() }

// decide is step 2.
func (m *Machine) decide(t *transaction, now time.Time) {
	m.number = m.number%math.MaxInt32 + 1
	t.Number, t.Decided = m.number, now.UnixMilli()
	m.pending[t.Key] = t
	m.charge(t, t.backlogSize(), t.resultBytes)
	m.log.Add(&t.record)
	m.write(t, now)
}

// write is step 3.
func (m *Machine) write(t *transaction, now time.Time) {
	t.receipts, t.unfinished = make([]core.OutboxReceipt, len(t.Batches)), len(t.Batches)
	for i, b := range t.Batches {
		t.receipts[i] = core.OutboxReceipt{Topic: b.Topic, Partition: b.Partition, Records: b.Records}
		m.send(t, i, b)
	}
	if len(t.Batches) == 0 {
		m.commitHolds(t, now)
	}
}

func (m *Machine) send(t *transaction, i int, b Batch) {
	call := &Write{Batch: b, Outbox: m.cfg.Partition, Number: t.Number}
	m.log.Send(call, func(now time.Time) {
		if result := call.Result; result.Offset == nil && !result.Dropped {
			b.Floor = result.Floor
			m.send(t, i, b)
			return
		}
		t.receipts[i].Offset, t.receipts[i].Dropped = call.Result.Offset, call.Result.Dropped
		if t.unfinished--; t.unfinished == 0 {
			m.commitHolds(t, now)
		}
	})
}

// commitHolds is step 4.
func (m *Machine) commitHolds(t *transaction, now time.Time) {
	t.unfinished = len(t.Holds)
	for _, h := range t.Holds {
		m.log.Send(&CommitHold{h}, func(now time.Time) {
			if t.unfinished--; t.unfinished == 0 {
				m.complete(t, now)
			}
		})
	}
	if len(t.Holds) == 0 {
		m.complete(t, now)
	}
}

// complete is step 5. The response does not wait for its record: a successor finds the same offsets.
func (m *Machine) complete(t *transaction, now time.Time) {
	delete(m.pending, t.Key)
	t.Completed, t.Receipts = now.UnixMilli(), t.receipts
	t.Batches, t.Holds, t.ConsumerID = nil, nil, ""
	t.Repeatable = t.resultBytes > 0
	m.log.Add(&t.record)
	for _, w := range t.waiters {
		m.respond(w, nil)
	}
	if t.waiters = nil; t.Repeatable {
		m.charge(t, 0, t.resultBytes)
		m.keepResult(t)
	} else {
		m.remove(t)
	}
}

// abandon ends a transaction before its decision.
func (m *Machine) abandon(t *transaction, err error) {
	m.remove(t)
	for _, w := range t.waiters {
		m.respond(w, Rejection{err})
	}
}

func (m *Machine) wait(now, replyBy time.Time, t *transaction, duplicate bool, reply journal.Reply[core.OutboxResult]) {
	w := &waiter{t, now.Add(Patience), duplicate, reply}
	if !replyBy.IsZero() && replyBy.Before(w.deadline) {
		w.deadline = replyBy
	}
	t.waiters = append(slices.DeleteFunc(t.waiters, func(w *waiter) bool { return w.reply == nil }), w)
	at := len(m.waiters)
	for at > 0 && w.deadline.Before(m.waiters[at-1].deadline) {
		at--
	}
	m.waiters = slices.Insert(m.waiters, at, w)
}

// respond replies to w unless that has happened.
func (m *Machine) respond(w *waiter, err error) {
	t, reply := w.t, w.reply
	w.t, w.reply = nil, nil
	switch {
	case reply == nil:
	case err != nil:
		reply(core.OutboxResult{}, err)
	case t.Completed != 0:
		reply(core.OutboxResult{Duplicate: w.duplicate, Receipts: t.Receipts, Layout: t.Layout}, nil)
	default:
		result := core.OutboxResult{Pending: true, Duplicate: w.duplicate, Receipts: slices.Clone(t.receipts), Layout: t.Layout}
		journal.Hold(m.log, reply)(result, nil)
	}
}

// NextTick implements statelog.Machine.
func (m *Machine) NextTick() (next time.Time) {
	consider := func(at time.Time) {
		if next.IsZero() || at.Before(next) {
			next = at
		}
	}
	if len(m.waiters) > 0 {
		consider(m.waiters[0].deadline)
	}
	if oldest := m.results.Front(); oldest != nil {
		consider(m.expiry(oldest))
	}
	return next
}

var errUndecided = fmt.Errorf("%w: the transaction could not be decided in time", topology.ErrUnavailable)

// Tick implements statelog.Machine.
func (m *Machine) Tick(now time.Time) {
	for ; len(m.waiters) > 0 && (m.waiters[0].reply == nil || !now.Before(m.waiters[0].deadline)); m.waiters = m.waiters[1:] {
		if w := m.waiters[0]; w.reply != nil && w.t.Decided == 0 {
			m.abandon(w.t, errUndecided)
		} else {
			m.respond(w, nil)
		}
	}
	for oldest := m.results.Front(); oldest != nil && !now.Before(m.expiry(oldest)); oldest = m.results.Front() {
		m.remove(oldest.Value.(*transaction))
	}
}
