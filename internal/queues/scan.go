package queues

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"math"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/search"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues/ledger"
	"github.com/skeinmq/skein/internal/queues/perkey"
	"github.com/skeinmq/skein/internal/queues/ratelimit"
)

const (
	// scanSlice is how long a request scans one partition without finding a ready record.
	scanSlice = 100 * time.Millisecond
	// fillRounds is how many pages it scans to fill a response that has a record.
	fillRounds = 4
	// maxHoldBack is how long ready jobs wait for the scan to find their successors (Q17).
	maxHoldBack = 10 * time.Second
	// appendSlack is how far, in ms, a batch's append time can lie before the arrival of its records.
	appendSlack = 100
)

// errScanning means that no record is ready yet, but the scan is not at the end.
var errScanning = fmt.Errorf("%w: the queue is still scanning the partition for a deliverable record", topology.ErrUnavailable)

// prepare scans until want records are ready, and returns the last plan (Q3). idle means that none is,
// and that the feed will be marked when that changes.
func (c *cursor) prepare(ctx context.Context, want int, planner func(*ledger.Queue, int) ledger.Plan) (plan ledger.Plan, idle bool, _ error) {
	if isRestoring(c.topic) {
		return plan, false, c.topic.CheckQueues()
	}
	var page, again *ledger.Page
	firstEnd := topology.Offset(math.MaxInt64) // of the records that existed when the request came
	for round, size, began := 0, 0, time.Now(); ; round++ {
		err := c.pt.with(ctx, c.queue, func(q *ledger.Queue) {
			if again != nil {
				q.Reexamine(again)
			}
			if page != nil {
				q.Examine(page)
			}
			plan = planner(q, want)
		})
		if err != nil {
			return plan, false, err
		}
		if c.owner != plan.Creator {
			c.clear()
			c.owner = plan.Creator
		}
		if plan.RunsLatest() && plan.Rescan >= 0 {
			c.leader.continueLater(c.pt) // a retried job waits for that pass
		}
		found := !c.holdsBack(&plan, firstEnd) && len(plan.Ready) > 0
		if found && (round >= fillRounds || plan.Short == 0 && (round > 0 || plan.Rescan < 0)) {
			return plan, false, nil
		} else if !found && round > 0 && time.Since(began) > scanSlice {
			c.leader.continueLater(c.pt)
			return plan, false, errScanning
		}
		var rescanErr error
		if page, again = nil, nil; plan.Rescan >= 0 {
			again, rescanErr = c.page(ctx, plan.Definition, plan.Rescan, plan.Next, 4*ledger.MaxPage)
		}
		waits := false // for other partitions
		if plan.Short > 0 && plan.Room > 0 {
			var end topology.Offset
			end, waits, err = c.scanEnd(ctx, &plan)
			firstEnd = min(firstEnd, end)
			if end > plan.Next {
				size = min(plan.Room, max(plan.Short, 8*size)) // filters, delays and keys pass over records
				page, err = c.page(ctx, plan.Definition, plan.Next, end, size)
				scansAhead := plan.MaxPerKey > 0 || plan.ReadsAhead
				if scansAhead && end-plan.Next > ledger.MaxPage {
					c.leader.continueLater(c.pt) // see scanAhead
				}
			}
		}
		isHeld := c.holdsBack(&plan, firstEnd)
		switch err = cmp.Or(err, rescanErr); {
		case page != nil || again != nil:
		case len(plan.Ready) > 0 && !isHeld:
			return plan, false, nil
		default: // free memory and the end of an open transaction mark nothing
			hasRecords := !waits && c.leader.cfg.Records.HighWatermark(c.pt.log) > plan.Next
			hasMore := plan.Overdue || hasRecords
			blocked := plan.Short > 0 && hasMore
			return plan, err == nil && !blocked, err
		}
	}
}

