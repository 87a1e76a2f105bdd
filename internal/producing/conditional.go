package producing

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A conditional append is a placed append (M1) of one batch that holds all records of the request:
//
//  1. It always has an idempotency key, which the broker invents if the client sent none. A retry
//     between brokers thus finds its own records instead of failing because of them.
//  2. The leader checks the key first and the offset second, when it assigns offsets.
//  3. The end that the offset was compared with may include batches that a failover would remove.
//     The leader reports it only once it is committed and the leader is confirmed (P12).
//     It also waits for open transactions, so that the client can read everything below that end.

// writeConditional writes a request that has an expected offset.
func (p *Producer) writeConditional(ctx context.Context, req *request) error {
	if len(req.records) > recordbatch.MaxRecords || bytesOf(req.records) > maxAtomicBytes {
		return fmt.Errorf("a request with expectedOffset holds at most %d records and %d bytes: %w", recordbatch.MaxRecords, maxAtomicBytes, topology.ErrTooLarge)
	}
	if req.in.IdempotencyKey != "" {
		return p.writeIdempotent(ctx, req)
	}
	req.in.IdempotencyKey = core.NewIdempotencyKey()
	err := p.writeIdempotent(ctx, req)
	req.in.IdempotencyKey, req.duplicate = "", false
	return err
}

// place gives the routed records of r their expected offset, if they have one.
func (r *request) place() error {
	if r.in.ExpectedOffset == nil {
		return nil
	}
	if !r.in.HasPartition && r.topic.Partitions > 1 {
		for i := range r.records {
			if r.records[i].Key == nil || len(r.groups) > 1 {
				return core.Invalid("expectedOffset: topic %s has %d partitions; give a partition, or keys that belong to one", r.topic.Name, r.topic.Partitions)
			}
		}
	}
	r.groups[0].w.expected = new(*r.in.ExpectedOffset)
	return nil
}

// endPollEvery is how often a mismatch checks whether its end is committed.
const endPollEvery = time.Millisecond

// confirmMismatch returns the outcome of a write to at that failed with err. If a mismatch cannot be
// confirmed, the result is an error that the sender retries.
func (p *Producer) confirmMismatch(ctx context.Context, at *destination, err error) error {
	mismatch, ok := errors.AsType[*topology.OffsetMismatch](err)
	if !ok {
		return err
	}
	co, since := p.cfg.Coalescer, time.Now()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), co.cfg.ProduceTimeout/2)
	defer cancel()
	leads := func() bool {
		generation, err := co.ledGeneration(at)
		return err == nil && generation == at.pinned
	}
	if confirm := p.cfg.Confirm; confirm != nil {
		if err := confirm(ctx, at.start, since); err != nil {
			return err
		}
	}
	for {
		committed := co.committedEnd(at.log) >= mismatch.End
		if committed && p.cfg.Transactions != nil {
			open, err := p.cfg.Transactions.OpenTransactions(ctx, at.log)
			committed = err == nil && (len(open) == 0 || open[0].First >= mismatch.End)
		}
		switch {
		case !leads(): // checked last, so that both offsets are those of this generation
			return errMoved
		case committed:
			return mismatch
		case !wait.Sleep(ctx, endPollEvery):
			return fmt.Errorf("%w: the last records of the partition are not committed yet, or belong to an open transaction", topology.ErrUnavailable)
		}
	}
}
