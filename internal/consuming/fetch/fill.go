package fetch

import (
	"errors"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// Sink applies the limits of one kind of response: a page, a stream's events or a group's poll.
type Sink interface {
	// TakeRecords appends or omits some of the first records, and returns how many. The response ends
	// after them unless more is set, which requires n > 0.
	TakeRecords(h *recordbatch.Header, records []recordbatch.Record) (n int, more bool)
	// SkipCorrupt reports offsets whose batch cannot be decoded.
	SkipCorrupt(data.OffsetRange)
}

// BatchSink is a Sink that also serves the encodings that copy stored batches.
type BatchSink interface {
	Sink
	// TakeBatch appends the records of a dense batch from an offset on. It returns the offset after
	// those that fit.
	TakeBatch(e core.BatchEncoder, batch data.Batch, from topology.Offset) (next topology.Offset)
}

// Fill adds the records of a stored batch to the response, from *next on, and advances *next past
// them. It returns false if the sink or the memory budget has ended the response before the last one.
func (w *Scratch) Fill(sink Sink, batch *data.Batch, next *topology.Offset) (whole bool) {
	encoder, copiesBatches := w.out.Encoder.(core.BatchEncoder)
	batchSink, takesBatches := sink.(BatchSink)
	var err error
	if copiesBatches && takesBatches {
		whole, err = w.fillBatches(batchSink, encoder, batch, next)
	} else {
		whole, err = w.fillRecords(sink, batch, next)
	}
	if err == nil || errors.Is(err, ErrNoMemory) {
		return whole
	}
	// The checksum is valid, so the batch was stored corrupt.
	sink.SkipCorrupt(data.OffsetRange{From: max(*next, batch.Header.BaseOffset), To: batch.Header.Next()})
	*next = batch.Header.Next()
	return true
}

func (w *Scratch) fillBatches(sink BatchSink, e core.BatchEncoder, batch *data.Batch, next *topology.Offset) (whole bool, _ error) {
	for dense, err := range w.Dense(batch, *next) {
		if err != nil {
			return false, err
		}
		*next = sink.TakeBatch(e, dense, *next)
		if *next < dense.Header.Next() {
			return false, nil
		}
	}
	return true, nil
}

func (w *Scratch) fillRecords(sink Sink, batch *data.Batch, next *topology.Offset) (whole bool, _ error) {
	records, err := w.Decode(batch)
	if err != nil {
		return false, err
	}
	for len(records) > 0 && records[0].Offset < *next {
		records = records[1:]
	}
	for len(records) > 0 {
		n, more := sink.TakeRecords(&batch.Header, records)
		if n > 0 {
			*next = records[n-1].Offset + 1
		}
		if !more {
			return false, nil
		}
		records = records[n:]
	}
	return true, nil
}
