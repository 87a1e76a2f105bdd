package queues

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues/ledger"
	"github.com/skeinmq/skein/internal/queues/ratelimit"
)

// minStoreTime is how long a request must have left to take a lease. Loading a large ledger can use up
// its time, and a lease that no worker learns of delays its job until it expires.
const minStoreTime = time.Second

var errTooLate = fmt.Errorf("%w: the partition was not ready in time", topology.ErrUnavailable)

// take is one request's leases on the partitions that this broker leads.
type take struct {
	leader   *Leader
	caller   core.Caller
	queue    string
	holder   core.LeaseHolder
	lease    time.Duration // 0 means the queue's
	lacks    recordbatch.CodecSet
	create   bool            // the queue, or its subscription
	readOnly bool            // the caller may not attach a queue to the topic
	push     *topology.Queue // core.LeaseRequest.Push
	above    []uuid.UUID     // leaseRequest.Above

	keyBatches bool

	records, bytes int // that may still be taken
	leased         []leasedPartition
	suspect        bool          // the only leased record is one
	turn           time.Duration // of that suspect
	atMostOnce     bool          // the queue repeats no job
	created        core.QueueCreation
	letters        letterWait
}

type leasedPartition struct {
	*core.PartitionLease
	stored pending
}

func (tk *take) isFull() bool { return tk.records <= 0 || tk.bytes <= 0 || tk.suspect }

func (tk *take) plan(q *ledger.Queue, want int) ledger.Plan {
	if tk.keyBatches {
		return q.PlanBatches(want)
	}
	plan := q.Plan(want)
	if tk.holder.TimesOut {
		plan.IgnoreSuspects()
	}
	return plan
}

// from leases the ready records of a partition if its feed marks it, and fills in result.
func (tk *take) from(ctx context.Context, t *topology.Topic, f *feed, result *core.PartitionLease) {
	mark, lease := f.markOf(result.Partition)
	if result.Lease = cmp.Or(tk.lease, lease); mark == 0 || tk.isFull() {
		return
	}
	if isRestoring(t) {
		result.Err = t.CheckQueues()
		return
	}
	result.Err = tk.tryFrom(ctx, t, f, mark, result)
	if !errors.Is(result.Err, errNoQueue) {
		return
	}
	created, err := tk.leader.pull(ctx, tk.caller, t, tk.queue, tk.create, tk.readOnly)
	tk.created = cmp.Or(tk.created, created)
	if err != nil {
		result.Err = err
		tk.leader.feeds.drop(t.ID, tk.queue)
		return
	}
	result.Err = tk.tryFrom(ctx, t, f, mark, result)
	if errors.Is(result.Err, errNoQueue) {
		result.Err = errOutdated
	}
}

func (tk *take) tryFrom(ctx context.Context, t *topology.Topic, f *feed, mark uint32, result *core.PartitionLease) error {
	pt, err := tk.leader.openServed(t, result.Partition)
	if err != nil {
		return err
	}
	c, err := tk.leader.lockCursor(ctx, pt, t, tk.queue)
	if err != nil {
		return err
	}
	defer c.unlock()
	var unreadable error // of a job that was postponed; the worker learns of it if it gets no other
	for began := time.Now(); ; {
		plan, idle, err := c.prepare(ctx, tk.records, tk.plan)
		if err != nil {
			return err
		}
		if tk.push != nil && (plan.ID != tk.push.ID || plan.Push != tk.push.Push) {
			return unknownQueue(tk.queue)
		}
		held, err := c.applyRate(&plan, ratelimit.Burst)
		if err != nil {
			return err
		}
		f.paused.Store(plan.Paused)
		// A partition that gets no tokens must keep its turn, or the same one could get them every time.
		needsTokens := !plan.MaxRate.IsZero() && len(plan.Ready) > 0
		if !needsTokens {
			f.visited(result.Partition, mark, time.Duration(plan.Lease), idle || held)
		}
		result.Lease = cmp.Or(tk.lease, time.Duration(plan.Lease))
		if len(plan.Ready) == 0 {
			return unreadable
		}
		if plan.Alone && len(tk.leased) > 0 {
			f.passOver(result.Partition)
			return nil
		}
		needed := minStoreTime
		if needsTokens {
			needed += ratelimit.AskTimeout
		}
		if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < needed {
			return errTooLate
		}
		g := &ledger.Grant{Reset: plan.Reset, Holder: tk.holder, Lease: tk.lease}
		batches, size, err := tk.readInTurn(ctx, c, plan.Ready, g)
		if len(g.Offsets)+len(g.Gone)+len(g.Unreadable) == 0 {
			if err == nil { // the record does not fit
				f.passOver(result.Partition)
			}
			return err
		}
		if g.ReadFailed {
			unreadable = err
		}
		if needsTokens && len(g.Offsets) > 0 {
			// Asking after the read wastes no tokens on records that do not fit.
			read := g.Offsets
			granted, err := tk.leader.rates.Take(ctx, rateSource(pt, plan.Definition), len(read), tk.above...)
			if err != nil {
				return err
			}
			f.visited(result.Partition, mark, time.Duration(plan.Lease), granted == 0)
			if granted == 0 {
				return nil
			}
			if granted < len(read) {
				batches, size, _ = tk.readInTurn(ctx, c, read[:granted], g) // g has the records that it could read
			}
		}
		stored := pt.submit(ctx, tk.queue, func(_ *ledger.Machine, q *ledger.Queue) {
			if q != nil {
				tk.letters.watch(q, func() { result.Runs = q.Lease(g) })
			}
		})
		if len(result.Runs) == 0 { // the records were gone, unreadable or acknowledged late
			if time.Since(began) > scanSlice {
				return errScanning
			}
			continue
		}
		result.Batches = batches
		tk.leased = append(tk.leased, leasedPartition{result, stored})
		tk.records -= len(g.Offsets)
		tk.bytes -= size
		tk.suspect = plan.Alone
		tk.turn = plan.Turn
		tk.atMostOnce = plan.IsAtMostOnce()
		return nil
	}
}

