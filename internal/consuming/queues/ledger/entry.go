package ledger

import (
	"cmp"
	"container/heap"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// state is the state of an entry. The numbers are stored.
type state uint8

const (
	settled state = iota // there is no entry
	ready
	leased
	waiting // until Due
	held    // by the transaction in Hold
	dead    // since Due; its letter is not written yet
	seeking // settled, but it stands for its key until the next record of that key is found (Q6)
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
	Nacked     bool   `json:"nacked,omitempty"`  // the worker has given up Lease
	Expired    bool   `json:"expired,omitempty"` // a lease has expired since a worker last reported a result
	Deliveries int32  `json:"deliveries,omitempty"`
	Session    int32  `json:"session,omitempty"` // 1 + the broker whose Kafka session has Lease
	Behind     int32  `json:"behind,omitempty"`  // >= the later records of Key below next
	Since      int64  `json:"since,omitempty"`   // the append time, or the end of the record's delay
	Due        int64  `json:"due,omitempty"`
	Lease      uint64 `json:"lease,omitempty"`  // of the last delivery; 0 if no receipt is valid
	Key        uint64 `json:"key,omitempty"`    // 0 for a record outside key order
	Tenant     uint64 `json:"tenant,omitempty"` // 0 for a record outside MaxPerKey (Q13)
	Reason     string `json:"reason,omitempty"`
	Hold       string `json:"hold,omitempty"`

	Unstarted bool `json:"unstarted,omitempty"` // while leased: the worker has only reserved the record
	// Worker is the name of the holder of Lease, until that gives it up. It needs Level6.
	Worker string `json:"worker,omitempty"`
}

func (f *fields) isDelayed(now int64) bool { return f.State == waiting && f.Due > now }

// isRetrying reports whether a delivery has failed.
func (f *fields) isRetrying() bool {
	if f.State == leased || f.State == held {
		return f.Deliveries > 1 || f.Reason != ""
	}
	return f.Deliveries > 0 || f.Reason != ""
}

// entry is an unsettled record.
type entry struct {
	fields
	queue  *Queue
	offset topology.Offset
	timer  int32 // its index in Machine.timers, while it is leased or waiting
	dirty  bool

	// successors holds the next records of Key. If it has fewer than Behind, it has all below known.
	successors []Seen
	known      topology.Offset
}

func (e *entry) size() int64 {
	return int64(entryBytes + len(e.Reason) + len(e.Hold) + len(e.Worker) + successorBytes*len(e.successors))
}

// TenantID implements perkey.Entry.
func (e *entry) TenantID() uint64 { return e.Tenant }

func (q *Queue) sortedEntries() []*entry {
	return slices.SortedFunc(maps.Values(q.entries), byOffset)
}

func byOffset(a, b *entry) int { return cmp.Compare(a.offset, b.offset) }

// set changes an entry, or with the zero fields removes it. Settling never fails for lack of memory, so
// a queue that holds much keeps only the start of each reason, except for a dead letter.
func (q *Queue) set(e *entry, f fields) {
	crowded := q.waiting >= maxUnparked || q.bytes > q.m.cfg.Memory.Limit()/16
	if crowded && f.State != dead {
		f.Reason = shorten(f.Reason)
	}
	q.unlink(e)
	e.fields = f
	q.link(e)
	q.touch(e)
}

// touch includes e in the next record.
func (q *Queue) touch(e *entry) {
	if !e.dirty {
		e.dirty, q.dirty = true, append(q.dirty, e)
	}
}

// link adds e to the structures that its fields select.
func (q *Queue) link(e *entry) {
	switch e.State {
	case settled:
		delete(q.entries, e.offset)
		return
	case ready:
		at := len(q.ready)
		if at > 0 && q.ready[at-1].offset > e.offset {
			at, _ = slices.BinarySearchFunc(q.ready, e, byOffset)
		}
		q.ready, q.woken = slices.Insert(q.ready, at, e), true
		q.tenants.AddReady(e.Tenant, 1)
	case leased:
		q.leased++
		q.tenants.AddRunning(e.Tenant, 1)
		heap.Push(&q.m.timers, e)
	case waiting:
		q.waiting++
		q.newlyWaiting = append(q.newlyWaiting, e)
		heap.Push(&q.m.timers, e)
	case held:
		q.leased++
		q.tenants.AddRunning(e.Tenant, 1)
		q.holds[e.Hold] = append(q.holds[e.Hold], e)
	case dead:
		q.letters.queued = append(q.letters.queued, e)
	case seeking:
		q.seeking[e], q.woken = true, true
	}
	if q.bytes += e.size(); e.Key != 0 {
		q.keys[e.Key] = e
	}
}

// unlink undoes link, except that the entries of a hold and of a letter are removed by their owners.
func (q *Queue) unlink(e *entry) {
	if e.State == leased || e.State == held {
		q.woken = q.woken || q.leased >= q.MaxLeased
		q.leased--
		q.woken = q.woken || q.tenants.IsWaiting(e.Tenant, q.MaxPerKey)
		q.tenants.AddRunning(e.Tenant, -1)
	}
	switch e.State {
	case settled:
		return
	case ready:
		q.tenants.AddReady(e.Tenant, -1)
		if q.ready[0] == e {
			q.ready[0], q.ready = nil, q.ready[1:]
		} else {
			at, _ := slices.BinarySearchFunc(q.ready, e, byOffset)
			q.ready = slices.Delete(q.ready, at, at+1)
		}
	case leased:
		heap.Remove(&q.m.timers, int(e.timer))
	case waiting:
		q.waiting--
		heap.Remove(&q.m.timers, int(e.timer))
	case seeking:
		delete(q.seeking, e)
	}
	if q.bytes -= e.size(); e.Key != 0 {
		delete(q.keys, e.Key)
	}
}

// index links the entries of a queue that was loaded. After lost records, it drops those that the scan
// will find again.
func (q *Queue) index() {
	q.repack()
	q.parked.truncate(q.next)
	q.reattachUnreached()
	q.parkedShare.granted = q.parked.bytes() // by the previous leader
	q.outcomeShare.granted = q.outcomes.bytes()
	q.keys, q.seeking, q.holds = map[uint64]*entry{}, map[*entry]bool{}, map[string][]*entry{}
	for _, e := range q.sortedEntries() {
		if e.offset < q.next {
			e.known = e.offset + 1
			q.link(e)
			continue
		}
		q.rewound = true
		delete(q.entries, e.offset)
	}
}

// timers is a heap of the leased and waiting entries of all queues, by Due.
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
