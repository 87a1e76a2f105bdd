package fetch

import (
	"container/list"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A Budget bounds the memory of poll, read and stream responses. The size of a response is
// unknown until its records have been read, so a reservation grows in steps:
//
//  1. A request grows its reservation before each read, decompression and encoding step. Growing
//     never blocks.
//  2. If a step does not fit and the response has records, the response ends there.
//  3. If it has none, the request frees everything, queues for the size that it lacked, and starts
//     again. After a timeout it fails with ErrNoMemory.
//  4. A finished response keeps the memory of its body until it is written. While requests are
//     queued, clients that have stopped reading are disconnected (see responseWriter).
//
// No request waits for memory while it holds some, so requests cannot deadlock. Large responses
// have their own queue and may fill only three quarters of the budget, which keeps tail reads
// moving. A reservation above half of the budget is admitted as if it were half, and charged in
// full: every stored record stays readable, and used exceeds limit by at most one reservation.
//
// Each principal has its own queues, and waits while a lighter principal does. Once the budget is
// full, lighter principals continue in the reserve of fair.Allows, so that one principal's unread
// responses do not stall the others. Without authentication, each client address is a principal.
//
// Reserving the worst case in advance was rejected: JSON can expand a record sixfold, so a handful
// of ordinary polls would fill the budget.
type Budget struct {
	Limit  int64
	used   atomic.Int64 // sum of all reservations; written under mu
	queued atomic.Int64 // requests in queues; written under mu

	rejections prometheus.Counter // nil until Register

	mu     sync.Mutex
	held   map[string]int64       // by principal; no entry is 0
	queues map[queueID]*list.List // of *memoryWaiter; none is empty
}

type queueID struct {
	principal string
	large     bool
}

const (
	// SmallResponse is the most record bytes that a response can have without counting as large.
	SmallResponse = 64 << 10
	// memoryWait is how long a client's request may queue for memory.
	memoryWait = 5 * time.Second
	// peerMemoryWait is the same for a proxied request. It ends before the proxy times out.
	peerMemoryWait = time.Second
)

// ErrNoMemory means that a request timed out in the queue of a Budget.
var ErrNoMemory = fmt.Errorf("no memory is free for the response (read-memory-budget): %w", topology.ErrBusy)

// Reservation is one response's share of a budget. One goroutine uses it at a time.
type Reservation struct {
	budget    *Budget
	principal string
	held      int64
	lacked    int64 // total size of the largest step that did not fit; 0 if all did
	large     bool

	// A decoder lasts for all attempts at a response. See Scratch.ApplySchemas.
	decoder      core.RecordDecoder
	lacksSchemas bool
}

type memoryWaiter struct {
	res      *Reservation
	size     int64
	admitted chan struct{}
}

// NewBudget returns a budget of limit bytes.
func NewBudget(limit int64) *Budget {
	return &Budget{Limit: limit, held: map[string]int64{}, queues: map[queueID]*list.List{}}
}

// Register exports the metrics of m as those of a pool. It must precede the first use.
func (m *Budget) Register(r prometheus.Registerer, name string) {
	m.rejections = fair.RegisterMetrics(r, name, m.Limit, m.Used)
}

// Blocks reports whether a principal is in the way of a queued request: its own, or that of a
// principal that holds no more than it does.
func (m *Budget) Blocks(principal string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id := range m.queues {
		if m.held[id.principal] <= m.held[principal] {
			return true
		}
	}
	return false
}

// Used returns the number of reserved bytes.
func (m *Budget) Used() int64 { return m.used.Load() }

// Queued returns the number of requests that are waiting for memory.
func (m *Budget) Queued() int64 { return m.queued.Load() }

// Held returns the size of r in bytes.
func (r *Reservation) Held() int64 { return r.held }

// Starved reports whether r failed to grow.
func (r *Reservation) Starved() bool { return r.lacked > 0 }

// ResponseBytes lowers the requested size of a response as the budget fills, so that the responses
// of a busy broker count as small unless a single record is large.
func (r *Reservation) ResponseBytes(requested int) int {
	m := r.budget
	m.mu.Lock()
	defer m.mu.Unlock()
	used, own := m.used.Load(), m.held[r.principal]
	share := (m.ceiling(true) - used) / 8
	if own < used/4 { // a light principal also has the reserve
		share = max(share, (fair.Bound(m.Limit)-max(used, m.Limit)-own)/16)
	}
	for id := range m.queues {
		if m.held[id.principal] <= own {
			share = 0
		}
	}
	return min(requested, int(max(1, share, min(SmallResponse/2, m.Limit/2048))))
}

func (m *Budget) ceiling(large bool) int64 {
	if large {
		return m.Limit / 4 * 3
	}
	return m.Limit
}

func (r *Reservation) queueID() queueID { return queueID{r.principal, r.large} }

// yields reports whether a lighter principal waits in the same class. The caller holds mu.
func (m *Budget) yields(id queueID) bool {
	for other := range m.queues {
		if other.large == id.large && m.held[other.principal] < m.held[id.principal] {
			return true
		}
	}
	return false
}

// Run calls build until it reports that it is done. build owns the reservation, and must have
// released it when it reports that it lacked memory. Errors: ErrNoMemory and those of ctx.
func (m *Budget) Run(ctx context.Context, build func(*Reservation) (done bool)) error {
	caller := core.CallerFrom(ctx)
	res := &Reservation{budget: m, principal: caller.Holder()}
	if build(res) {
		return nil
	}
	timeout := memoryWait
	if caller.Via != nil {
		timeout = peerMemoryWait
	}
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, ErrNoMemory)
	defer cancel()
	for requeued := false; ; {
		if res.lacksSchemas {
			res.lacksSchemas, res.lacked = false, 0
			res.decoder.Load(ctx)
		} else if err := m.wait(ctx, res, requeued); err != nil {
			if err == ErrNoMemory && m.rejections != nil {
				m.rejections.Inc()
			}
			return err
		} else {
			requeued = true
		}
		if build(res) {
			return nil
		}
	}
}

