package producing

import (
	"context"
	"fmt"
	"time"
	"unsafe"

	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Memory accounting.
//
// Request bodies are charged to Coalescer.budget as they arrive. What a body expands to is not
// proportional to its size: two bytes of NDJSON become a record struct and a copy of the request's
// key and headers. That is charged to a second pool, Coalescer.workspace:
//
//  1. The parser adds records to a recordList, which grows its reservation without waiting.
//  2. If that fails, or the request turns out to be large, the list drops its records and its
//     reservation and only adds up the cost of the rest. Above maxReservation it fails with 413.
//  3. It waits for the exact cost, or fails with 429, and the parser runs again.
//  4. The share for the encoded records moves to the group commit that writes them. The rest is released
//     once the response is sent.
//
// A list holds no workspace while it waits for some. With a single pool, requests could deadlock:
// all would hold a body and wait for space to expand it. memory.go has the order of all pools.
const (
	workspaceFactor = 3 // size of the workspace in memory budgets
	minWorkspace    = 32 << 20
	workspaceWait   = 2 * time.Second

	unreservedCost = 4 << 10 // no more than a connection's buffer, so small requests skip the pool
	singlePassCost = 8 << 20

	recordStruct = int(unsafe.Sizeof(recordbatch.Record{}))
	headerStruct = int(unsafe.Sizeof(recordbatch.RecordHeader{}))
)

// maxReservation is the most that one request may take. The remainder keeps small requests moving.
func maxReservation(workspace *memory.Budget) int64 { return workspace.Limit / 8 * 7 }

// recordList holds the parsed records of one request and their workspace reservation.
type recordList struct {
	records []recordbatch.Record // in request order

	workspace *memory.Budget
	reserved  int64
	copied    bool // records are held twice: decoded and sorted by partition, or forwarded with an idempotency key
	count     int
	cost      int64
	counting  bool // step 2: records are not kept
}

// fill calls parse, once or twice, to add the records. extra is further memory to reserve. release
// must follow, even after an error.
//
// Errors: topology.ErrTooLarge, topology.ErrBusy, and those of parse.
func (l *recordList) fill(ctx context.Context, extra int64, parse func() error) error {
	l.count, l.cost, l.counting = 0, extra, false
	if err := parse(); err != nil {
		return err
	}
	if !l.counting {
		l.workspace.Release(l.transfer(max(0, l.reserved-l.cost)))
		return nil
	}
	if err := l.reserve(ctx, l.cost); err != nil {
		return err
	}
	l.records = make([]recordbatch.Record, 0, l.count)
	l.count, l.cost, l.counting = 0, extra, false
	return parse()
}

// Add accounts for r and appends it, unless the list is only counting.
func (l *recordList) Add(r recordbatch.Record) error {
	cost := recordStruct + encodedBound(&r) + r.Bytes()/4 // batch buffers grow by a quarter
	if l.copied {
		cost = 2*cost + headerStruct*len(r.Headers)
	}
	l.count++
	l.cost += int64(cost)
	if l.cost > max(l.reserved, unreservedCost) {
		if limit := maxReservation(l.workspace); l.cost > limit {
			return fmt.Errorf("the first %d records, each with its key and headers, need more than %d bytes of memory; send fewer records per request: %w",
				l.count, limit, topology.ErrTooLarge)
		}
		switch more := 2*l.cost - l.reserved; {
		case l.counting:
		case l.cost <= singlePassCost && l.workspace.Reserve(more) == nil:
			l.reserved += more
		default:
			l.records, l.counting = nil, true
			l.release()
		}
	}
	if !l.counting {
		l.records = append(l.records, r)
	}
	return nil
}

// Discarding implements core.RecordSink.
func (l *recordList) Discarding() bool { return l.counting }

// reserve makes the reservation at least n bytes, and waits for them if necessary.
func (l *recordList) reserve(ctx context.Context, n int64) error {
	if n <= l.reserved {
		return nil
	}
	l.workspace.Release(l.transfer(l.reserved))
	if err := l.workspace.Wait(ctx, n, workspaceWait); err != nil {
		return err
	}
	l.reserved = n
	return nil
}

// transfer takes up to n bytes out of the reservation. The caller must release them.
func (l *recordList) transfer(n int64) int64 {
	n = min(n, l.reserved)
	l.reserved -= n
	return n
}

// release drops the records and returns what is left of the reservation.
func (l *recordList) release() {
	if cap(l.records) > maxPooledRecords {
		l.records = nil
	}
	clear(l.records)
	l.records = l.records[:0]
	l.workspace.Release(l.transfer(l.reserved))
}
