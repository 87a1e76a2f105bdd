package fetch

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// ErrNoRecord means that a record is permanently unavailable: it is below the log start, is damaged
// on all replicas, was removed by compaction or aborted, or never existed.
var ErrNoRecord = topology.ErrGone

// BatchAt reads a dense batch that contains an offset. Errors other than ErrNoRecord are transient.
func (rd *Reader) BatchAt(ctx context.Context, t *topology.Topic, p topology.Partition, at topology.Offset, work *Scratch) (data.Batch, error) {
	c, err := rd.storedAt(ctx, t, p, at, work)
	if err != nil {
		return c, err
	}
	return work.denseAt(&c, at)
}

// storedAt reads the batch that covers an offset.
func (rd *Reader) storedAt(ctx context.Context, t *topology.Topic, p topology.Partition, at topology.Offset, work *Scratch) (data.Batch, error) {
	r, err := rd.Read(ctx, work, t, p, at, 1, &Slot{})
	var out *topology.OutOfRange
	beyond := errors.As(err, &out) && at >= out.End
	switch {
	case beyond:
	case out != nil:
		return data.Batch{}, ErrNoRecord
	case err != nil:
		return data.Batch{}, err
	}
	for _, c := range r.Batches {
		if c.Header.BaseOffset <= at && at < c.Header.Next() {
			return c, nil
		}
	}
	pastEnd := beyond || r.Next <= at
	mayBeElsewhere := pastEnd && !rd.cfg.Remote.HasOnlyCopy(t.Log(p)) // a leader may lack the end of its log (P2)
	if r.Blocked || mayBeElsewhere {
		return data.Batch{}, ErrGap
	}
	return data.Batch{}, ErrNoRecord
}

// RecordAt returns one record and its generation version. The record is valid until work is reused.
func (rd *Reader) RecordAt(ctx context.Context, t *topology.Topic, p topology.Partition, at topology.Offset, work *Scratch) (*recordbatch.Record, topology.Version, error) {
	batch, err := rd.storedAt(ctx, t, p, at, work)
	if err != nil {
		return nil, 0, err
	}
	records, err := work.Decode(&batch)
	if errors.Is(err, ErrNoMemory) {
		return nil, 0, err
	}
	if err != nil { // the checksum is valid, so the batch was stored corrupt
		return nil, 0, ErrNoRecord
	}
	for i := range records {
		if records[i].Offset == at {
			return &records[i], batch.Header.Version, nil
		}
	}
	return nil, 0, ErrNoRecord
}

// CopyRecord returns a deep copy of one record. Its batch is charged to the budget while it is decoded.
func (rd *Reader) CopyRecord(ctx context.Context, t *topology.Topic, p topology.Partition, at topology.Offset) (out recordbatch.Record, _ error) {
	err := rd.withDownload(ctx, t.Log(p), at, func() (err error) {
		out, err = rd.tryCopyRecord(ctx, t, p, at)
		return err
	})
	return out, err
}

func (rd *Reader) tryCopyRecord(ctx context.Context, t *topology.Topic, p topology.Partition, at topology.Offset) (out recordbatch.Record, err error) {
	queueErr := rd.Memory.Run(ctx, func(mem *Reservation) bool {
		work := new(Response).Begin(mem)
		defer work.Release()
		var r *recordbatch.Record
		if r, _, err = rd.RecordAt(ctx, t, p, at, work); err != nil {
			return !mem.Starved()
		}
		out = *r
		out.Key, out.Value, out.Headers = slices.Clone(r.Key), slices.Clone(r.Value), slices.Clone(r.Headers)
		for i := range out.Headers {
			out.Headers[i].Value = slices.Clone(out.Headers[i].Value)
		}
		return true
	})
	return out, cmp.Or(queueErr, err)
}

// CopyBatches is like Read, but returns batches that the caller owns and must account for. It fails with
// ErrPending instead of waiting for the archive.
func (rd *Reader) CopyBatches(ctx context.Context, t *topology.Topic, p topology.Partition, from topology.Offset, maxBytes int) (out data.ReadResult, err error) {
	queueErr := rd.Memory.Run(ctx, func(mem *Reservation) bool {
		work := new(Response).Begin(mem)
		defer work.Release()
		var r Result
		if r, err = rd.Read(ctx, work, t, p, from, maxBytes, &Slot{}); err != nil {
			return !mem.Starved()
		}
		out = data.ReadResult{Next: r.Next, Damaged: r.Damaged, Missing: r.Missing}
		for _, b := range r.Batches {
			out.Batches = append(out.Batches, data.Batch{Header: b.Header, Bytes: slices.Clone(b.Bytes)})
		}
		return true
	})
	return out, cmp.Or(queueErr, err)
}
