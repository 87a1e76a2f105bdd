package producehttp

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/core/topology"
)

// receiptsPiece is how much of a receipt list is held at a time. The whole list can be a hundred
// times larger than the request body.
const receiptsPiece = 32 << 10

// writeReceipts writes the receipts of all records, in request order, as a JSON array. Before the
// first write it calls begin with the total length.
func (r *request) writeReceipts(w io.Writer, begin func(length int)) (err error) {
	buf := memory.NewBuffer()
	defer buf.Release()
	write := func(piece []byte) {
		if err == nil {
			_, err = w.Write(piece)
		}
	}
	flushed := 0
	buf.Bytes = r.appendReceipts(buf.Bytes[:0], func(piece []byte) { flushed += len(piece) })
	begin(flushed + len(buf.Bytes))
	if flushed > 0 {
		buf.Bytes = r.appendReceipts(buf.Bytes[:0], write)
	}
	write(buf.Bytes)
	return err
}

// appendReceipts encodes the receipts into b. Whenever b is full it is passed to flush and reused.
func (r *request) appendReceipts(b []byte, flush func([]byte)) []byte {
	b = append(b, '[')
	for i := range r.result.Receipts.Len() {
		at := r.result.Receipts.At(i)
		if len(b) >= receiptsPiece {
			flush(b)
			b = b[:0]
		}
		if i > 0 {
			b = append(b, ',')
		}
		b = append(append(b, `{"topic":"`...), r.Topic...) // topic names need no escaping
		b = strconv.AppendInt(append(b, `","partition":`...), int64(at.Partition), 10)
		if at.Err != nil {
			text, _ := json.Marshal(at.Err.Error()) // a string always encodes
			b = fmt.Appendf(b, `,"error":%s,"outcomeUnknown":%t}`, text, errors.Is(at.Err, topology.ErrOutcomeUnknown))
			continue
		}
		if r.encoded.BatchPartitions != nil {
			b = strconv.AppendInt(append(b, `,"leader":`...), int64(at.Leader), 10)
		}
		b = strconv.AppendInt(append(b, `,"offset":`...), int64(at.Offset), 10)
		if r.kind == bodyBatches {
			b = strconv.AppendInt(append(b, `,"records":`...), int64(at.Records), 10)
		}
		b = strconv.AppendUint(append(b, `,"generation":`...), uint64(at.Version), 10)
		if r.kind == bodyBatches {
			b = strconv.AppendBool(append(b, `,"duplicate":`...), at.Duplicate)
		} else {
			b = strconv.AppendInt(append(b, `,"timestamp":`...), at.Timestamp, 10)
			b = append(b, `,"id":"`...)
			b = topology.NewJobID(r.Topic, at.Partition, at.Offset, at.Timestamp).Append(b)
			b = append(b, '"')
		}
		b = append(b, '}')
	}
	return append(b, ']', '\n')
}