// holdsBack reports whether the ready jobs of a plan must wait until the scan has reached end (Q17). The wait
// is bounded, because producers may be faster than the scan.
func (c *cursor) holdsBack(plan *ledger.Plan, end topology.Offset) bool {
	if !plan.ReadsAhead || plan.Next >= end {
		c.behindSince = time.Time{}
		return false
	}
	if c.behindSince.IsZero() {
		c.behindSince = time.Now()
	}
	return time.Since(c.behindSince) < maxHoldBack
}

// scanEnd returns how far a queue may examine records now. waits means that the next one must follow
// the jobs of other partitions (T9). The feed is then marked later.
func (c *cursor) scanEnd(ctx context.Context, plan *ledger.Plan) (end topology.Offset, waits bool, _ error) {
	end = c.end(ctx, plan.Next)
	if end <= plan.Next {
		return end, false, nil
	}
	limit, err := c.leader.keyOrderLimit(ctx, c.pt, plan.Definition, plan.Next)
	if err != nil {
		return plan.Next, false, err
	}
	return min(end, limit), limit <= plan.Next, nil
}

// end returns where a committed read from next stops. Two followers form a quorum, so a producer can
// have its receipt before the leader's own write finishes.
func (c *cursor) end(ctx context.Context, next topology.Offset) topology.Offset {
	reader := c.leader.cfg.Reads.Reader
	if c.leader.cfg.Records.HighWatermark(c.pt.log) > next {
		_ = reader.WaitFor(ctx, c.pt.log, next, fetch.LocalWriteWait) // End reports what has arrived
	}
	return reader.End(ctx, c.pt.log, next)
}

// page describes up to size records of the offsets [from, end). It returns nil if it can read none.
func (c *cursor) page(ctx context.Context, d *ledger.Definition, from, end topology.Offset, size int) (*ledger.Page, error) {
	p := &ledger.Page{Reset: d.Reset, From: from, To: from}
	p.Records = make([]ledger.Seen, 0, max(0, min(int64(size), int64(end-from))))
	if d.RunsLatest() {
		p.Arrived = make([]int64, 0, cap(p.Records))
	}
	var filter *search.Matcher
	if len(d.Filter) > 0 {
		filter, _ = search.New(search.Query{Headers: d.Filter}) // the settings are valid
	}
	plain := filter == nil && !d.Delays && !d.KeepsKeyOrder() && !d.UsesLanes()
	now := time.Now().UnixMilli()
	for c.readBytes = readSize(size); size > 0 && p.To < end; {
		sp, err := c.spanAt(ctx, p.To)
		if err == nil && plain && sp.Header.Records > 0 && !sp.Header.Sparse() && !c.mayHoldMarkers(sp.Header) {
			for since := min(sp.Header.AppendTime(), now); size > 0 && p.To < min(sp.to, end); p.To, size = p.To+1, size-1 {
				p.Records = append(p.Records, ledger.Seen{Offset: p.To, Since: since})
			}
			continue
		}
		var records []recordbatch.Record
		if err == nil {
			records, err = c.decode(ctx, sp, p.To)
		}
		if err != nil && p.To == from {
			return nil, err
		} else if err != nil {
			break
		}
		first := p.To
		p.To = min(sp.to, end)
		records = records[:sort.Search(len(records), func(i int) bool { return records[i].Offset >= end })]
		if len(records) > size {
			p.To, records = records[size].Offset, records[:size]
		}
		if sp.lost || c.isCompacted(sp) {
			p.Lost += max(0, c.topic.MarginsOf(c.pt.log.Partition).Count(first, p.To)-int64(len(records)))
		}
		for i := range records {
			r := &records[i]
			matches := filter == nil || filter.Match(r)
			if matches && !isMarker(r) && deadletter.IsFor(r, d.Name) {
				p.Records = append(p.Records, describe(d, r, sp.Header.AppendTime(), now))
				if p.Arrived != nil {
					p.Arrived = append(p.Arrived, arrival(r, sp.Header.AppendTime()))
				}
			}
		}
		size -= max(1, len(records))
	}
	return p, nil
}

