package producing

import (
	"fmt"
	"io"
	"strconv"
)

// receiptsPiece is how much of a receipt list is held at a time. The whole list can be a hundred
// times larger than the request body.
const receiptsPiece = 32 << 10

// writeReceipts writes the receipts of all records, in request order, as a JSON array. Before the
// first write it calls begin with the total length.
func (r *request) writeReceipts(w io.Writer, begin func(length int)) (err error) {
	buf := newBuffer()
	defer buf.drop()
	write := func(piece []byte) {
		if err == nil {
			_, err = w.Write(piece)
		}
	}
	flushed := 0
	buf.b = r.appendReceipts(buf.b[:0], func(piece []byte) { flushed += len(piece) })
	begin(flushed + len(buf.b))
	if flushed > 0 {
		buf.b = r.appendReceipts(buf.b[:0], write)
	}
	write(buf.b)
	return err
}

// appendReceipts encodes the receipts into b. Whenever b is full it is passed to flush and reused.
func (r *request) appendReceipts(b []byte, flush func([]byte)) []byte {
	if r.kind == bodyBatches {
		return r.appendBatchReceipts(b)
	}
	name := fmt.Sprintf("%q", r.topic.Name) // topic names need no escaping
	next := make([]int, len(r.groups))
	b = append(b, '[')
	for i := range r.records {
		partition, offset, version, timestamp := r.receipt(i, next)
		if len(b) >= receiptsPiece {
			flush(b)
			b = b[:0]
		}
		if i > 0 {
			b = append(b, ',')
		}
		b = append(b, `{"topic":`...)
		b = append(b, name...)
		b = append(b, `,"partition":`...)
		b = strconv.AppendInt(b, int64(partition), 10)
		b = append(b, `,"offset":`...)
		b = strconv.AppendInt(b, int64(offset), 10)
		b = append(b, `,"generation":`...)
		b = strconv.AppendUint(b, uint64(version), 10)
		b = append(b, `,"timestamp":`...)
		b = strconv.AppendInt(b, timestamp, 10)
		b = append(b, '}')
	}
	return append(b, ']', '\n')
}
