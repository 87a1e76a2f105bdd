package ledger

import (
	"cmp"

	"github.com/skeinmq/skein/internal/core/topology"
)

// state is the state of an entry. The numbers are stored.
type state uint8

const (
	settled state = iota // there is no entry
	ready                // since Due, if it is returning
	leased
	waiting // until Due
	held    // by the transaction in Hold
	dead    // since Due; its letter is not written yet
	seeking // settled, but it stands for its key until the next record of that key is found (Q6)

	stopping // it is no job, but a stop (stopping.go); never stored
)

// Estimated memory of an entry without its strings, and of a remembered successor.
const (
	entryBytes     = 200
	successorBytes = 32
)

// fields are the stored part of an entry. Times are Unix ms. A field that a waiting entry can have also
// needs a column in block.go.
type fields struct {
	State      state  `json:"state,omitempty"`
	Nacked     bool   `json:"nacked,omitempty"`    // the worker has given up Lease, or an operator has retried the job
	Expired    bool   `json:"expired,omitempty"`   // a lease has expired since a worker last reported a result
	Unstarted  bool   `json:"unstarted,omitempty"` // while leased: the worker has only reserved the record
	Crashes    uint8  `json:"crashes,omitempty"`   // since a worker last reported a result (crashes.go)
	TimesOut   bool   `json:"timesOut,omitempty"`  // of the holder of Lease; see core.LeaseHolder
	Turn       int32  `json:"turn,omitempty"`      // of a suspect, in ms
	Deliveries int32  `json:"deliveries,omitempty"`
	Session    int32  `json:"session,omitempty"` // 1 + the broker whose Kafka session has Lease
	Behind     int32  `json:"behind,omitempty"`  // >= the later records of Key below next
	Since      int64  `json:"since,omitempty"`   // the append time, or the end of the record's or an operator's delay
	Due        int64  `json:"due,omitempty"`
	Lease      uint64 `json:"lease,omitempty"`  // of the last delivery; 0 if no receipt is valid
	Key        uint64 `json:"key,omitempty"`    // 0 for a record outside key order
	Tenant     uint64 `json:"tenant,omitempty"` // 0 for a record outside MaxPerKey (Q13)
	Reason     string `json:"reason,omitempty"`
	Hold       string `json:"hold,omitempty"`

	// Worker is the name of the holder of Lease, until that gives it up.
	Worker string `json:"worker,omitempty"`

	// No parked entry has these.
	Batch   uint64 `json:"batch,omitempty"`   // the Key that it has passed on before finishing (batches.go)
	Lingers bool   `json:"lingers,omitempty"` // see core.LeaseHolder
	// Unchecked means that the job was revived, and that its key may have a later one below next (latest.go).
	Unchecked bool `json:"unchecked,omitempty"`

	// Parking drops Failure, so it has no column.
	Started int64             `json:"started,omitempty"` // when Lease began; kept as long as Worker
	Failure *topology.Failure `json:"failure,omitempty"` // belongs to Reason
}

func (f *fields) isDelayed(now int64) bool { return f.State == waiting && f.Due > now }

func (f *fields) isRunning() bool { return f.State == leased || f.State == held }

func (f *fields) awaitsCheck() bool { return f.Unchecked && f.State == ready }

// kind is returning once a job has been delivered, or an operator has retried it.
func (f *fields) kind() kind {
	if f.Deliveries > 0 || f.Nacked {
		return returning
	}
	return fresh
}

// setReady changes the state to ready. Only a returning job needs to know when it fell due.
func (f *fields) setReady(due int64) {
	f.State = ready
	f.Due = 0
	if f.kind() == returning {
		f.Due = due
	}
}

// isRetrying reports whether a delivery has failed.
func (f *fields) isRetrying() bool {
	if f.isRunning() {
		return f.Deliveries > 1 || f.Reason != ""
	}
	return f.Deliveries > 0 || f.Reason != ""
}

// entry is an unsettled record.
type entry struct {
	fields
	queue  *Queue
	offset topology.Offset
	rank   topology.Offset // orders fresh jobs: its offset, or the rank of a job that it has replaced
	timer  int32           // its index in Machine.timers, while it is leased or waiting
	dirty  bool

	// readFailures counts the failed reads of its record in a row (unreadable.go).
	readFailures uint8

	// excused means that the brokers may have kept the worker from extending its lease (crashes.go).
	excused bool
	// storedDue, unless it is 0, is the deadline of its lease in the log. It is at least Due (Queue.extend).
	storedDue int64

	blocked bool // it is ready, but waits for those ahead of it in its batch or for a stop, or is Unchecked

	// While it is ready or running:
	returned bool // it was returning when it became ready
	line     kind // see Definition.lineOf
	tenant   *tenant

	// successors holds the next records of Key. If it has fewer than Behind, it has all below known.
	successors []Seen
	known      topology.Offset
}

// stored returns the fields for a record.
func (e *entry) stored() fields {
	f := e.fields
	f.Due = cmp.Or(e.storedDue, f.Due)
	return f
}

func (e *entry) takesTurns() bool {
	if e.State == ready {
		return !e.blocked
	}
	return e.isRunning()
}

func (e *entry) size() int64 {
	return int64(entryBytes + len(e.Reason) + len(e.Hold) + len(e.Worker) + e.Failure.Bytes())
}

// emptied returns an empty list for the next operation. It reuses the memory of a short one.
func emptied(list []*entry) []*entry {
	const maxReused = 128
	if cap(list) > maxReused {
		return nil
	}
	clear(list)
	return list[:0]
}

func byOffset(a, b *entry) int { return cmp.Compare(a.offset, b.offset) }

// timers is a heap of the leased, waiting and stopping entries of all queues, by Due.
type timers []*entry

func (t timers) Len() int           { return len(t) }
func (t timers) Less(i, j int) bool { return t[i].Due < t[j].Due }

func (t timers) Swap(i, j int) {
	t[i], t[j] = t[j], t[i]
	t[i].timer, t[j].timer = int32(i), int32(j)
}

func (t *timers) Push(e any) {
	e.(*entry).timer = int32(len(*t))
	*t = append(*t, e.(*entry))
}

func (t *timers) Pop() any {
	last := len(*t) - 1
	e := (*t)[last]
	(*t)[last], *t = nil, (*t)[:last]
	return e
}