// read returns the page that a ledger asks for, or nil if that is none.
func (c *cursor) read(ctx context.Context, s ledger.Stretch) (*ledger.Page, error) {
	if s.IsEmpty() {
		return nil, nil
	}
	return c.page(ctx, s.Definition, s.From, s.To, s.Room)
}

// isCompacted reports whether compaction has removed records from a batch.
func (c *cursor) isCompacted(sp *span) bool {
	return sp.Bytes != nil && sp.Header.Sparse() && sp.from < c.leader.cfg.Compaction(c.pt.log).Target
}

// isMarker reports whether a record only says that a dead letter was redelivered. It is no job.
func isMarker(r *recordbatch.Record) bool {
	return slices.ContainsFunc(r.Headers, func(h recordbatch.RecordHeader) bool { return h.Key == deadletter.HeaderSentBack })
}

// mayHoldMarkers spares a queue that needs no headers the decoding of most batches.
func (c *cursor) mayHoldMarkers(h recordbatch.Header) bool {
	return h.Records == 1 || h.Idempotent() || strings.HasPrefix(c.topic.Name, "dlq.")
}

// readSize returns the size of a log read for about n records.
func readSize(n int) int { return min(max(n<<10, 32<<10), fetch.ReadBytes) }

// describe applies the queue's ordering (Q6), delays (Q7) and MaxPerKey (Q13) to a record.
// Times are Unix ms.
func describe(d *ledger.Definition, r *recordbatch.Record, appended, now int64) ledger.Seen {
	seen := ledger.Seen{Offset: r.Offset, Since: min(appended, now)}
	if d.KeepsKeyOrder() && r.Key != nil {
		h := fnv.New64a()
		_, _ = h.Write(r.Key) // never fails
		seen.Key = max(h.Sum64(), 1)
	}
	if d.UsesLanes() && r.Key != nil {
		seen.Tenant, seen.Key = perkey.Place(r)
	}
	if d.Delays {
		arrived := arrival(r, appended)
		for _, h := range r.Headers {
			seen.Since = max(seen.Since, topology.DelayEnd(h.Key, h.Value, arrived))
		}
	}
	return seen
}

// arrival returns when a record reached its leader, given its batch's append time.
func arrival(r *recordbatch.Record, appended int64) int64 {
	return max(appended, min(r.Timestamp, appended+appendSlack))
}

// rateSource identifies a queue's partition to Leader.rates.
func rateSource(pt *partition, d *ledger.Definition) ratelimit.Source {
	return ratelimit.Source{Queue: d.Name, Revision: d.Revision, Log: pt.log}
}

// applyRate keeps up to limit of the ready records of a plan, or none while the queue's rate holds them.
// The feed is then marked later, and an error means that the coordinator is unavailable.
func (c *cursor) applyRate(plan *ledger.Plan, limit func(topology.Rate) int) (held bool, err error) {
	if plan.MaxRate.IsZero() || len(plan.Ready) == 0 {
		return false, nil
	}
	held, err = c.leader.rates.Holds(rateSource(c.pt, plan.Definition))
	if held {
		plan.Ready = nil
	} else {
		plan.Ready = plan.Ready[:min(len(plan.Ready), limit(plan.MaxRate))]
	}
	return held, err
}

// scan is cursor.prepare for a caller that takes no records.
func (ld *Leader) scan(ctx context.Context, pt *partition, t *topology.Topic, queue string, want int) (plan ledger.Plan, idle bool, _ error) {
	c, err := ld.lockCursor(ctx, pt, t, queue)
	if err != nil {
		return plan, false, err
	}
	defer c.unlock()
	plan, idle, err = c.prepare(ctx, want, (*ledger.Queue).Plan)
	if err != nil {
		return plan, false, err
	}
	held, _ := c.applyRate(&plan, ratelimit.Wakeups) // a receive reports the error
	return plan, idle || held, nil
}
