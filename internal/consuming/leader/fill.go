package leader

import (
	"slices"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// This file applies the limits of a poll, and of a partition's turn in it, to fetch.Scratch.Fill.

// appendBatches appends records of the current claim until the response is full or the turn is over.
// It reports whether all of them fit.
func (c *collector) appendBatches(batches []data.Batch) bool {
	t := &c.progress
	_, copiesBatches := c.body.Encoder.(core.BatchEncoder)
	for i := range batches {
		if copiesBatches && c.isExhausted() {
			c.full = true
			return false
		}
		if t.isTurnOver() {
			return false
		}
		if !c.work.Fill(c, &batches[i], &t.Next) {
			c.full = copiesBatches || !t.isTurnOver()
			return false
		}
		t.Next = max(t.Next, batches[i].Header.Next())
	}
	c.full = c.full || c.records <= 0 || c.bytes <= 0
	return true
}

// SkipCorrupt implements fetch.Sink.
func (c *collector) SkipCorrupt(r data.OffsetRange) {
	c.progress.damaged = append(c.progress.damaged, r)
}

// TakeRecords implements fetch.Sink. It takes one run, or omits one record that has a retry.
func (c *collector) TakeRecords(h *recordbatch.Header, records []recordbatch.Record) (n int, more bool) {
	cl, t := &c.claim, &c.progress
	if contains(cl.excluded, records[0].Offset) {
		t.Version = h.Version
		return 1, true
	}
	if h.Sparse() { // some encodings give only the first offset of a run
		records = records[:recordbatch.Consecutive(records)]
	}
	records = records[:upToExcluded(records, cl.excluded)]
	n, cost := c.fitting(cl.topic.Name, records, t)
	if n == 0 {
		return 0, false
	}
	before := c.body.Mark()
	n = c.body.Append(&core.RecordRun{Topic: &cl.topic, Partition: cl.partition, Version: h.Version, Records: records[:n]})
	if c.body.Mark() != before { // otherwise the encoding cannot represent them
		t.Records += n
	}
	if n > 0 {
		t.Version = h.Version
	}
	c.charge(n, cost)
	return n, n == len(records)
}

// TakeBatch implements fetch.BatchSink. It counts records from the batch's header.
func (c *collector) TakeBatch(e core.BatchEncoder, batch data.Batch, from topology.Offset) topology.Offset {
	cl, t := &c.claim, &c.progress
	h, size := &batch.Header, batch.Header.Size()
	first := max(from, h.BaseOffset)
	if first >= h.Next() || c.records <= 0 || !c.reserveBatch(size) {
		return from
	}
	next, excluded := selectRange(first, h.Next(), c.records, cl.excluded)
	if n := int(next-first) - len(excluded); n > 0 {
		c.body.Run = core.BatchRun{
			Topic: &cl.topic, Partition: cl.partition, Version: h.Version, First: first, Next: next, Deliveries: 1, Excluded: excluded,
			Batch: batch.Bytes, Stored: c.body.Pin(&batch),
		}
		if !e.AppendBatch(&c.body.Run) {
			return from
		}
		t.Records += n
		c.charge(n, size)
	}
	t.Version = h.Version
	return next
}

// reserveBatch reports whether a stored batch of this size fits, and reserves its memory.
func (c *collector) reserveBatch(size int) bool {
	fits := size <= c.bytes || c.isEmpty()
	return fits && c.work.Reserve(size, size+fetch.MaxRecordEnvelope)
}

// charge takes appended records from the limits of the response.
func (c *collector) charge(records, bytes int) {
	c.records -= records
	c.bytes -= bytes
	c.progress.bytes += bytes
}

// isEmpty reports whether the response has no records. The first is exempt from the byte limit.
func (c *collector) isEmpty() bool { return len(c.response.Deliveries) == 0 && c.body.Empty() }

// isExhausted reports whether the response has records and has decompressed its share.
func (c *collector) isExhausted() bool { return c.work.Exhausted() && !c.isEmpty() }

// fitting returns how many of records go into the response, and their cost, and reserves their
// memory. Unless t.many is set, the byte limit splits only the first batch of a response.
func (c *collector) fitting(topic string, records []recordbatch.Record, t *readProgress) (n, cost int) {
	first := c.isEmpty()
	for n < len(records) && n < c.records {
		if t.turn.isOver(t.Records+n, t.bytes+cost) || !c.work.ApplySchemas(topic, records, n) {
			break
		}
		b := c.body.Cost(&records[n])
		if cost+b > c.bytes && (n > 0 || !first) {
			if first || t.many {
				break
			}
			return 0, 0
		}
		cost += b
		n++
	}
	if !c.work.ReserveRecords(records[:n]) {
		return 0, 0
	}
	return n, cost
}

// upToExcluded counts the records before the first excluded one. records[0] must not be excluded.
func upToExcluded(records []recordbatch.Record, excluded []topology.Offset) int {
	if len(excluded) == 0 {
		return len(records)
	}
	n := 1
	for n < len(records) && !contains(excluded, records[n].Offset) {
		n++
	}
	return n
}

// selectRange returns the range [first, next), next <= end, that holds up to capacity deliverable
// records, and the excluded offsets within it.
func selectRange(first, end topology.Offset, capacity int, excluded []topology.Offset) (next topology.Offset, out []topology.Offset) {
	next = min(end, first+topology.Offset(capacity))
	for out = within(excluded, first, next); next < end && int(next-first)-len(out) < capacity; out = within(excluded, first, next) {
		next = min(end, first+topology.Offset(capacity+len(out)))
	}
	return next, out
}

// within is the part of ascending offsets that lies in [from, to).
func within(offsets []topology.Offset, from, to topology.Offset) []topology.Offset {
	i, _ := slices.BinarySearch(offsets, from)
	j, _ := slices.BinarySearch(offsets, to)
	return offsets[i:max(i, j)]
}

func contains(offsets []topology.Offset, at topology.Offset) bool {
	_, ok := slices.BinarySearch(offsets, at)
	return ok
}
