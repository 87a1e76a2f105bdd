package core

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// An OutboxLayout says which batch each record of a transaction went to, and its timestamp. It is stored
// with the result, because a repetition of the request may place its records differently.
//
// For each record in request order it has two varints: the index of its batch, and its timestamp minus
// that of the record before it. That is usually two bytes.
type OutboxLayout []byte

// SealedRecord describes a record of a SealedBatch.
type SealedRecord struct {
	Number    int32 // see OutboxRecord
	Timestamp int64
}

// LayoutOf returns the layout of a transaction that consists of the batches.
func LayoutOf(batches []SealedBatch) (layout OutboxLayout) {
	type placed struct {
		SealedRecord
		batch int
	}
	var records []placed
	for i, b := range batches {
		for _, r := range b.Contents {
			records = append(records, placed{r, i})
		}
	}
	slices.SortStableFunc(records, func(a, b placed) int { return cmp.Compare(a.Number, b.Number) })
	var previous int64
	for _, r := range records {
		layout = binary.AppendVarint(layout, int64(r.batch))
		layout = binary.AppendVarint(layout, r.Timestamp-previous)
		previous = r.Timestamp
	}
	return layout
}

// JobIDs returns the id of each record in request order. An id is nil if its record is pending or was
// dropped. The list is nil if the result has no valid layout.
func (r OutboxResult) JobIDs() (ids []*topology.JobID) {
	earlier := make([]topology.Offset, len(r.Receipts)) // records in each batch
	var timestamp int64
	for rest := r.Layout; len(rest) > 0; {
		batch, n := binary.Varint(rest)
		if n <= 0 || batch < 0 || batch >= int64(len(r.Receipts)) {
			return nil
		}
		delta, m := binary.Varint(rest[n:])
		if m <= 0 {
			return nil
		}
		rest = rest[n+m:]
		timestamp += delta

		var id *topology.JobID
		if receipt := r.Receipts[batch]; receipt.Offset != nil {
			id = new(topology.NewJobID(receipt.Topic, receipt.Partition, *receipt.Offset+earlier[batch], timestamp))
		}
		earlier[batch]++
		ids = append(ids, id)
	}
	return ids
}
