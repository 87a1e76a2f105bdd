package client

import "testing"

// Poll and ConsumeBatches return several batches at once. Offsets without records can lie between them.
func TestGapBetweenReturnedBatchesCommitsNeither(t *testing.T) {
	k := &Consumer{partitions: map[TopicPartition]*partitionState{}}
	p := k.stateOf("t", 0)
	p.origin = &origin{src: newSource(k, anySeed)}
	response := &pendingResponse{origin: p.origin}
	for _, offset := range []int64{3, 7} {
		k.begin(&k.cursor, &fetchedBatch{
			records: []Record{{Offset: offset}}, first: offset, next: offset + 1,
			partition: p, response: response, span: &span{partition: p},
		})
		k.take()
	}
	if p.processed != 3 {
		t.Errorf("the offset to commit is %d while record 3 is being processed", p.processed)
	}
	k.markProcessed(&k.cursor)
	if p.processed != 8 {
		t.Errorf("the offset to commit is %d, want 8", p.processed)
	}
}