// wait queues until res, which holds nothing, has the size that it lacked. A request that has been
// through the queue before goes to the front.
func (m *Budget) wait(ctx context.Context, res *Reservation, requeued bool) error {
	w := &memoryWaiter{res: res, size: res.lacked, admitted: make(chan struct{})}
	res.lacked = 0
	m.mu.Lock()
	queue := m.queues[res.queueID()]
	if queue == nil {
		queue = list.New()
		m.queues[res.queueID()] = queue
	}
	entry := queue.PushBack(w)
	if requeued {
		queue.MoveToFront(entry)
	}
	m.admit()
	m.mu.Unlock()
	select {
	case <-w.admitted:
		return nil
	case <-ctx.Done():
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	queue.Remove(entry) // does nothing if it was admitted meanwhile
	res.set(0)
	m.admit()
	return context.Cause(ctx)
}

// admit serves each queue in order, the large ones first, as far as memory allows. The caller
// holds mu.
func (m *Budget) admit() {
	for _, large := range [...]bool{true, false} {
		for m.admitClass(large) {
		}
	}
	queued := 0
	for _, queue := range m.queues {
		queued += queue.Len()
	}
	m.queued.Store(int64(queued))
}

// admitClass admits the first request of each queue of a class, and reports whether anything changed.
func (m *Budget) admitClass(large bool) (changed bool) {
	for id, queue := range m.queues {
		if first := queue.Front(); first != nil && id.large == large && !m.yields(id) {
			if w := first.Value.(*memoryWaiter); w.res.fits(w.size) {
				queue.Remove(first)
				w.res.set(w.size)
				close(w.admitted)
				changed = true
			}
		}
		if queue.Len() == 0 {
			delete(m.queues, id)
			changed = true
		}
	}
	return changed
}

// Grow raises r to a total of size bytes and reports whether they fit. It does not overtake queued
// requests, unless r already holds memory in their class.
func (r *Reservation) Grow(size int, large bool) bool {
	m, n := r.budget, max(int64(size), r.held)
	large = large || r.large || n > m.Limit/4
	if n == r.held && large == r.large {
		return true
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	entering := r.held == 0 || large != r.large
	r.large = large
	if entering && (m.queues[r.queueID()] != nil || m.yields(r.queueID())) || !r.fits(n) {
		r.lacked = max(r.lacked, n)
		return false
	}
	r.set(n)
	return true
}

// Resize sets r to the size of memory that is already allocated, whether or not it fits.
func (r *Reservation) Resize(size int) {
	if r == nil || r.held == int64(size) {
		return
	}
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	r.set(int64(size))
	r.budget.admit()
}

// Release frees r. It may be called repeatedly, and on nil.
func (r *Reservation) Release() { r.Resize(0) }

// fits reports whether r may have a total of size bytes. The caller holds budget.mu.
func (r *Reservation) fits(size int64) bool {
	m := r.budget
	size = min(size, m.Limit/2)
	used, own, ceiling := m.used.Load()-r.held, m.held[r.principal]-r.held, m.ceiling(r.large)
	return used+size <= ceiling || own+size <= ceiling && fair.Allows(m.Limit, max(used, m.Limit), own, size)
}

// set changes the size of r. The caller holds budget.mu.
func (r *Reservation) set(size int64) {
	m := r.budget
	m.used.Add(size - r.held)
	if m.held[r.principal] += size - r.held; m.held[r.principal] == 0 {
		delete(m.held, r.principal)
	}
	r.held = size
}