// read returns batches with the records at ascending offsets, as far as they fit or can be read, and
// adds those offsets to g.
func (tk *take) read(ctx context.Context, c *cursor, offsets []topology.Offset, g *ledger.Grant) (batches [][]byte, size int, _ error) {
	fits := func(n int) bool { return size+n <= tk.bytes || len(tk.leased)+len(g.Offsets) == 0 }
	var builder recordbatch.Builder
	g.Offsets = slices.Grow(g.Offsets, len(offsets))
	for c.readBytes = readSize(len(offsets)); len(offsets) > 0; {
		sp, err := c.spanAt(ctx, offsets[0])
		if err != nil {
			return batches, size, err
		}
		n, _ := slices.BinarySearch(offsets, sp.to)
		wanted, h := offsets[:n], sp.Header
		if offsets = offsets[n:]; sp.read != nil && wanted[n-1] == sp.read.spans[len(sp.read.spans)-1].to-1 {
			defer c.drop(sp.read) // the queue has passed it
		}
		if h.Records > 0 && 2*n > int(h.Records) && !h.Sparse() && !h.Idempotent() && !tk.lacks.Has(h.Codec()) {
			if cost := max(len(sp.Bytes), recordbatch.DecodedSize(h, sp.Bytes)); size+cost <= tk.bytes {
				batches, size, g.Offsets = append(batches, sp.Bytes), size+cost, append(g.Offsets, wanted...)
				continue
			}
		}
		records, err := c.decode(ctx, sp, wanted[0])
		if err != nil {
			return batches, size, err
		}
		picked := make([]recordbatch.Record, 0, len(wanted))
		for _, offset := range wanted {
			for len(records) > 0 && records[0].Offset < offset {
				records = records[1:]
			}
			if len(records) == 0 || records[0].Offset != offset {
				g.Gone = append(g.Gone, offset)
				continue
			}
			r := records[0]
			if h.Idempotent() {
				r.Headers = slices.Collect(records[0].VisibleHeaders())
			}
			if !fits(r.Bytes()) {
				offsets = nil
				break
			}
			picked, size, g.Offsets = append(picked, r), size+r.Bytes(), append(g.Offsets, offset)
		}
		if len(picked) > 0 {
			h.Attributes &^= recordbatch.FlagIdempotent
			batch, _ := builder.Rebuild(nil, h.Covering(picked[0].Offset, picked[len(picked)-1].Offset+1).WithCodec(recordbatch.Uncompressed), picked)
			batches = append(batches, batch)
		}
	}
	return batches, size, nil
}

// finish waits until the leases are stored (Q1). A partition whose leases are not gets an error instead.
func (tk *take) finish(ctx context.Context) {
	for _, l := range tk.leased {
		l.Err = l.stored.wait(ctx)
		if l.Err != nil {
			l.Batches = nil
			l.Runs = nil
		}
	}
}

func batchBytes(partitions []core.PartitionLease) (n int) {
	for _, p := range partitions {
		for _, b := range p.Batches {
			n += len(b)
		}
	}
	return n
}
